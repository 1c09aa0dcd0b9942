"""Looks after the clients of a cluster that is rebuilt in place, before the stop and afterwards."""

import asyncio
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress

from etcdpilot.backups.v2_backups import export_v2
from etcdpilot.diagnosing.members.option_risks import EMPTY_RESTART, founding_again
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.hosts.data_directory.member_data import new_stamp
from etcdpilot.model.advice import REPAIR_ON_HOSTS, THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.rebuild_record import WrittenCluster
from etcdpilot.model.units import plural
from etcdpilot.observing.members.member_status import ask
from etcdpilot.state.directory import LockedState
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.external import open_endpoints
from etcdpilot.workflows.repair.rebuild.preparation import Choice
from etcdpilot.workflows.repair.rebuild.site import RebuildSite
from etcdpilot.workflows.repair.repair_interface import RepairRun

START_SECONDS = 300
LOOK_SECONDS = 0.25


async def export_v2_keys(
    site: RebuildSite, choice: Choice, run: RepairRun, state: LockedState
) -> None:
    """Export the v2 keys to a file while a member still serves, and say how to import them.

    Do nothing if there are none, no member answers, or the export fails: the user has accepted
    their loss.
    """
    answering = {copy.name for copy in site.answering}
    if not (site.config and answering and choice.survivors.has_v2_keys):
        return
    best = next(name for name in choice.new.peer_urls if name in answering)
    with suppress(ClusterFailed):
        async with Cluster.at(site.config).open() as context:
            export = await export_v2(context.connection, context.wanted, context.hosts, best)
        if export.copy and export.copy.keys:
            file = state.root / f"v2-keys-{new_stamp()}.jsonl"
            write_private(file, export.content)
            what = f"To write back the {plural(export.copy.keys, 'v2 key')} after the rebuild:"
            advice = Remedy(what, Command("kv import {} --api v2", str(file)))
            run.user.tell(advice)  # a run that continues this one does not know the file
            run.report.afterwards.append(advice)


async def wait_for_new_cluster(site: RebuildSite, written: Mapping[str, WrittenCluster]) -> None:
    """Wait until most members have a leader, and check that they show the rebuilt data.

    Raise ClusterFailed after `START_SECONDS`.
    """
    assert site.config is not None
    cluster, deadline = next(iter(written.values())), time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        async with open_endpoints(site.config) as connection:
            statuses = (await ask(connection)).answers
        for name, status in statuses.items():
            cluster.require_shown(name, status)
        if 2 * sum(bool(status.leader) for status in statuses.values()) > len(written):
            return
        await asyncio.sleep(LOOK_SECONDS)
    raise ClusterFailed(
        "The control plane was not started, because the rebuilt etcd has no quorum.",
        remedy=Remedy("Find the cause:", Command("doctor"), THEN_AGAIN),
    )


def advice_afterwards(site: RebuildSite, choice: Choice | None, run: RepairRun) -> Iterator[Remedy]:
    """Yield what the user must do about kubelets, clients, left-out members and later starts.

    There is no `choice` if this run has only finished a rebuild. Then --lost names those members.
    """
    if site.control_planes.names:
        yield Remedy(
            "Restart the kubelets of the workers, and API servers on nodes without a member."
        )
    if choice and choice.clients.after_restore:
        yield Remedy(*choice.clients.after_restore)
    elif choice and run.verb != "repair" and not (choice.new.kept or site.control_planes.names):
        jump = f"The revision jumped to {choice.new.revision}."
        yield Remedy(f"Restart clients whose watches go silent. {jump}")
    if site.evidence is None or site.rules.stops_together:  # then no old member starts alone
        return
    manager = site.evidence.manager
    left_out = (choice.left_out if choice else ()) or tuple(run.lost)
    if left_out and manager.owns_members:
        yield manager.rejoining(left_out)
    if left_out:
        yield Remedy(
            f"The old etcd of {listed(left_out)} starts again if its host comes back, and a quorum of the "
            "old members accepts writes. Then run this at once, with the old and the present hosts:",
            REPAIR_ON_HOSTS,
        )
    if founding_again(tuple(site.installed.values())):
        yield Remedy(EMPTY_RESTART)
