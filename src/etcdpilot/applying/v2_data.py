"""Looks for data of the v2 API, with which etcd 3.6 does not start, and says how to remove it."""

from __future__ import annotations

from etcdpilot.drivers.choosing import driver_of
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.knowledge import Absent, Unknown
from etcdpilot.model.spec.cluster import ClusterSpec, Directory
from etcdpilot.observing.clock import Clock

READS = 5  # of a log that is being written


async def require_no_v2_data(
    name: str, wanted: ClusterSpec, hosts: ClusterHosts, clock: Clock, first: Advice = ""
) -> None:
    """`first`: what to do before options can be changed."""
    for _ in range(READS):
        found = await driver_of(wanted, name, hosts).v2_data()
        if not isinstance(found, Unknown):
            break
        await clock.sleep(0.2)
    if isinstance(found, Absent):
        return
    if isinstance(found, Unknown):
        raise ClusterFailed(
            f"Could not check whether {name} has data of the v2 API. etcd 3.6 would not start with it.",
            why=found.why,
            remedy="Install all programs of the release that runs there (etcd, etcdctl, etcdutl), then run this again.",
        )
    directory = wanted.source.path if isinstance(wanted.source, Directory) else None
    raise ClusterFailed(
        f"{name} still has data of the v2 API. etcd 3.6 would not start with it.",
        why=f"etcdutl: {found.value}.",
        remedy=Remedy(
            first,
            "Set `enable-v2: true` under etcd.options in the cluster file. Then list the v2 keys, and delete each. "
            "No backup contains them:",
            Command("apply"),
            Command.shell("export {}", "ETCDCTL_API=2"),
            Command("ctl -- ls"),
            Command("ctl -- rm --recursive KEY"),
            Command.shell("unset {}", "ETCDCTL_API"),
            "Replace this option by `snapshot-count: 1`, so that the members forget their old WAL at the next write:",
            Command("apply"),
            Command("health"),
            "Remove `snapshot-count` again, and upgrade:",
            Command("upgrade {}", wanted.version).option("--etcd-dir", directory),
        ),
    )
