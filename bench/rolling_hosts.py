"""Measures a rolling restart, a change of an option, and an upgrade from 3.5.37 to 3.6.18 on three
test hosts, during 200 writes a second. The same is done by hand. Needs root on Linux, for the test
hosts.

    python -m bench.rolling_hosts [--rounds 3] [--only restart|option|upgrade]

By hand: `systemctl restart` over SSH on one host after the other, each time followed by etcdctl
until the member is healthy. The leader comes last, and is not moved before. For the upgrade, the
new binaries are first copied to all hosts, and then a link is changed on each.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench.harness import RELEASE, Report, command_line, in_turns, release, scratch, wait_for
from bench.writing import Noticed, on_hosts, report_rolling
from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import Site

OLD, NEW = "3.5.37", RELEASE


def etcd(version: str) -> Path:
    return release(version).directory


def restarted(site: Site) -> None:
    site.run("restart", "--yes")


def change_option(site: Site) -> None:
    text = site.file.read_text()
    here = "max-txn-ops: 256"
    site.write(
        text.replace(here, "max-txn-ops: 512")
        if here in text
        else text.replace("max-txn-ops: 512", here)
    )
    site.apply()


def upgraded(site: Site) -> None:
    site.run("upgrade", NEW, "--etcd-dir", str(etcd(NEW)), "--yes")


def by_hand(script: str) -> Callable[[Site], None]:
    def roll(site: Site) -> None:
        leader, *followers = site.lab.hosts
        for host in (*followers, leader):
            over_ssh(site, host, script)
            until_healthy(site, host)

    return roll


OPTION = (
    "sed -i '/MAX_TXN_OPS/d' /etc/etcd/etcd.env; echo ETCD_MAX_TXN_OPS=384 >>/etc/etcd/etcd.env; "
)
RESTART = "systemctl restart etcd"
LIBRARY = f"/usr/local/libexec/etcdpilot/etcd-{NEW}"


def upgraded_by_hand(site: Site) -> None:
    for host in site.lab.hosts:
        receive = f"mkdir -p {LIBRARY} && tar -x -C {LIBRARY}"
        ssh = " ".join(site.lab.ssh_argv(host, f"'{receive}'"))
        site.lab.controller(["sh", "-c", f"tar -c -C {etcd(NEW)} etcd etcdctl etcdutl | {ssh}"])
    switch = f"ln -sfn {LIBRARY}/etcd /usr/local/bin/etcd.new && mv -T /usr/local/bin/etcd.new /usr/local/bin/etcd; "
    by_hand(switch + RESTART)(site)


def over_ssh(site: Site, host: Host, script: str) -> None:
    site.lab.controller(site.lab.ssh_argv(host, script)[4:])


def lead_from_first_host(site: Site) -> None:
    """Give all rounds the same order of restarts. etcd 3.5 takes 7 s longer to stop while it serves
    a watch, so the order decides whether the one watcher delays one restart or all three."""
    status = json.loads(ask_endpoint(site, site.lab.hosts[0], "status", "-w", "json").stdout)
    site.ctl("move-leader", f"{status[0]['Status']['header']['member_id']:x}")


def until_healthy(site: Site, host: Host) -> None:
    wait_for(lambda: ask_endpoint(site, host, "health").returncode == 0, host.name)


def ask_endpoint(site: Site, host: Host, *words: str) -> subprocess.CompletedProcess[str]:
    keys = {"CACERT": "ca.crt", "CERT": "client.crt", "KEY": "client.key"}
    env = {f"ETCDCTL_{name}": str(site.state / file) for name, file in keys.items()} | {
        "ETCDCTL_API": "3"
    }
    command = [
        str(etcd(NEW) / "etcdctl"),
        "--endpoints",
        f"https://{host.address}:2379",
        "endpoint",
        *words,
    ]
    return site.lab.controller(command, check=False, env=env)


WAYS: dict[str, tuple[Callable[[Site], None], Callable[[Site], None]]] = {
    "restart": (restarted, by_hand(RESTART)),
    "option": (change_option, by_hand(OPTION + RESTART)),
    "upgrade": (upgraded, upgraded_by_hand),
}


def built(lab: Lab, folder: Path) -> Site:
    lab.clean(3)
    site = Site(lab, folder)
    site.init(etcd=OLD)
    site.write(
        re.sub(r"  options:\n(?=    )", "  options:\n    max-txn-ops: 512\n", site.file.read_text())
    )
    site.apply()
    lead_from_first_host(site)
    return site


def measure(lab: Lab, change: Callable[[Site], None]) -> Noticed:
    with scratch() as folder:
        return on_hosts(built(lab, folder), change)


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--only", choices=tuple(WAYS))
    options = parser.parse_args()
    report = Report()
    with Lab.up(3, purpose="rolling") as lab:
        for work in [options.only] if options.only else WAYS:
            ours, script = (partial(measure, lab, change) for change in WAYS[work])
            runs = in_turns(options.rounds, {"ours": ours, "script": script})
            report_rolling(report, work, runs["ours"], runs["script"])
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
