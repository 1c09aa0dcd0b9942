"""Puts cases on test hosts, one after the other, without booting them again."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from pathlib import PurePath

from lab.generators.broken.cases import Case
from lab.generators.broken.client import Client, Health, has_cluster_version
from lab.generators.broken.host_mistakes import OLD_DATA
from lab.generators.broken.installation import (
    DISK,
    LOG,
    PKI,
    SUPERVISORD,
    UNIT,
    VENDOR_UNIT,
    Design,
    Member,
    files_of,
)
from lab.generators.broken.table import LATER
from lab.hosts import Host, Lab, LabError
from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.host_packages import install_packages
from lab.hosts.installations.container_images import load_images
from lab.hosts.perimeter import behind_nat, only_ssh
from lab.support.programs import run

PATIENCE = 9  # seconds for members that run and do not serve: several election timeouts
SOUND_PATIENCE = 60

INSTALL = f"""
grep -q ^etcd: /etc/passwd || useradd --system --user-group --home-dir /var/lib/etcd etcd
install -d -o etcd -g etcd -m 700 /var/lib/etcd {{data}}
chmod 755 {{release}}/etcd
if [ -d {PKI} ]; then chown etcd:etcd {PKI}/*; chmod 600 {PKI}/*.key; fi
"""
# The link is relative, so that the judges can follow it from outside the host.
PREPARE_DIRECTORY = {
    "link": f"mkdir -p -m 700 {DISK}/lost+found; mount --bind {DISK} {DISK}; "
    f"echo {DISK} {DISK} none bind >>/etc/fstab; "
    f"rm -rf /var/lib/etcd; ln -s ../..{DISK} /var/lib/etcd",
    "home": "cp -rT /etc/skel /var/lib/etcd",
}
# Docker keeps its images, and supervisord stays installed: see the kinds of hosts in `jobs.py`.
UNINSTALL = {
    "package": "dpkg --force-unsafe-io --purge etcd-server etcd-client",
    "docker-wrapper": "docker rm --force --volumes etcd",
    "supervisord": "systemctl stop supervisor; rm -f /etc/supervisor/conf.d/* /var/log/supervisor/*",
}
REMOVE = f"""
systemctl stop etcd shop; systemctl reset-failed
sed -i '\\,^{DISK} ,d' /etc/fstab
while umount -l /var/lib/etcd || umount -l {DISK}; do :; done
{{uninstall}}
rm -rf /mnt/etcd* /*.etcd {PurePath(LOG).parent}
rm -rf /etc/etcd /etc/default/etcd {UNIT}* {VENDOR_UNIT} /etc/systemd/system/*.wants/etcd.service
rm -rf /var/lib/etcd* /usr/bin/etcd* /usr/local/bin/etcd* /opt/shop /opt/etcd {OLD_DATA}
journalctl --rotate; rm -f /var/log/journal/*/*@* /run/log/journal/*/*@*
"""


def build(lab: Lab, case: Case, client: Client, patience: float = PATIENCE) -> Health:
    """Install a case, and wait until etcd and systemd have shown whether it works."""
    affected = [each for each in case.members if each.name in case.affected]
    others = [each for each in case.members if each.name not in case.affected]
    on_each(lab, case.members, prepare)
    if case.moment == LATER:
        run_earlier_cluster(lab, case, client)
        for member in affected:
            lab.host(member.host).run(case.design.form.manager.stop, timeout=120)
        lab.remove_additional_addresses()
    else:
        install(lab, others)
    if len(others) > len(affected):
        wait_for(lambda: len(client.health(others).serving) == len(others))
        client.write(others[0], 5)
    install(lab, affected)
    return settled_health(lab, case, client, patience if affected else SOUND_PATIENCE)


def on_each(lab: Lab, members: list[Member], work: Callable[[Host, Member], None]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(work, (lab.host(each.host) for each in members), members))


def prepare(host: Host, member: Member) -> None:
    """Give a host what its layout needs besides the files of the member."""
    design = member.design
    if not all((host.root / f"var/lib/dpkg/info/{x}.list").exists() for x in design.form.packages):
        install_packages(host, *design.form.packages)
    if design.form.manager is SUPERVISORD:
        host.run("systemctl start supervisor")
        wait_for(lambda: host.run("supervisorctl pid", check=False).returncode == 0)
    if design.in_docker:
        loaded = host.output_of("docker images --format '{{.Tag}}'").split()
        if missing := {design.release, member.release}.difference(loaded):
            load_images(host, sorted(missing))
    if design.directory in PREPARE_DIRECTORY:
        host.run(PREPARE_DIRECTORY[design.directory])


def can_be_cleared(case: Case) -> bool:
    """Tell whether `clear` leaves nothing of it. Docker remembers kills for lack of memory."""
    return all(each.row.name != "limit/container" for each in case.mistakes)


def route(lab: Lab, design: Design) -> AbstractContextManager[object]:
    return {"direct": nullcontext, "nat": behind_nat, "only-ssh": only_ssh}[design.route](lab)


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
    on_each(lab, members, put_files)
    for member in members:
        for port in member.blocked_ports:
            rule = f"type filter hook input priority 0; iifname eth0 tcp dport {port} drop;"
            packet_filter(lab, member, f"table inet site {{\nchain input {{ {rule} }}\n}}")
    for member in members:
        if member.is_started:
            lab.host(member.host).run(member.design.form.manager.start, check=False)


def put_files(host: Host, member: Member) -> None:
    root, design = host.root, member.design
    for release in {design.release, member.release}:
        if not (root / "var/cache/lab" / release).exists():
            shutil.copytree(etcd_folder() / release, root / "var/cache/lab" / release)
    for path, text in files_of(member).items():
        target = root / path.removeprefix("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)
        if text.startswith("#!"):
            target.chmod(0o755)
    release = f"/var/cache/lab/{member.release}"
    scripts = [INSTALL.format(data=design.data_dir, release=release)]
    if not design.in_docker:
        scripts.append(f"ln -f {release}/* {PurePath(design.binary).parent}")
    if design.form.unit:
        scripts.append(f"ln -sf {design.form.unit} /etc/systemd/system/multi-user.target.wants/")
    else:
        scripts.append(f"install -d -o etcd -g etcd /opt/etcd {PurePath(LOG).parent}")
    if design.form.manager is SUPERVISORD and not member.is_started:
        scripts.append("supervisorctl update")
    host.run("\n".join([*scripts, *member.scripts, "systemctl daemon-reload"]), timeout=120)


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
        if health == previous and all(has_ended(each, case.design) for each in silent):
            return health
        previous = health
        time.sleep(0.7)


def has_ended(host: Host, design: Design) -> bool:
    if host.runs("etcd"):
        return False
    return host.run(design.form.manager.is_idle, check=False).returncode == 0


def uninstall(host: Host, member: Member) -> None:
    host.kill("etcd")
    script = REMOVE.format(uninstall=UNINSTALL.get(member.design.layout, ""))
    host.run("systemctl kill -s KILL etcd" + script, check=False)


def clear(lab: Lab, case: Case) -> None:
    """Remove what `build` has made, also from the journals."""
    lab.remove_additional_addresses()
    on_each(lab, case.members, uninstall)
    for member in case.members:
        if member.blocked_ports:
            packet_filter(lab, member, "table inet site {}\ndelete table inet site")
