"""Real Patroni and CoreDNS keep working while their etcd cluster changes, without manual steps."""

from __future__ import annotations

import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from lab.support.etcd_versions import all_versions
from lab.support.extent import LONG, only_long
from lab.support.local.changing import KILLED, Cluster
from tests.support.coredns import NO_COREDNS, PROGRAM, CoreDns
from tests.support.patroni import USER, Patroni, why_not

needs_patroni = pytest.mark.skipif(bool(why_not()), reason=why_not() or "Patroni runs")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    # The user of Patroni must be able to enter this directory. Those of pytest are private.
    folder = Path(tempfile.mkdtemp(prefix="etcdpilot-consumers-"))
    folder.chmod(0o755)
    here = Cluster.at(folder).begin_with(3)
    yield here
    here.destroy()


@pytest.fixture(scope="module")
def nodes(cluster: Cluster) -> Iterator[list[Patroni]]:
    """A Patroni primary, and in the long form also a replica. They start with the settings that
    `env --for patroni` prints, and with certificates from `pki client`. Then the cluster file gets
    them as consumers."""
    found = []
    for name in ("pg0", "pg1") if LONG else ("pg0",):
        place = cluster.path / "certificates" / name
        cluster.run(
            "pki", "client", "patroni", "--without-user", "--out", str(place), "--owner", USER
        )
        (cluster.path / "certificates").chmod(0o755)
        settings = cluster.run("env", "--for", "patroni").out
        found.append(Patroni(cluster.path, name, settings))
    lines = [
        f"- {{name: {node.name}, program: patroni, file: {node.file}, "
        f"certificates: {cluster.path}/own/{node.name}, user: {USER}, reload: {node.folder}/reload}}"
        for node in found
    ]
    try:
        found[0].start()
        found[0].wait_for("primary")
        for replica in found[1:]:
            replica.start()
            replica.wait_for("replica")
        cluster.file.write_text(cluster.file.read_text() + "\n".join(["consumers:", *lines, ""]))
        yield found
    finally:
        for node in found:
            node.stop()


class Writer(threading.Thread):
    """Inserts a row at the primary every 0.2 s. Any error means that it was not a primary."""

    def __init__(self, node: Patroni) -> None:
        super().__init__()
        self.node, self.rows, self.ending = node, 0, threading.Event()
        self.errors: list[str] = []

    def run(self) -> None:
        while not self.ending.wait(0.2):
            try:
                self.node.ask(f"insert into rows values ({self.rows})")
                self.rows += 1
            except AssertionError as error:
                self.errors.append(str(error))

    def __enter__(self) -> Writer:
        self.node.ask("drop table if exists rows; create table rows (number int)")
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.ending.set()
        self.join()


def hosts_of(node: Patroni) -> set[str]:
    return set(yaml.safe_load(node.file.read_text())["etcd3"]["hosts"])


def demotions(node: Patroni) -> str:
    """The end of Patroni's log up to the moment when it demoted its primary. Empty if it never
    did."""
    before, found, _ = node.log.partition("demot")
    return before[-6000:] + found if found else ""


@pytest.mark.skipif(not PROGRAM.exists(), reason=NO_COREDNS)
def test_coredns_answers_from_current_data_while_members_and_certificates_change(
    cluster: Cluster,
) -> None:
    cluster.run("pki", "client", "coredns", "--out", "coredns")
    names = CoreDns(cluster.path / "names", cluster.run("env", "--for", "coredns").out)
    program = f"program: coredns, file: {names.file}, certificates: {cluster.path}/own"
    commands = f"reload: {names.reload}, check: {names.check}"
    listed = f"consumers:\n- {{{program}, {commands}}}\n"
    try:
        put_address(cluster, "10.0.0.1")
        names.wait_for("10.0.0.1")
        names.start()
        cluster.file.write_text(cluster.file.read_text() + listed)
        client, peer = cluster.ports[5]
        moved = f"  - {{name: etcd-0, client-port: {client}, peer-port: {peer}}}"
        cluster.edit(cluster.line(0), moved)
        cluster.run("apply", "--yes")
        there = names.file.read_text()
        assert f"127.0.0.1:{client}" in there and f"127.0.0.1:{cluster.ports[0][0]}" not in there
        said = cluster.run("pki", "rotate-ca" if LONG else "renew", "--yes").out
        # Its certificate from `pki client` is the consumer's, and is renewed only as that.
        assert "renew the certificate of coredns in" not in said and "not where" not in said
        put_address(cluster, "10.0.0.2")
        names.wait_for("10.0.0.2")
        if "missing content-type field" in names.log.read_text():
            pytest.xfail("CoreDNS lost a member in mid-answer: docs/use/clients.md")
        assert not names.failures, names.log.read_text()
        cluster.run("backup", "save")
        put_address(cluster, "10.0.0.3")
        assert "restart coredns" in cluster.run("restore", "latest", "--yes", "--details").out
        names.wait_for("10.0.0.2")
    finally:
        names.stop()
        cluster.file.write_text(cluster.file.read_text().replace(listed, ""))


