"""A cluster from the README's two commands outlives the machine that built it by five years."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509

from etcdpilot.model.etcd.releases import NEWEST
from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import Site
from lab.support.etcd_versions import all_versions
from lab.support.extent import only_long
from tests.hosts.story import Reader
from tests.support.etcd_archive import Release

FIVE_YEARS = timedelta(days=5 * 365 + 2)
ORDERS = {f"/app/orders/{number}": f"order {number}" for number in range(3)}


@pytest.mark.timeout(900)
def test_deleted_keys_come_back_although_the_controller_is_gone(
    three_hosts: Lab, tmp_path: Path
) -> None:
    colleague = five_years_later(three_hosts, tmp_path)
    bring_deleted_keys_back(colleague)


@only_long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("has_auth", [False, True], ids=["plain", "auth"])
def test_a_colleague_adopts_and_restores_it(
    three_hosts: Lab, tmp_path: Path, has_auth: bool
) -> None:
    colleague = five_years_later(three_hosts, tmp_path, has_auth=has_auth)
    bring_deleted_keys_back(colleague)
    rebuild_after_the_loss_of_all_data(colleague, has_auth=has_auth)
    restore_a_later_snapshot(colleague)


def five_years_later(lab: Lab, folder: Path, *, has_auth: bool = False) -> Reader:
    """Build the cluster, and return somebody who has only the SSH key of its builder.

    Only the controller's clock can be set back. It dates all certificates.
    """
    if shutil.which("faketime") is None:
        pytest.skip("needs faketime: run `make lab`")
    recommended_line = "{}.{}.".format(*NEWEST[0].line)
    etcd = next(each for each in all_versions() if each.version.startswith(recommended_line))
    laptop, addresses = folder / "laptop", {}
    for place, host in enumerate(lab.hosts):
        addresses[f"10.0.1.{10 + place}"] = host.address
    shutil.copytree(lab.home / ".ssh", laptop / ".ssh", ignore=shutil.ignore_patterns("config"))
    archive = Release(laptop / "downloads", etcd).archive
    variables = {**at_home(laptop), **clock_set_back(), "ETCDPILOT_ARCHIVE": str(archive)}
    builder = Reader(Site(lab, laptop / "prod"), addresses, variables, Path("/nowhere"))
    builder.follow("../README", "etcdpilot init")
    if has_auth:
        builder.site.set_sections(builder.guide("secure/users").example("name: orders"))
    builder.follow("../README", "etcdpilot apply")

    served = x509.load_pem_x509_certificate(lab.hosts[0].read("/etc/etcd/tls/server.crt").encode())
    assert datetime.now(UTC) - served.not_valid_before_utc > FIVE_YEARS
    for key, value in ORDERS.items():
        etcdctl(lab.hosts[0], "put", key, value)
    midnight(lab)

    desk = folder / "desk"
    (desk / ".ssh").mkdir(parents=True, mode=0o700)
    shutil.move(laptop / ".ssh/id_ed25519", desk / ".ssh")
    shutil.rmtree(laptop)
    return Reader(Site(lab, desk / "new"), addresses, at_home(desk), Path("/nowhere"))


def bring_deleted_keys_back(colleague: Reader) -> None:
    lab = colleague.site.lab
    assert all(keys_of(host) == ORDERS for host in lab.hosts)
    diagnosis = colleague.follow(
        "recover/restore", "etcdpilot doctor --host", "--accept-new-host-keys"
    )
    assert "yes: the members' snapshot etcd-" in diagnosis
    etcdctl(lab.hosts[1], "del", "/app/", "--prefix")
    revision = json.loads(etcdctl(lab.hosts[1], "get", "/", "-w", "json"))["header"]["revision"]
    etcdctl(lab.hosts[1], "compact", str(revision))
    listing = colleague.follow("recover/restore", "etcdpilot backup list --host")
    assert all(f"etcd-{number}-" in listing for number in range(3)) and "matches" in listing
    colleague.follow("recover/restore", "etcdpilot kv undo /app --backup latest")
    assert all(keys_of(host) == ORDERS for host in lab.hosts)


def rebuild_after_the_loss_of_all_data(colleague: Reader, *, has_auth: bool) -> None:
    hosts = colleague.site.lab.hosts
    for host in hosts:
        host.output_of("systemctl stop etcd && rm -r /var/lib/etcd/member")
    advice = colleague.follow("recover/restore", "etcdpilot repair --host", code=1)
    assert "the snapshot etcd-" in " ".join(advice.split())
    assert colleague.guide("recover/restore").command("etcdpilot adopt 10.0.1.10") in advice
    colleague.follow("recover/restore", "etcdpilot adopt 10.0.1.10")
    if has_auth:
        colleague.follow("recover/restore", "etcdpilot state take-over --this-copy")
    colleague.follow("recover/restore", "etcdpilot repair")
    assert all(keys_of(host) == ORDERS for host in hosts)


def restore_a_later_snapshot(colleague: Reader) -> None:
    """The timers go on under the new cluster file."""
    lab = colleague.site.lab
    colleague.follow("../README", "etcdpilot apply")
    etcdctl(lab.hosts[0], "put", "/app/orders/3", "order 3")
    midnight(lab)
    etcdctl(lab.hosts[0], "del", "/app/", "--prefix")
    colleague.follow("recover/restore", "etcdpilot restore latest")
    for host in lab.hosts:
        assert keys_of(host) == ORDERS | {"/app/orders/3": "order 3"}
        assert host.show("etcd-backup.timer", "ActiveState") == "active"


def at_home(home: Path) -> dict[str, str]:
    folders = {"XDG_CACHE_HOME": ".cache", "XDG_STATE_HOME": ".local/state", "HOME": ""}
    return {name: str(home / folder) for name, folder in folders.items()}


def clock_set_back() -> dict[str, str]:
    """Return the variables with which faketime sets the clock of a program back."""
    asking = ["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"]
    library = subprocess.run(asking, capture_output=True, text=True, check=True).stdout.strip()
    return {
        "LD_PRELOAD": library,
        "FAKETIME": f"-{FIVE_YEARS.days}d",
        "FAKETIME_DONT_FAKE_MONOTONIC": "0",  # or `time.sleep` fails with EINVAL
    }


def midnight(lab: Lab) -> None:
    """Start what the timers start. A snapshot is named by its second."""
    for host in lab.hosts:
        assert host.show("etcd-backup.timer", "ActiveState") == "active"
        host.output_of("sleep 1; systemctl start etcd-backup.service")


def etcdctl(host: Host, *words: str) -> str:
    """Use etcd's own client on a host, with the certificate of root if there is one."""
    pair = "snapshots" if (host.root / "etc/etcd/tls/snapshots.crt").exists() else "server"
    login = f"--cacert client-ca.crt --cert {pair}.crt --key {pair}.key"
    command = f"etcdctl --endpoints https://{host.address}:2379 {login} --command-timeout 30s"
    return host.output_of(f"cd /etc/etcd/tls && {command} {shlex.join(words)}")


def keys_of(host: Host) -> dict[str, str]:
    lines = etcdctl(host, "get", "/app/", "--prefix").splitlines()
    return dict(zip(lines[::2], lines[1::2], strict=True))
