"""A probe that fails although the host and its member are as they were."""

from dataclasses import dataclass

from etcdpilot.drivers.log_readers import READ_JOURNAL, RECENT_JOURNAL
from etcdpilot.hosts.data_directory import copy_scripts, disk_usage, kept_folders
from etcdpilot.hosts.data_directory.data_start import DATA_START
from etcdpilot.hosts.scripts.failed_start_scripts import EXAMINE, GLANCE, READ_BLOCKS, READ_LOG
from etcdpilot.observing.probes.from_hosts import KNOCK

# What fails with each: scripts and methods of a host, or calls of etcd's API.
PROBES = {
    "the look at the host": ("look",),
    "reading its log": (GLANCE, READ_LOG, READ_JOURNAL, RECENT_JOURNAL),
    "examining its files": (EXAMINE,),
    "reading its data": (
        "listing its data",
        copy_scripts.LIST,
        READ_BLOCKS,
        DATA_START,
        kept_folders.SEARCH_KEPT,
    ),
    "measuring its disk": (disk_usage.MEASURE,),
    "fetching a file": ("fetch",),
    "probing its peers": (KNOCK,),
    "its status": ("Maintenance/Status",),
    "its hash": ("Maintenance/HashKV",),
    "reading its keys": ("KV/Range",),
}


@dataclass
class FailedProbe:
    """Fails at one machine, or at all without an `address`, for so many `times`."""

    name: str
    address: str
    times: float

    def strikes(self, address, probe):
        if probe not in PROBES[self.name] or self.address not in ("", address) or not self.times:
            return False
        self.times -= 1
        return True
