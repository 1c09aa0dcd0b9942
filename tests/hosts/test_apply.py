"""`apply` builds a cluster on empty hosts, and explains what went wrong if it fails."""

from __future__ import annotations

import contextlib
import json
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

from etcdpilot.model.etcd.releases import NEWEST
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import ETCD, ETCDPILOT, Site, pid
from lab.hosts.names import Address
from lab.support.extent import LONG, kill_points, only_long
from lab.support.waits import until


@pytest.fixture
def site(three_hosts: Lab, tmp_path: Path) -> Site:
    return Site(three_hosts, tmp_path / "site")


def test_an_older_etcd_on_path_is_offered_only_if_the_recommended_one_is_out_of_reach(
    site: Site, tmp_path: Path
) -> None:
    here = {"PATH": str(ETCD.directory), "XDG_CACHE_HOME": str(tmp_path / "cache")}
    site.write(site.run("init", site.lab.hosts[0].address, env=here).stdout)
    assert f"version: {NEWEST[0]}\n" in site.file.read_text()

    here["ETCDPILOT_ARCHIVE"] = str(tmp_path / "empty-mirror" / "etcd-v{version}.tar.gz")
    said = site.run("apply", "--yes", env=here, code=2).stderr
    assert f"This machine has etcd {ETCD.version}, from PATH" in said
    (edit,) = re.findall(r"^ +(version: .*)$", said, re.MULTILINE)
    site.edit((f"version: {NEWEST[0]}", edit)).run("apply", "--yes", env=here)
    assert ETCD.version in site.run("status").stdout


# Ways to reach hosts


@only_long
def test_members_advertise_names_and_listen_on_addresses(site: Site) -> None:
    site.lab.dns(
        [Address(f"{host.name}.lab.test", host.address, reverse=True) for host in site.lab.hosts]
    )
    site.init(*(f"{host.name}.lab.test" for host in site.lab.hosts)).apply()
    assert site.healthy()
    urls = [row["client_urls"] for row in site.json_output("status")["members"]]
    assert urls == [[f"https://{host.name}.lab.test:2379"] for host in site.lab.hosts]
    assert 'ETCD_LISTEN_PEER_URLS="https://0.0.0.0:2380"' in site.lab.hosts[0].read(
        "/etc/etcd/etcd.env"
    )


@only_long
def test_ipv6_in_a_folder_with_spaces(three_hosts: Lab, tmp_path: Path) -> None:
    site = Site(three_hosts, tmp_path / "my cluster files, née $(x) 'prod'")
    site.init(*(host.address6 for host in three_hosts.hosts)).apply()
    assert site.healthy()
    assert site.json_output("status")["members"][0]["peer_urls"] == [
        f"https://[{three_hosts.hosts[0].address6}]:2380"
    ]
    assert site.has_nothing_to_do()


@only_long
def test_a_user_with_sudo_on_another_port(site: Site) -> None:
    for host in site.lab.hosts:
        host.listen_ssh_on(2222)
    site.init(
        *(f"{host.address}:2222" for host in site.lab.hosts), options=("--ssh-user", "admin")
    ).apply()
    assert site.healthy()
    assert site.has_nothing_to_do()


@only_long
def test_hosts_behind_a_jump_host_are_reached_through_it_and_so_are_their_members(
    site: Site,
) -> None:
    for name in ("h2", "h3"):
        site.lab.require_jump_host(name, "h1")
    site.init().apply()
    assert site.healthy()
    assert site.has_nothing_to_do()
    assert [row["state"] for row in site.json_output("status")["members"]] == ["voting"] * 3
    # A restore stops the members. A tunnel accepts connections even if its member is stopped.
    site.run("backup", "save")
    site.run("restore", "latest", "--yes-i-mean", site.name)
    assert site.healthy()


@only_long
def test_on_a_slow_network_every_command_still_succeeds(site: Site) -> None:
    site.lab.latency(12.5)
    site.init(bare=True).apply()
    assert site.healthy()