def put_address(cluster: Cluster, address: str) -> None:
    cluster.run("ctl", "--", "put", "/skydns/org/example/www", f'{{"host": "{address}"}}')


@only_long
@needs_patroni
@pytest.mark.timeout(240)
def test_the_failover_of_patroni_is_paused_while_members_are_defragmented(
    cluster: Cluster, nodes: list[Patroni]
) -> None:
    assert cluster.run_and_kill("before:2", "defrag", "--all", "--yes").code == KILLED
    assert nodes[0].status()["pause"]
    cluster.run("defrag", "--all", "--yes")
    assert not nodes[0].status().get("pause") and not demotions(nodes[0])


@only_long
@needs_patroni
@pytest.mark.timeout(900 if LONG else 480)
def test_patroni_keeps_its_primary_through_every_change_of_the_cluster(
    cluster: Cluster, nodes: list[Patroni]
) -> None:
    primary = nodes[0]
    key = cluster.path / "certificates" / "pg0" / "patroni.key"
    before = key.read_bytes(), key.stat().st_uid, key.stat().st_mode
    with Writer(primary) as writer:
        cluster.add(3)
        cluster.run("member", "remove", "etcd-0", "--yes")
        for node in nodes:
            assert hosts_of(node) == {f"127.0.0.1:{cluster.ports[place][0]}" for place in (1, 2, 3)}
        assert cluster.run_and_kill("before:2", "restart", "--yes").code == KILLED
        assert primary.status()["pause"]  # the next command resumes it
        # --again, because the test of CoreDNS may have replaced the authorities already.
        said = cluster.run("pki", "rotate-ca", "--again", "--yes", patience=300).out
        # Each phase updates one node after the other.
        places = [said.index(f"] update {node.name}") for node in nodes]
        assert places == sorted(places)
        if LONG:
            cluster.kill("etcd-1")
            cluster.run("member", "replace", "etcd-1", "--yes")
            client, peer = cluster.ports[4]
            cluster.edit(
                cluster.line(2), f"  - {{name: etcd-2, client-port: {client}, peer-port: {peer}}}"
            )
            cluster.run("apply", "--yes")
            for node in nodes:
                assert hosts_of(node) == {f"127.0.0.1:{cluster.ports[at][0]}" for at in (1, 3, 4)}
            cluster.run("member", "move-leader")
            cluster.run("pki", "renew", "--yes")
            cluster.run("restart", "--yes")
            cluster.run("defrag", "--yes")
            newest = [each for each in all_versions() if each.line == (3, 5)][-1]
            cluster.run("upgrade", str(newest), "--etcd-dir", str(newest.directory), "--yes")
            assert "Nothing to do" in cluster.run("apply", "--yes").out
    assert not demotions(primary) and not primary.status().get("pause")
    assert not writer.errors and writer.rows
    after = key.read_bytes(), key.stat().st_uid, key.stat().st_mode
    assert after[0] != before[0] and after[1:] == before[1:]
    for node, role in zip(nodes, ("primary", "replica"), strict=False):
        node.wait_for(role, seconds=10)
        assert not demotions(node) and not list(node.folder.rglob("reload-needed"))
        assert node.ask("select count(*) from rows") == str(writer.rows)


@needs_patroni
@pytest.mark.skipif(not LONG, reason="only in the long form: ETCDPILOT_LONG=1")
def test_patroni_keeps_its_primary_when_authentication_is_enabled_and_disabled(
    cluster: Cluster, nodes: list[Patroni]
) -> None:
    """Patroni logs in with a password, because it uses etcd's HTTP API."""
    primary = nodes[0]
    cluster.file.write_text(cluster.file.read_text() + "auth: {enabled: true}\n")
    said = cluster.run("apply", "--yes").out
    assert said.index("] create the user pg0") < said.index("] update pg0")
    assert said.index("] update pg0") < said.index("] enable authentication")
    for node in nodes:
        settings = yaml.safe_load(node.file.read_text())["etcd3"]
        assert settings["username"] == node.name and settings["password"] not in said
    assert cluster.run("ctl", "--", "auth", "status").out.startswith("Authentication Status: true")
    assert not primary.status().get("pause")
    assert "Nothing to do" in cluster.run("apply", "--yes").out
    cluster.run("restart", "--yes")  # restarted members forget all logins
    for node, role in zip(nodes, ("primary", "replica"), strict=False):
        node.wait_for(role)
    cluster.edit("enabled: true", "enabled: false")
    assert "disable authentication" in cluster.run("apply", "--yes").out
    assert not demotions(primary)
