"""A directory with a cluster file for the test hosts. `fingerprint` shows whether a second `apply`
changed something on a host."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Self

from etcdpilot.hosts.setup.install_etcd import manifest, programs
from lab.hosts.host import Host
from lab.hosts.machine import LIBRARY
from lab.hosts.site import Site as LabSite
from lab.support.etcd_versions import Etcd, all_versions, every_line
from lab.support.forking import ETCDPILOT

__all__ = ["ETCD", "ETCDPILOT", "Site", "fingerprint", "pid"]
ETCD = next(
    (each for each in all_versions() if each.version == "3.5.30"),
    every_line()[-1] if every_line() else None,
)


class Site(LabSite):
    def init(
        self,
        *hosts: str,
        options: tuple[str, ...] = (),
        etcd: str | None = None,
        bare: bool = False,
    ) -> Self:
        """Write a cluster file for these hosts and this release of etcd. Without `hosts`, it has
        the addresses of all test hosts.

        The programs of etcd are copied to the hosts in advance, because this takes the longest time
        of a first apply. With `bare`, they are not copied.
        """
        chosen = next(each for each in all_versions() if each.version == etcd) if etcd else ETCD
        assert chosen is not None
        self.init_with(chosen.directory, *hosts, options=options)
        if not bare:
            bring_programs(self.lab.hosts, chosen)
        return self


def bring_programs(hosts: Sequence[Host], etcd: Etcd) -> None:
    """Copy the programs to the folder where etcdpilot installs this release, but do not link to
    them."""
    folder, directory = f"{LIBRARY}/etcd-{etcd.version}", str(etcd.directory)
    for host in hosts:
        if host.on and not (host.root / folder).exists():
            for program in programs(directory):
                host.put(program, f"{folder}/{program.name}", 0o755)
            host.write_offline(f"{folder}/SHA256SUMS", f"{manifest(directory)}\n")


def pid(host: Host, unit: str = "etcd") -> str:
    return host.show(unit, "MainPID")


def fingerprint(host: Host) -> str:
    """What a second apply must not change: the times of files, the process, and how often it was
    started."""
    files = host.output_of(
        "stat -c '%n %Y %Z %i' /etc/etcd /etc/etcd/* /etc/etcd/tls/* /etc/systemd/system/etcd.service "
        "/usr/local/bin/etcd* /usr/local/libexec/etcdpilot/* /usr/local/libexec/etcdpilot/*/*"
    )
    return f"{files}\n{pid(host)} {host.show('etcd', 'NRestarts')} {host.show('etcd', 'ExecMainStartTimestampMonotonic')}"