@only_long
@pytest.mark.rotates("count")
@pytest.mark.parametrize("count", [5, *([7] if LONG else [])])
def test_larger_clusters(lab: Lab, tmp_path: Path, count: int) -> None:
    lab.clean(count)
    site = Site(lab, tmp_path).init()
    site.apply()
    assert site.healthy()
    assert site.json_output("status")["cluster"]["quorum"] == {
        "voters": count,
        "answering": count,
        "needed": count // 2 + 1,
        "holds": True,
        "hidden": 0,
        "leaderless": 0,
        "is_listed": True,
    }


@only_long
def test_an_address_is_read_from_an_interface_and_kept(site: Site) -> None:
    site.init()
    for host in site.lab.hosts:
        site.edit((f"host: {host.address}}}", f"host: {host.address}, interface: eth0}}"))
    crowded = site.lab.hosts[1]
    crowded.run("ip addr add 10.77.0.201/24 dev eth0")
    said = site.apply(code=3)
    assert (
        f"eth0 of {crowded.address} has several addresses: {crowded.address}, 10.77.0.201" in said
    ), said
    crowded.run("ip addr del 10.77.0.201/24 dev eth0")
    site.apply()
    assert site.healthy() and site.ctl("put", "a", "b") == "OK\n"
    urls = [row["client_urls"] for row in site.json_output("status")["members"]]
    assert urls == [[f"https://{host.address}:2379"] for host in site.lab.hosts]
    # The addresses were recorded when the cluster was built, and are not read from the interfaces
    # again.
    crowded.run("ip addr add 10.77.0.201/24 dev eth0")
    assert site.has_nothing_to_do() and site.healthy()


# Errors


@only_long
def test_a_first_apply_with_one_host_unreachable_touches_nothing_and_names_it(site: Site) -> None:
    site.init(bare=True)
    site.lab.hosts[2].power_cut()
    said = site.apply(code=3)
    assert "etcd-2" in said and site.lab.hosts[2].address in said, said
    for host in site.lab.hosts[:2]:
        assert (
            host.run("ls /etc/etcd /var/lib/etcd /usr/local/libexec/etcdpilot", check=False).stdout
            == ""
        )
        assert host.show("etcd", "LoadState") == "not-found"
    site.lab.hosts[2].power_on()
    site.apply()
    assert site.healthy()


def begin(site: Site) -> subprocess.Popen[str]:
    return site.lab.start(
        [ETCDPILOT, "apply", "--yes"], cwd=site.folder, stdout=-1, stderr=-2, text=True
    )


def journal(site: Site) -> str:
    path = site.state / "journal.jsonl"
    return path.read_text() if path.exists() else ""


@only_long
@pytest.mark.parametrize("loss", ["connection", *(["power"] if LONG else [])])
def test_if_a_host_fails_during_apply_it_is_named_and_running_apply_again_finishes(
    site: Site, loss: str
) -> None:
    site.init(bare=True)
    going = begin(site)
    lost = site.lab.hosts[1]
    until(
        lambda: (
            lost.run("ls -d /usr/local/libexec/etcdpilot/*.new/etcd", check=False).returncode == 0
        ),
        30,
    )
    going.send_signal(signal.SIGSTOP)  # before all files are copied
    if loss == "power":
        lost.power_cut()
    else:
        lost.drop_ssh()
    going.send_signal(signal.SIGCONT)
    said, _ = going.communicate(timeout=60)
    assert going.returncode == 5, said
    assert f"etcd-1 ({lost.address}) failed while" in said and "Traceback" not in said, said
    assert loss == "power" or (
        "The connection was lost" in said and "Already done there: " in said
    ), said
    if loss == "power":
        lost.power_on()
    site.apply()
    assert site.healthy()


MOMENTS = 30


