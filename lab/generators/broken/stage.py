"""Puts cases on test hosts, one after the other, without booting them again."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable
from pathlib import PurePath

from lab.generators.broken.cases import Case
from lab.generators.broken.client import Client, Health, has_cluster_version
from lab.generators.broken.host_mistakes import OLD_DATA
from lab.generators.broken.installation import PKI, UNIT, VENDOR_UNIT, Member, files_of
from lab.generators.broken.table import LATER
from lab.hosts import Host, Lab, LabError
from lab.hosts.etcd_binaries import etcd_folder
from lab.support.programs import run

PATIENCE = 9  # seconds for members that run and do not serve: several election timeouts
SOUND_PATIENCE = 60

INSTALL = f"""
grep -q ^etcd: /etc/passwd || useradd --system --user-group --home-dir /var/lib/etcd etcd
install -d -o etcd -g etcd -m 700 /var/lib/etcd {{data}}
chmod 755 {{release}}/etcd; ln -f {{release}}/* {{bin}}
if [ -d {PKI} ]; then chown etcd:etcd {PKI}/*; chmod 600 {PKI}/*.key; fi
ln -sf {{unit}} /etc/systemd/system/multi-user.target.wants/
"""
REMOVE = f"""
systemctl stop etcd shop; systemctl reset-failed
while umount -l /var/lib/etcd; do :; done
rm -rf /etc/etcd /etc/default/etcd {UNIT}* {VENDOR_UNIT} /etc/systemd/system/*.wants/etcd.service
rm -rf /var/lib/etcd* /usr/bin/etcd* /usr/local/bin/etcd* /opt/shop {OLD_DATA}
journalctl --rotate; rm -f /var/log/journal/*/*@* /run/log/journal/*/*@*
"""


def build(lab: Lab, case: Case, client: Client) -> Health:
    """Install a case, and wait until etcd and systemd have shown whether it works."""
    affected = [each for each in case.members if each.name in case.affected]
    others = [each for each in case.members if each.name not in case.affected]
    if case.moment == LATER:
        run_earlier_cluster(lab, case, client)
        for member in affected:
            lab.host(member.host).run("systemctl stop etcd", timeout=120)
        lab.remove_additional_addresses()
    else:
        install(lab, others)
    if len(others) > len(affected):
        wait_for(lambda: len(client.health(others).serving) == len(others))
        client.write(others[0], 5)
    install(lab, affected)
    return settled_health(lab, case, client, PATIENCE if affected else SOUND_PATIENCE)


def run_earlier_cluster(lab: Lab, case: Case, client: Client) -> None:
    for member in case.earlier:
        if member.address != lab.host(member.host).address:
            lab.add_second_address(lab.host(member.host), member.address)
    install(lab, case.earlier)
    wait_for(lambda: not client.health(case.earlier).problem)
    wait_for(lambda: has_cluster_version(case.earlier[0], lab.folder))
    for member in case.members:
        if any(OLD_DATA in each for each in member.scripts):
            lab.host(member.host).run(f"cp -a {case.design.data_dir}/member {OLD_DATA}")
    client.write(case.earlier[0], 10)
    if not client.acknowledged:
        raise LabError("the sound cluster took no write")


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + SOUND_PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise LabError(f"members without a mistake did not work within {SOUND_PATIENCE} s")
        time.sleep(0.4)


def install(lab: Lab, members: list[Member]) -> None:
    for member in members:
        put_files(lab.host(member.host), member)
        for port in member.blocked_ports:
            rule = f"type filter hook input priority 0; iifname eth0 tcp dport {port} drop;"
            packet_filter(lab, member, f"table inet site {{\nchain input {{ {rule} }}\n}}")
    for member in members:
        if member.is_started:
            lab.host(member.host).run("systemctl start --no-block etcd", check=False)


def put_files(host: Host, member: Member) -> None:
    root, design = host.root, member.design
    for release in {design.release, member.release}:
        if not (root / "var/cache/lab" / release).exists():
            shutil.copytree(etcd_folder() / release, root / "var/cache/lab" / release)
    for path, text in files_of(member).items():
        target = root / path.removeprefix("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)
    script = INSTALL.format(
        data=design.data_dir,
        release=f"/var/cache/lab/{member.release}",
        bin=PurePath(design.binary).parent,
        unit=VENDOR_UNIT if design.layout == "package" else UNIT,
    )
    host.run("\n".join([script, *member.scripts, "systemctl daemon-reload"]), timeout=120)


def packet_filter(lab: Lab, member: Member, rules: str) -> None:
    with lab.inside_host(member.host):
        run(["nft", "-f", "-"], stdin=rules + "\n")


def settled_health(lab: Lab, case: Case, client: Client, patience: float) -> Health:
    """Wait until the installation works, or until waiting cannot change that it does not."""
    deadline = time.monotonic() + patience
    previous = None
    while True:
        is_last = time.monotonic() > deadline
        health = client.health(case.sound)
        if not health.problem or is_last:
            return health
        silent = [lab.host(each.host) for each in case.sound if each.name not in health.serving]
        if health == previous and all(map(has_ended, silent)):
            return health
        previous = health
        time.sleep(0.7)


def has_ended(host: Host) -> bool:
    if host.runs("etcd"):
        return False
    return host.show("etcd", "SubState") in ("failed", "dead", "auto-restart")


def clear(lab: Lab, case: Case) -> None:
    """Remove what `build` has made, also from the journals."""
    lab.remove_additional_addresses()
    for member in case.members:
        lab.host(member.host).run("systemctl kill -s KILL etcd" + REMOVE, check=False)
        if member.blocked_ports:
            packet_filter(lab, member, "table inet site {}\ndelete table inet site")
