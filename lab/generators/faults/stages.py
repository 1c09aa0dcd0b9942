"""Clusters of three members that are created once for each version of etcd, and saved. Every run
starts with an unchanged copy."""

from __future__ import annotations

import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.laboratory import Lab
from lab.hosts.site import Site
from lab.support.programs import LabError
from lab.support.waits import until

BOOT = 120.0  # seconds that hosts, and then members, may take to start on a busy machine
# Everything that etcdpilot and etcd may write on a host.
PLACES = (
    "etc/etcd",
    "var/lib/etcd*",
    "srv/etcd*",
    "opt/etcd",
    "usr/local/bin/etcd*",
    "etc/systemd/system/etcd.service*",
    # The target of this link only exists in the host. From outside, only a pattern finds the link.
    "etc/systemd/system/multi-user.target.wants/etcd*",
)
KEPT = ("kept", "from the beginning")
MEMBERS = 3


@dataclass(frozen=True, slots=True)
class SavedCluster:
    """A saved cluster. `folder` has the disks of the hosts and the directory of the controller.
    `cluster_id` is the cluster ID that `status` prints."""

    version: str
    folder: Path
    cluster_id: str


class SavedClusters:
    """The saved clusters of one lab. The lab has as many hosts as the largest operation needs."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.site_folder = lab.folder / "site"
        self._made: dict[str, SavedCluster] = {}
        self._stands: dict[str, str] = {}  # the version of the saved cluster on each host

    def site(self) -> Site:
        return Site(self.lab, self.site_folder)

    def stage(self, version: str) -> SavedCluster:
        if version not in self._made:
            self._made[version] = self._build(version)
        return self._made[version]

    def begin(
        self, stage: SavedCluster, hosts: int, small: tuple[int, str, int] | None = None
    ) -> Site:
        """Restore the saved state on the first `hosts` hosts. The others run no etcd. Returns when
        all members answer.

        `small` gives one host an empty disk of its own: the number of the host, the path, and the
        size in MB.
        """
        self.lab.heal()
        self.lab.remove_additional_addresses()
        shutil.rmtree(self.site_folder, ignore_errors=True)
        shutil.copytree(stage.folder / "site", self.site_folder)
        with ThreadPoolExecutor(len(self.lab.all_hosts)) as pool:
            list(
                pool.map(
                    lambda number: self._place(stage, number, hosts, small),
                    range(len(self.lab.all_hosts)),
                )
            )
        site = self.site()
        until(self._all_ready, BOOT)
        return site

    def begin_empty(self) -> Site:
        """Boot all hosts without etcd, for a cluster that is not saved."""
        self.lab.remove_additional_addresses()
        self.lab.clean(len(self.lab.all_hosts))
        self._stands = dict.fromkeys((host.name for host in self.lab.all_hosts), "")
        shutil.rmtree(self.site_folder, ignore_errors=True)
        return self.site()

    def _all_ready(self) -> bool:
        """Whether the units of all members are active. A unit becomes active when its etcd has
        found a quorum."""
        time.sleep(0.05)
        return all(
            host.output_of("systemctl is-active etcd; true") == "active"
            for host in self.lab.all_hosts[:MEMBERS]
        )

    def _place(
        self, stage: SavedCluster, number: int, hosts: int, small: tuple[int, str, int] | None
    ) -> None:
        host = self.lab.all_hosts[number]
        disk = small[1:] if small and small[0] == number else None
        frozen = stage.folder / host.name
        if (
            host.on
            and self._stands.get(host.name) == stage.version
            and disk is None
            and not host.has_disks
        ):
            host.run("rm -rf /run/etcdpilot")
            host.restore(frozen, PLACES, "etcd")
        elif number >= hosts:
            host.delete_files()
        else:
            host.load_files(frozen, small=disk)
            try:
                host.power_on(BOOT)
            except LabError:  # on a very busy machine, the first boot may take too long
                host.power_cut()
                host.power_on(BOOT)
            self._stands[host.name] = stage.version

    def _build(self, version: str) -> SavedCluster:
        folder = self.lab.folder / "stages" / version
        if self._stands or self._made:
            self.lab.clean(len(self.lab.all_hosts))  # a new lab is already clean
        shutil.rmtree(self.site_folder, ignore_errors=True)
        site = self.site()
        site.init_with(
            etcd_folder() / version, *(host.address for host in self.lab.all_hosts[:MEMBERS])
        )
        site.apply()
        site.ctl("put", *KEPT)
        found = site.json_output("status")["cluster"]["id"]
        for host in self.lab.all_hosts:
            host.power_off()
            host.freeze(folder / host.name)
        shutil.copytree(self.site_folder, folder / "site")
        return SavedCluster(version, folder, found)