@only_long
@pytest.mark.timeout(1800)
def test_a_controller_killed_at_any_moment_of_a_first_apply_leaves_a_cluster_that_running_again_finishes(
    lab: Lab, tmp_path: Path
) -> None:
    lab.clean(3)
    began = time.monotonic()
    begin(Site(lab, tmp_path / "whole").init(bare=True)).communicate()
    # The duration of an uninterrupted apply. The moments are spread over it.
    whole = time.monotonic() - began
    for moment in kill_points(range(MOMENTS), every=6):
        lab.clean(3)
        site = Site(lab, tmp_path / str(moment)).init(bare=True)
        going = begin(site)
        with contextlib.suppress(subprocess.TimeoutExpired):
            going.wait(whole * (moment + 0.5) / MOMENTS)
        going.kill()
        going.communicate()
        # The lock of the killed controller expires by itself. The test does not wait for that.
        for host in lab.hosts:
            host.run("rm -rf /run/etcdpilot/prod.lock")
        site.apply()
        assert site.healthy(), f"killed after {whole * (moment + 0.5) / MOMENTS:.2f} s"
        token = json.loads((site.state / "identity.json").read_text())["cluster_id"]
        assert site.json_output("status")["cluster"]["id"] == token
        assert site.has_nothing_to_do()


def test_a_taken_port_is_named_before_anything_is_touched(site: Site) -> None:
    site.init()
    site.lab.hosts[1].run(
        "systemd-run --quiet --unit=other systemd-socket-activate -l 2380 /bin/cat"
    )
    until(lambda: ":094C" in site.lab.hosts[1].read("/proc/net/tcp6"))
    said = site.apply(code=3)
    assert "Port 2380" in said and "but etcd-1 needs it" in said, said
    assert site.lab.hosts[0].show("etcd", "LoadState") == "not-found"


def with_wrong_addresses(site: Site, *which: int) -> Site:
    """Give these members an address that their hosts do not have."""
    for number in which:
        host = site.lab.hosts[number].address
        site.edit((f"host: {host}}}", f"host: {host}, address: 10.77.0.9{number}}}"))
    return site


@only_long
def test_a_wrong_peer_url_is_named_before_anything_is_touched(site: Site) -> None:
    said = with_wrong_addresses(site.init(), 2).apply(code=3)
    address = site.lab.hosts[2].address
    assert f"`address: {address}`" in said and "HOST-014" in said and "I13" not in said, said
    assert site.lab.hosts[0].show("etcd", "LoadState") == "not-found"


@only_long
def test_without_certificates_all_wrong_peer_urls_are_named_before_anything_is_touched(
    site: Site,
) -> None:
    said = with_wrong_addresses(site.init().edit(("mode: mutual", "mode: off")), 1, 2).apply(code=3)
    for number in (1, 2):
        assert f"etcd-{number}: Its host does not have the address 10.77.0.9{number}" in said, said
    assert site.lab.hosts[0].show("etcd", "LoadState") == "not-found"


@only_long
def test_a_name_missing_in_a_certificate_is_named(site: Site) -> None:
    site.init().apply()
    one, address = site.lab.hosts[0], site.lab.hosts[2].address
    tls = "/etc/etcd/tls"
    # etcd-2 gets the certificate of etcd-0. It is of the right CA, but covers only the address of
    # etcd-0.
    for name in ("peer.crt", "peer.key"):
        source = one.root / f"{tls}/{name}".lstrip("/")
        site.lab.hosts[2].put(source, f"{tls}/{name}", 0o600)
    site.lab.hosts[2].run(f"chown etcd: {tls}/peer.*; systemctl restart --no-block etcd")
    until(lambda: site.json_output("status")["cluster"]["tolerance"] == 0, 30)
    plan = site.run("plan", "--diff").stdout
    assert (
        f"etcd-2 /etc/etcd/tls/peer.crt: replaces the present certificate, because it does not name {address}"
        in plan
    ), plan
    site.apply()
    assert site.healthy() and address in site.json_output("status")["members"][2]["peer_urls"][0]


