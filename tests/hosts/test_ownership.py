"""If a host has an etcd that does not belong to the cluster, etcdpilot names it and changes
nothing."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import ETCD, Site, pid
from lab.hosts.probes import ssh
from lab.support.extent import only_long
from lab.support.waits import until

BY_HAND = """[Unit]
After=network.target
[Service]
Type=notify
ExecStart={program} \\
  --name={name} \\
  --data-dir={data} \\
  --listen-client-urls=http://{address}:2379,http://127.0.0.1:2379 \\
  --advertise-client-urls=http://{address}:2379 \\
  --listen-peer-urls=http://{address}:2380 \\
  --initial-advertise-peer-urls=http://{address}:2380 \\
  --initial-cluster={name}=http://{address}:2380
[Install]
WantedBy=multi-user.target
"""


@pytest.fixture
def site(three_hosts: Lab, tmp_path: Path) -> Site:
    return Site(three_hosts, tmp_path / "site").init()


def install_by_hand(
    host: Host,
    *,
    data: str = "/app/allblue/etcddata",
    program: str = "/usr/bin/etcd",
    unit: str = "/etc/systemd/system/etcd.service",
) -> None:
    """Install and start etcd as a tutorial does, and write one key."""
    assert ETCD is not None
    for name in ("etcd", "etcdctl"):
        host.put(ETCD.directory / name, f"{Path(program).parent}/{name}", 0o755)
    text = BY_HAND.format(program=program, name="infra0", data=data, address=host.address)
    host.run(f"mkdir -p {Path(unit).parent}; cat >{unit} <<'END'\n{text}END\n")
    host.run(
        f"mkdir -p -m 0700 {data}; systemctl daemon-reload; systemctl enable --now {Path(unit).name}"
    )
    host.run("ETCDCTL_API=3 etcdctl put dear diary")


def keeps_its_key(host: Host) -> bool:
    return host.output_of("ETCDCTL_API=3 etcdctl get dear --print-value-only") == "diary"


def test_a_running_etcd_that_was_built_by_hand_is_named_and_left_alone(site: Site) -> None:
    first, second, third = site.lab.hosts
    install_by_hand(first)
    install_by_hand(second, data="/var/lib/etcd", unit="/usr/lib/systemd/system/etcd.service")
    install_by_hand(third, data="/srv/keys", unit="/etc/systemd/system/keys.service")
    third.run("systemctl stop keys")  # installed and enabled: the next boot starts it
    before = [pid(first), pid(second)]
    said = site.apply(code=3)
    assert (
        f"etcd 3.5.30 is running on {first.address} as etcd.service, data in /app/allblue/etcddata"
        in said
    ), said
    assert (
        f"etcd 3.5.30 is running on {second.address} as etcd.service, data in /var/lib/etcd" in said
    ), said
    assert f"etcd is installed on {third.address} as keys.service, data in /srv/keys" in said, said
    # A second refusal could advise to rename the data under the running etcd.
    assert "[I24]" in said and said.count("✗") == 1, said
    assert [pid(first), pid(second)] == before
    for host in (first, second):
        host.run("systemctl restart etcd")
        assert keeps_its_key(host)
    assert third.run("ls /etc/etcd /etc/systemd/system/etcd.service", check=False).returncode != 0
    # The message contains a command for each host that disables this etcd. After that, `apply`
    # succeeds.
    for host in site.lab.hosts:
        (command,) = re.findall(
            rf"^ +(systemctl disable .*?) +\(on {host.address}\)$", said, re.MULTILINE
        )
        host.run(command)
    site.apply()
    assert site.healthy()
    assert "/app/allblue/etcddata" in first.read(
        "/etc/systemd/system/etcd.service.before-etcdpilot"
    )
    assert first.run("ls /app/allblue/etcddata.old/member").returncode == 0


def test_an_etcd_that_was_started_in_a_login_is_named_by_its_process(site: Site) -> None:
    """With `nohup etcd &`, as in a tutorial. For systemd, this process belongs to the service of
    sshd."""
    host = site.lab.hosts[0]
    assert ETCD is not None
    host.put(ETCD.directory / "etcd", "/opt/etcd", 0o755)
    ssh(site.lab, host, "nohup /opt/etcd --data-dir /srv/test >/dev/null 2>&1 </dev/null &")
    until(lambda: host.run("ls /srv/test/member/wal/*.wal", check=False).returncode == 0)
    said = site.apply(code=3)
    found = re.search(
        rf"etcd is running on {host.address} as process (\d+), data in /srv/test, cluster ID", said
    )
    assert (
        found and f"kill {found[1]} && mv -T --backup=numbered /srv/test /srv/test.old" in said
    ), said
    assert "systemctl" not in said, "systemctl would stop sshd"


@only_long
def test_an_etcd_that_another_cluster_file_built_is_not_overwritten(
    site: Site, tmp_path: Path
) -> None:
    """The second cluster file has the same unit and ports, but other paths."""
    site.apply()
    running = [pid(host) for host in site.lab.hosts]
    other = Site(site.lab, tmp_path / "other", name="other").init()
    other.edit(
        (
            "{config: /etc/etcd, data: /var/lib/etcd, bin: /usr/local/bin}",
            "{config: /app/etcd, data: /app/etcddata}",
        )
    )
    said = other.apply(code=3)
    for host in site.lab.hosts:
        assert (
            f"etcd 3.5.30 is running on {host.address} as etcd.service, data in /var/lib/etcd"
            in said
        ), said
    assert (
        "a member of the etcdpilot cluster prod" in said and "etcdpilot destroy -f FILE" in said
    ), said
    assert [pid(host) for host in site.lab.hosts] == running
    assert site.has_nothing_to_do() and site.healthy()
    # The message suggests a unit and ports of its own for the second cluster.
    addresses = [host.address for host in site.lab.hosts]
    other.edit(("unit: etcd,", "unit: other,"))
    other.edit(
        *((f"{each}}}", f"{each}, client-port: 3379, peer-port: 3380}}") for each in addresses)
    )
    other.apply()
    assert other.healthy() and other.has_nothing_to_do()
    assert site.healthy() and site.has_nothing_to_do()
    assert [pid(host) for host in site.lab.hosts] == running


# Freeing hosts

OURS = "/etc/etcd /usr/local/libexec/etcdpilot /usr/local/bin/etcd* /etc/systemd/system/etcd* /etc/systemd/system/*/etcd*"


def left_over(host: Host) -> str:
    """Files that etcdpilot has installed and not removed."""
    return host.run(f"ls -d {OURS} 2>/dev/null", check=False).stdout


@only_long
def test_a_destroyed_cluster_can_be_brought_back_with_its_data(site: Site, tmp_path: Path) -> None:
    site.apply()
    site.ctl("put", "dear", "diary")
    site.run("backup", "schedule", "--on-members", "--yes")
    timer = site.lab.hosts[0]
    assert timer.show("etcd-backup.timer", "ActiveState") == "active"
    site.run("down", "--yes-i-mean", "prod")
    assert timer.show("etcd-backup.timer", "ActiveState") == "inactive", (
        "there is nothing to back up"
    )
    site.apply()
    assert timer.show("etcd-backup.timer", "ActiveState") == "active"
    refused = site.run("destroy", code=3).stderr
    assert "--yes-i-mean prod" in refused and site.healthy()
    interrupted = site.run_and_kill("after:2", "destroy", "--yes-i-mean", "prod")
    assert interrupted.returncode, interrupted.stdout
    site.expire_locks()
    said = site.run("destroy", "--yes-i-mean", "prod").stdout
    assert [left_over(host) for host in site.lab.hosts] == [""] * 3
    assert not site.state.exists()
    # Another cluster can use the same hosts, and `destroy` frees them again.
    other = Site(site.lab, tmp_path / "other", name="other").init()
    other.apply()
    assert other.healthy()
    other.run("destroy", "--yes-i-mean", "other")
    # The output of the first `destroy` is enough to bring the first cluster back, even if `plan`
    # ran in between.
    site.run("plan")
    assert not site.state.exists()
    for number, host in enumerate(site.lab.hosts):
        (line,) = [line for line in said.splitlines() if f"data of etcd-{number}:" in line]
        host.run(f"mv {line.split()[3]} /var/lib/etcd")
    (line,) = [line for line in said.splitlines() if "CA keys" in line]
    Path(line.split(": ")[1].split("    ")[0]).rename(site.state)
    site.apply()
    assert site.healthy() and site.ctl("get", "dear", "--print-value-only") == "diary\n"
    assert timer.show("etcd-backup.timer", "ActiveState") == "active"


@only_long
def test_the_hosts_of_removed_members_can_be_used_by_another_cluster(
    site: Site, tmp_path: Path
) -> None:
    site.apply()
    _, second, third = site.lab.hosts
    # This host was off when its member was removed. The refusal contains a command that frees only
    # this host.
    third.power_off()
    site.run("member", "remove", "etcd-2", "--yes", code=None)
    # Its certificates are revoked, so no peer tells it of its removal, and its start never ends.
    third.start_booting()
    until(lambda: third.runs("etcd") and third.runs("sshd"), 90)
    other = Site(site.lab, tmp_path / "other", name="other").init(third.address)
    said = other.apply(code=3)
    assert f"etcdpilot destroy prod --only-host {third.address}" in said, said
    other.run("destroy", "prod", "--only-host", third.address, "--yes-i-mean", third.address)
    assert left_over(third) == ""
    assert {each.name for each in other.folder.iterdir()} <= {"cluster.yaml"}
    # If the host is on, `member remove` frees it, and also removes the backup timer.
    site.run("backup", "schedule", "--on-members", "--yes")
    site.run("member", "remove", "etcd-1", "--yes")
    assert left_over(second) == "" and site.has_nothing_to_do()
    other.apply()
    assert other.healthy() and site.healthy()


@only_long
def test_destroy_also_frees_the_host_that_was_off_when_its_member_left(site: Site) -> None:
    site.apply()
    third = site.lab.hosts[2]
    third.power_off()
    site.run("member", "remove", "etcd-2", "--yes", code=None)
    assert site.has_nothing_to_do()
    third.power_on()
    until(lambda: "CLU-025" in site.run("doctor", code=None).stdout, 30)
    said = site.run("destroy", "--yes-i-mean", "prod").stdout
    assert [left_over(host) for host in site.lab.hosts] == [""] * 3, said
    assert f"data of former etcd-2 on {third.address}: " in said


@only_long
def test_the_printed_command_frees_the_host_of_a_former_member(site: Site) -> None:
    """While the cluster exists, and after it was destroyed."""
    site.apply()
    host = site.lab.hosts[2]

    def free(said: str) -> None:
        assert f"--only-host {host.address}" in said
        words = ("destroy", "--only-host", host.address, "--yes-i-mean", host.address)
        until(lambda: site.run(*words, code=None).returncode == 0, 30)
        assert left_over(host) == ""

    host.power_off()
    site.run("member", "remove", "etcd-2", "--yes", code=None)
    host.power_on()
    until(lambda: "CLU-025" in site.run("doctor", code=None).stdout, 30)
    free(site.run("doctor", code=None).stdout)
    assert "CLU-025" not in site.run("doctor", code=None).stdout
    site.run("member", "add", "etcd-2", host.address, "--yes")
    host.power_off()
    site.run("member", "remove", "etcd-2", "--yes", code=None)
    said = site.run("destroy", "--yes-i-mean", "prod").stdout
    host.start_booting()  # the boot does not end: etcd waits for the other members
    free(said)
