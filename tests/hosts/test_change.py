"""Members are added and removed on real hosts, also when a machine is gone."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.company_servers import own_firewalls
from lab.hosts.installations.own_cluster import ETCDPILOT, Site
from lab.hosts.network import node_of
from lab.support.etcd_versions import all_versions
from lab.support.extent import LONG, WRITES_PER_SECOND, only_long
from lab.support.load import LoadProcess
from lab.support.waits import until
from tests.hosts.other_systems import make_unusual


@pytest.fixture
def site(five_hosts: Lab, tmp_path: Path) -> Iterator[Site]:
    made = Site(five_hosts, tmp_path / "site")
    made.init(*(host.address for host in five_hosts.hosts[:3])).apply()
    made.ctl("put", "kept", "from the beginning")
    with own_firewalls(five_hosts):
        yield made


def states(site: Site) -> dict[str, str]:
    return {row["name"]: row["state"] for row in site.json_output("status")["members"]}


def test_a_host_is_added_and_the_data_of_a_removed_member_is_kept(
    site: Site,
) -> None:
    site.run("member", "add", "etcd-3", site.lab.hosts[3].address, "--yes")
    assert set(states(site).values()) == {"voting"} and len(states(site)) == 4
    site.run("member", "remove", "etcd-1", "--yes")
    gone = site.member("etcd-1")
    assert gone.show("etcd", "ActiveState") == "inactive"
    assert gone.show("etcd", "LoadState") == "not-found"
    assert "aside-" in gone.output_of("ls /var/lib")
    assert site.has_nothing_to_do() and site.healthy()
    assert site.ctl("get", "kept", "--print-value-only") == "from the beginning\n"


@only_long
def test_with_restart_always_systemd_does_not_start_a_removed_member_again(site: Site) -> None:
    """A removed member exits with status 0, and `Restart=always` would start it again and again."""
    gone = site.member("etcd-2")
    gone.run("mkdir -p /etc/systemd/system/etcd.service.d")
    gone.run(
        "printf '[Service]\\nRestart=always\\n' >/etc/systemd/system/etcd.service.d/always.conf"
    )
    gone.run("systemctl daemon-reload")
    site.run("member", "remove", "etcd-2", "--yes")
    before = gone.show("etcd", "NRestarts")
    assert site.has_nothing_to_do()
    assert (gone.show("etcd", "ActiveState"), gone.show("etcd", "NRestarts")) == (
        "inactive",
        before,
    )


@only_long
def test_a_member_whose_machine_is_gone_is_replaced_on_another(site: Site) -> None:
    make_unusual(site.lab.hosts)
    site.member("etcd-1").power_cut()
    site.run("member", "replace", "etcd-1", site.lab.hosts[4].address, "--yes")
    assert set(states(site).values()) == {"voting"} and len(states(site)) == 3
    assert site.healthy()
    assert site.ctl("get", "kept", "--print-value-only") == "from the beginning\n"


@pytest.mark.skipif(
    not LONG,
    reason="runs only with ETCDPILOT_LONG=1",
)
def test_a_member_that_does_not_start_with_a_new_release_gets_the_old_one_back(
    site: Site, tmp_path: Path
) -> None:
    broken, before = tmp_path / "broken", site.file.read_text()
    broken.mkdir()
    for program in etcd_of("3.5.37").iterdir():
        # This program prints its version, but does not start, because its option `data-dir` has
        # another name.
        (broken / program.name).write_bytes(program.read_bytes().replace(b"data-dir", b"data-dix"))
        (broken / program.name).chmod(0o755)
    running = {
        name: site.member(name).output_of("readlink /usr/local/bin/etcd") for name in states(site)
    }
    failed = site.run("upgrade", "3.5.37", "--etcd-dir", str(broken), "--yes", code=6).stderr
    assert "did not start with the new configuration. The previous one was restored, and" in failed
    assert {
        name: site.member(name).output_of("readlink /usr/local/bin/etcd") for name in running
    } == running
    assert set(states(site).values()) == {"voting"} and site.ctl(
        "get", "kept", "--print-value-only"
    )
    site.write(before)
    assert site.has_nothing_to_do() and site.healthy()


@only_long
def test_a_member_whose_machine_is_gone_can_be_removed(site: Site) -> None:
    site.member("etcd-2").power_cut()
    site.run("member", "remove", "etcd-2", "--yes")
    assert states(site) == {"etcd-0": "voting", "etcd-1": "voting"}


def closed_port(site: Site, number: int, port: int, source: str = "0.0.0.0/0") -> None:
    """Let a firewall drop all packets to this port of one host."""
    chain = f"type filter hook input priority 0\nip saddr {source} tcp dport {port} drop\n"
    rules = f"table inet fire {{\nchain in {{\n{chain}}}\n}}\n"
    space = node_of(f"h{number + 1}").namespace(site.lab.prefix)
    subprocess.run(
        ["ip", "netns", "exec", space, "nft", "-f", "-"], input=rules, text=True, check=True
    )


def opened_port(site: Site, number: int) -> None:
    space = node_of(f"h{number + 1}").namespace(site.lab.prefix)
    subprocess.run(
        ["ip", "netns", "exec", space, "nft", "delete", "table", "inet", "fire"], check=True
    )


@pytest.mark.skipif(
    not LONG,
    reason="runs only with ETCDPILOT_LONG=1",
)
def test_a_host_whose_peer_port_is_closed_is_not_registered_and_joins_once_it_is_open(
    site: Site,
) -> None:
    new = site.lab.hosts[3]
    closed_port(site, 3, 2380)
    said = site.run("member", "add", "etcd-3", new.address, "--yes", code=3).stderr
    assert f"etcd-0, etcd-1 and etcd-2 at {new.address}, port 2380" in said
    assert len(site.ctl("member", "list").splitlines()) == 3
    assert new.pids("etcd") == [] and "probe" not in new.output_of("ls /var/lib")
    opened_port(site, 3)
    # The other direction: a joining member connects to all others.
    closed_port(site, 1, 2380, source=new.address)
    said = site.run("member", "add", "etcd-3", new.address, "--yes", code=3).stderr
    assert f"etcd-3 cannot reach etcd-1 at {site.lab.hosts[1].address}, port 2380" in said
    assert len(site.ctl("member", "list").splitlines()) == 3
    opened_port(site, 1)
    site.run("member", "add", "etcd-3", new.address, "--yes")
    assert set(states(site).values()) == {"voting"} and len(states(site)) == 4


@only_long
def test_the_address_of_a_member_that_could_not_join_is_corrected_in_the_file(site: Site) -> None:
    wrong, right = site.lab.hosts[3].address, site.lab.hosts[4].address
    assert site.run_and_kill("after:1", "member", "add", "etcd-3", wrong, "--yes").returncode
    site.expire_locks()
    closed_port(site, 3, 2380)
    assert f"at {wrong}, port 2380" in site.apply(code=3)
    site.edit((wrong, right)).apply()
    assert set(states(site).values()) == {"voting"} and len(states(site)) == 4


@only_long
def test_impossible_changes_are_refused_before_anything_is_touched(
    site: Site, tmp_path: Path
) -> None:
    before = site.file.read_text()
    other = Site(site.lab, tmp_path / "other", name="other")
    other.init(*(host.address for host in site.lab.hosts[2:5]))
    said = other.apply(code=3)
    assert "The host of etcd-0 belongs to the cluster prod" in said, (
        "the host belongs to another cluster"
    )
    spare = site.lab.hosts[3]
    spare.run("mkdir -p /var/lib/etcd && echo dear diary >/var/lib/etcd/letters.txt")
    said = site.run("member", "add", "etcd-3", spare.address, "--yes", code=3).stderr
    assert (
        "contains files that do not belong to etcd" in said
        and spare.read("/var/lib/etcd/letters.txt") == "dear diary"
    )
    two_away = site.run(
        "upgrade", "3.7.5", "--etcd-dir", str(etcd_of("3.7.5")), "--yes", code=3
    ).stderr
    assert (
        "cannot be changed to 3.7.5 in one step" in two_away and "Upgrade to 3.6 first" in two_away
    )
    back = site.run(
        "upgrade", "3.4.23", "--etcd-dir", str(etcd_of("3.4.23")), "--yes", code=3
    ).stderr
    assert "cannot be downgraded to 3.4.23" in back
    site.member("etcd-1").power_cut()
    site.edit(
        ("members:\n", f"members:\n  - {{name: etcd-4, host: {site.lab.hosts[4].address}}}\n"),
    )
    spare.run("rm -r /var/lib/etcd")
    site.edit(("members:\n", f"members:\n  - {{name: etcd-3, host: {spare.address}}}\n"))
    said = site.apply(code=3)
    assert "would stop if this member failed" in said or "would lose its quorum" in said, said
    site.write(before)
    said = site.run("member", "remove", "etcd-2", "--yes", code=3).stderr
    assert "Cannot remove etcd-2" in said and "2 of 3 voters answer, 2 are needed" in said, (
        "the quorum needs this member"
    )
    assert site.file.read_text() == before
    assert len(site.ctl("member", "list").splitlines()) == 3


def etcd_of(version: str) -> Path:
    return next(each.directory for each in all_versions() if each.version == version)


@only_long
def test_of_two_controllers_in_different_places_one_works_and_the_other_names_it(
    site: Site, tmp_path: Path
) -> None:
    """The second one has a copy of the first one's folder, with the state directory."""
    second = Site(site.lab, tmp_path / "second")
    shutil.copytree(site.folder, second.folder, dirs_exist_ok=True)
    first = site.lab.start(
        [ETCDPILOT, "restart", "--yes"], cwd=site.folder, stdout=subprocess.DEVNULL
    )
    try:
        until(lambda: holds_the_lock(site))
        said = second.run("restart", "--yes", code=3).stderr
        assert "restart" in said and "since" in said, said
    finally:
        assert first.wait(100) == 0
    shutil.copytree(site.state, second.state, dirs_exist_ok=True)
    second.run("restart", "--yes")
    assert site.healthy()