# Several controllers


@only_long
def test_the_second_of_two_controllers_is_told_who_is_at_work(site: Site, tmp_path: Path) -> None:
    site.init(bare=True)
    second = Site(site.lab, tmp_path / "second").write(site.file.read_text())
    going = begin(site)
    until(
        lambda: (
            site.lab.hosts[0].run("ls /run/etcdpilot/prod.lock/owner", check=False).returncode == 0
        ),
        60,
    )
    said = second.apply(code=3)
    assert f"apply, process {going.pid} of" in said and "since" in said, said
    going.communicate(timeout=60)
    assert going.returncode == 0 and site.healthy()


def test_the_lock_of_a_dead_controller_is_taken_over_once_it_gave_no_sign(site: Site) -> None:
    """test_fencing.py takes over the locks of several hosts."""
    site.init(site.lab.hosts[0].address, bare=True)
    going = begin(site)
    until(lambda: '"started", "step": "install' in journal(site), 30)
    going.kill()
    going.communicate()
    said = site.apply(code=3)
    assert f"process {going.pid} of" in said and "30 s after its last renewal" in said, said
    site.lab.hosts[0].run("touch -d '-31 seconds' /run/etcdpilot/prod.lock/owner")
    site.apply()
    assert site.healthy()
    assert f'"lock taken over", "step": "from apply, process {going.pid}' in journal(site)


@only_long
def test_another_machine_needs_the_exported_state_and_not_only_the_cluster_file(
    site: Site, tmp_path: Path
) -> None:
    site.init().apply()
    second = Site(site.lab, tmp_path / "second").write(site.file.read_text())
    said = second.apply(code=3)
    for way in ("state import FILE", "--state DIR", "state export FILE"):
        assert way in said, said
    secret = {"ETCDPILOT_PASSPHRASE": "correct horse battery staple"}
    site.run("state", "export", "state.bin", env=secret)
    exported = (site.folder / "state.bin").read_bytes()
    assert (site.folder / "state.bin").stat().st_mode & 0o777 == 0o600
    assert b"PRIVATE" not in exported and b"prod" not in exported
    wrong = second.run(
        "state",
        "import",
        str(site.folder / "state.bin"),
        code=2,
        env={"ETCDPILOT_PASSPHRASE": "wrong"},
    )
    assert "passphrase" in wrong.stderr
    second.run("state", "import", str(site.folder / "state.bin"), env=secret)
    assert second.has_nothing_to_do()
    assert second.healthy()
    for path in second.state.rglob("*"):
        assert path.stat().st_mode & 0o077 == 0 or path.name == ".gitignore", path


# Hosts with another etcd


@only_long
def test_a_unit_that_a_package_brought_is_named_and_overridden_once_it_is_stopped(
    site: Site,
) -> None:
    site.init()
    unit = "[Service]\\nExecStart=/bin/sleep infinity\\n[Install]\\nWantedBy=multi-user.target\\nAlias=etcd2.service\\n"
    for host in site.lab.hosts:
        host.run(f"printf '{unit}' >/lib/systemd/system/etcd.service; systemctl daemon-reload")
        host.run("systemctl enable --now etcd")
    theirs = [pid(host) for host in site.lab.hosts]
    assert "0" not in theirs
    said = site.apply(code=3)
    assert f"is running on {site.lab.hosts[0].address} as etcd.service" in said, said
    assert "systemctl disable --now etcd.service" in said, said
    assert [pid(host) for host in site.lab.hosts] == theirs
    for host in site.lab.hosts:
        host.run("systemctl disable --now etcd.service")
    site.apply()
    assert site.healthy()
    for host in site.lab.hosts:
        assert host.show("etcd", "FragmentPath") == "/etc/systemd/system/etcd.service"
        assert host.output_of("systemctl is-enabled etcd") == "enabled"
