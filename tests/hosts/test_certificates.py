"""Certificates on real hosts: renewing them and replacing the CA during writes, with interruptions,
and after they have expired."""

from __future__ import annotations

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.state.directory import StateFolder
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site, pid
from lab.support.crash_injection import last_begun, later
from lab.support.extent import LONG, WRITES_PER_SECOND, only_long
from lab.support.load import LoadProcess
from lab.support.waits import until
from tests.hosts.rotated_ca import assert_old_ca_refused, listeners
from tests.support.accepted_certificates import (
    CLIENT,
    PEER,
    all_outcomes,
    ended,
    old_authorities,
    repeated_at_most,
)

in_the_long_run = pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
pytestmark = pytest.mark.timeout(3600 if LONG else 400)
ROTATE = ("pki", "rotate-ca", "--yes")
# When the command is killed: before, during and after its first remaining step.
MOMENTS = (
    "after:1",
    "after:1+0.05",
    "before:2",
)
MOST_RUNS = 60
TLS = "/etc/etcd/tls"


@pytest.fixture(scope="module")
def prod(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Site:
    """One cluster for all tests of this file. Each test leaves it healthy. Its authorities were
    created before it, so that tests can issue certificates that have already expired."""
    lab.clean(3)
    site = Site(lab, tmp_path_factory.mktemp("prod")).init()
    old_authorities(StateFolder(site.state))
    site.apply()
    site.ctl("put", "kept", "through everything")
    return site


def is_well(site: Site) -> None:
    assert site.has_nothing_to_do() and site.healthy()
    assert site.ctl("get", "kept", "--print-value-only") == "through everything\n"
    assert "nothing expires soon" in site.run("pki", "status").stdout


@contextmanager
def under_load(site: Site, into: Path) -> Iterator[dict[str, Any]]:
    """Write and watch keys during the block. At the end, check that no write was lost, and that no
    event was missing, repeated or out of order."""
    endpoints = [f"https://{host.address}:2379" for host in site.lab.hosts]
    beside = LoadProcess(endpoints, into, keys=site.state, rate=WRITES_PER_SECOND)
    beside.begin(lambda command: subprocess.Popen(site.lab.controller_argv(command)))
    seen: dict[str, Any] = {}
    try:
        yield seen
        seen |= beside.end()
    finally:
        beside.kill()
    print({name: value for name, value in seen.items() if value})
    for wrong in ("lost", "not_watched", "watched_twice", "out_of_order"):
        assert seen[wrong] == [], seen
    assert seen["given_up"] == 0


def a_day_passes(site: Site) -> None:
    """Change the recorded end of the last rotation. Within a day after it, another one needs
    `--again`."""
    noted = site.state / "rotation.json"
    if noted.exists():
        document = json.loads(noted.read_text())
        noted.write_text(json.dumps(document | {"ended": "2020-01-01T00:00:00+00:00"}))


def processes(site: Site) -> list[str]:
    return [pid(host) for host in site.lab.hosts]


def test_certificates_are_renewed_during_writes_without_a_restart(prod: Site, tmp_path: Path):
    before, fingerprints = processes(prod), shown(prod)
    with under_load(prod, tmp_path / "load.json") as seen:
        prod.run("pki", "renew", "--yes")
    repeated_at_most(1, seen)
    assert processes(prod) == before
    assert not set(shown(prod)) & set(fingerprints)
    is_well(prod)


def shown(site: Site) -> list[str]:
    """Fingerprints of the certificates that the listeners use. They must be the same as those on
    the disk."""
    rows: list[dict[str, Any]] = []

    def all_were_asked() -> bool:
        said = site.json_output("pki", "status")["certificates"]
        rows[:] = [row for row in said if row["purpose"] in ("server", "peer")]
        return None not in [row["shown"] for row in rows]

    until(all_were_asked, 60)
    assert [row["shown"] for row in rows] == [True] * 6
    return [row["fingerprint"] for row in rows]


@in_the_long_run
def test_after_a_ca_rotation_during_writes_no_member_accepts_the_old_ca(prod: Site, tmp_path: Path):
    a_day_passes(prod)
    with under_load(prod, tmp_path / "load.json") as seen:
        prod.run(*ROTATE)
    # A client may change from a stopping member to the one that stops next.
    repeated_at_most(2, seen)
    assert_old_ca_refused(prod, prod.lab.hosts, tmp_path)
    is_well(prod)


@in_the_long_run
def test_a_rotation_whose_controller_is_killed_is_finished_by_the_same_command(
    prod: Site, tmp_path: Path
):
    """The command is killed before, during and after each step."""
    a_day_passes(prod)
    with under_load(prod, tmp_path / "load.json") as seen:
        assert kill_at_every_step(prod) > 15
    # A client may change from a stopping member to the one that stops next.
    repeated_at_most(2, seen)
    assert_old_ca_refused(prod, prod.lab.hosts, tmp_path)
    is_well(prod)


def kill_at_every_step(site: Site) -> int:
    """Kill the command in one step after the other, until it ends by itself. Returns the number of
    rounds. If a round was interrupted only where an earlier one was, the next round begins one step
    later."""
    further, cut = 0, set[tuple[str, str]]()
    for run in range(1, MOST_RUNS):
        here = set[tuple[str, str]]()
        for moment in MOMENTS:
            if not killed(site, later(moment, 2 * further)):
                return run
            here.add((moment, last_begun(site.state / "journal.jsonl")))
        further = 0 if here - cut else further + 1
        cut |= here
    raise AssertionError("the rotation never finishes")


def killed(site: Site, moment: str) -> bool:
    """Whether the command was killed. If not, it had finished. In both cases, the cluster must have
    a quorum."""
    done = site.run_and_kill(moment, *ROTATE)
    assert done.returncode in (0, -signal.SIGKILL), (
        f"{moment}: {done.returncode}\n{done.stdout}{done.stderr}"
    )
    site.expire_locks()
    assert site.json_output("status")["cluster"]["tolerance"] >= 0
    return done.returncode != 0


@only_long
def test_after_all_certificates_have_expired_one_command_repairs_the_cluster(
    prod: Site,
):
    """Earlier tests have replaced the authorities with new ones, which cannot have signed an
    expired certificate. So the test creates old ones again."""
    expire_all_certificates(prod)
    for host in prod.lab.hosts:
        host.run("systemctl restart --no-block etcd")
    until(lambda: not prod.healthy())
    assert "expired on" in prod.run("pki", "status", code=1).stdout
    prod.run("pki", "rescue", "--yes")
    is_well(prod)


def expire_all_certificates(site: Site) -> None:
    state = StateFolder(site.state)
    for name in (CLIENT, PEER):
        (site.state / "authorities" / f"{name}.crt").unlink()
    old_authorities(state)
    for host in site.lab.hosts:
        for role, authority in (("server", CLIENT), ("peer", PEER)):
            certificate, key = ended(state, host.read(f"{TLS}/{role}.crt").encode(), authority)
            put(host, f"{TLS}/{role}.key", key)
            put(host, f"{TLS}/{role}.crt", certificate)
            put(
                host,
                f"{TLS}/{authority}.crt",
                (site.state / "authorities" / f"{authority}.crt").read_bytes(),
            )
    pair = state.operator()
    assert pair is not None
    certificate, key = ended(state, pair.certificate.encode(), CLIENT)
    (site.state / "client.key").write_bytes(key)
    (site.state / "client.crt").write_bytes(certificate)
    (site.state / "ca.crt").write_bytes((site.state / "authorities" / f"{CLIENT}.crt").read_bytes())


def put(host: Any, path: str, data: bytes) -> None:
    """Change the content of a file, and keep its owner and mode."""
    host.run(f"cat >{path} <<'END'\n{data.decode()}END\n")


@in_the_long_run
def test_after_the_state_directory_is_lost_the_cluster_gets_new_certificate_authorities(
    prod: Site, tmp_path: Path
):
    second = Site(prod.lab, tmp_path / "second").write(prod.file.read_text())
    refused = second.apply(code=3)
    assert "pki rescue --new-ca" in refused
    before = processes(prod)
    assert "--yes-i-mean prod" in second.run("pki", "rescue", "--new-ca", "--yes", code=3).stderr
    assert processes(prod) == before
    second.run("pki", "rescue", "--new-ca", "--yes-i-mean", "prod")
    is_well(second)
    with prod.lab.inside_controller():
        old = all_outcomes(
            listeners(prod.lab.hosts),
            lambda name: prod.state / "authorities" / name,
            second.state,
            tmp_path,
        )
    assert old == {HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY}