def holds_the_lock(site: Site) -> bool:
    return any(
        host.run("ls -d /run/etcdpilot/*.lock", check=False).returncode == 0
        for host in site.lab.hosts[:3]
    )


@pytest.mark.skipif(
    not LONG,
    reason="runs only with ETCDPILOT_LONG=1",
)
@pytest.mark.parametrize("version", ["3.4.23", "3.7.5"])
def test_a_cluster_changes_to_https_and_back_during_writes(
    three_hosts: Lab, tmp_path: Path, version: str
) -> None:
    site = Site(three_hosts, tmp_path / "site").init(etcd=version)
    secret = site.file.read_text()
    plain = re.sub(r"(?m)^tls:.*\n(?:[ #].*\n)*", "tls: {mode: off}\n", secret)
    site.write(plain).apply()
    site.write(secret)
    assert site.run_and_kill("before:2", "apply", "--yes").returncode, (
        "apply must be killed after its first step, which creates the CAs"
    )
    site.expire_locks()
    rolled_under_a_writer(site, tmp_path / "there.json")
    assert {
        row["client_urls"][0].split(":")[0] for row in site.json_output("status")["members"]
    } == {"https"}
    site.write(plain)
    rolled_under_a_writer(site, tmp_path / "back.json")
    assert {
        row["client_urls"][0].split(":")[0] for row in site.json_output("status")["members"]
    } == {"http"}
    assert site.healthy() and site.has_nothing_to_do()


def rolled_under_a_writer(site: Site, into: Path) -> None:
    """Run `apply` during writes. The clients have the http and the https URL of each member."""
    urls = [
        f"{scheme}://{host.address}:2379" for host in site.lab.hosts for scheme in ("http", "https")
    ]
    beside = LoadProcess(urls, into, keys=site.state, rate=WRITES_PER_SECOND).begin(site.lab.start)
    try:
        assert "no quorum" not in site.apply()
        seen = beside.end()
    finally:
        beside.kill()
    assert (
        not seen["lost"]
        and not seen["given_up"]
        and not seen["not_watched"]
        and not seen["watched_twice"]
    ), seen
