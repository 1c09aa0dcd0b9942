"""Repairs the members of somebody else's StatefulSet on their volumes.

With a quorum, a member joins anew as a learner. It gets an empty WAL with its new identity, so etcd
ignores `initial-cluster-state`, and the chart's script sees an ordinary restart.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TypeVar

from etcdpilot.diagnosing.pod_faults import PodAdviser
from etcdpilot.drivers.chart_pods import ChartPods, ready_names, running_names
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import NotFound, NotYet, Unavailable, UnknownOutcome
from etcdpilot.hosts.member_data import MemberData, new_stamp
from etcdpilot.kube.objects import part
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.salvage.new_member import empty_wal
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.answers import MemberAdded, MemberEntry
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.spec.pod_manager import helm_values
from etcdpilot.observing.keys.separate_histories import has_writes
from etcdpilot.observing.pods.pod_volumes import helper_spec, mount_point
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.workflows.change.failed_starts import question_about
from etcdpilot.workflows.context.over_pods import FoundPods
from etcdpilot.workflows.repair.rebuild import Rebuild

T = TypeVar("T")
ATTEMPTS = 300  # one each second


class ChartRepair:
    def __init__(self, found: FoundPods, tools_image: str) -> None:
        assert found.group.stateful_set is not None
        self.found = found
        self.chart = ChartPods(found.api, found.kubectl, found.group.stateful_set, len(found.pods))
        self.members: dict[str, MemberData] = {}
        for pod, member in zip(found.pods, found.config.installed, strict=True):
            run = partial(self.chart.run_script, pod.name, helper_spec(pod, tools_image))
            security = part(pod.pod, "spec", "securityContext")
            security = security | part(pod.container, "securityContext")
            place = replace(question_about(member), user=str(security.get("runAsUser", "")))
            volume = mount_point(pod) if pod.is_bitnami else ""
            self.members[member.name] = MemberData(run, place, volume)
        self.rebuild = Rebuild(self.members, self.chart, trusts_options=True)

    async def unusable_data(self, suspects: list[PodAdviser]) -> dict[str, DataReport]:
        """Read their volumes, and describe the data with which a member cannot start."""
        unusable = {}
        await asyncio.gather(*(self.members[each.pod.member].look() for each in suspects))
        for suspect in suspects:
            member = self.members[suspect.pod.member]
            seen = (await examine(member.run_script, member.place)).data
            data = seen.value if isinstance(seen, Known) else DataReport(unchecked=seen.why)
            if suspect.blames_data or data.damage or is_empty(data):
                unusable[suspect.pod.member] = data
        return unusable

    def require_safe_stop(self) -> None:
        """Refuse if the chart would discard data, or not come back, after all pods have stopped."""
        spec, pod = self.chart.stateful_set["spec"], self.found.pods[0]
        has_peers, values = len(self.members) > 1, []
        if part(spec, "persistentVolumeClaimRetentionPolicy").get("whenScaled") == "Delete":
            values.append("persistentVolumeClaimRetentionPolicy.whenScaled=Retain")
        restores = pod.variables.get("ETCD_DISASTER_RECOVERY", "").lower()
        if has_peers and restores in ("yes", "true", "1"):
            values.append("disasterRecovery.enabled=false")
        is_ordered = has_peers and spec["podManagementPolicy"] == "OrderedReady"
        if is_ordered and pod.container.get("readinessProbe"):
            values.append("readinessProbe.enabled=false")
        if values:
            raise Refused(
                "All pods must stop for this repair. They would then lose their data, or not start.",
                remedy=Remedy(helm_values(*values), "Then run this command again."),
                code="POD-011",
            )

    async def entry_of(self, client: CoreClient, name: str) -> MemberEntry | None:
        urls = self.members[name].place.peer_urls
        return next((x for x in (await client.cluster.list()).members if x.is_at(urls)), None)

    async def remove(self, client: CoreClient, name: str) -> None:
        if entry := await self.entry_of(client, name):
            await client.cluster.remove(entry.id)

    async def rejoin(self, client: CoreClient, name: str) -> str:
        """Return where the old data is. The chart's script may add the member at any time."""
        member = self.members[name]

        async def add() -> MemberAdded:
            await self.remove(client, name)
            return await client.cluster.add_learner(member.place.peer_urls)

        added, stamp = await patiently(add), new_stamp()
        wal = empty_wal(added.member.id, added.header.cluster_id)
        await member.begin_anew(stamp, added.member.id, wal)
        await self.chart.remove_helpers()
        pod = member.place.host
        await self.chart.delete(pod)
        # A learner fails `etcdctl endpoint health` and /readyz, so it is ready only as a voter.
        await self.chart.wait_until("started", lambda pods: pod in running_names(pods))
        await patiently(partial(self.promote, client, name))
        await self.chart.wait_until("started", lambda pods: pod in ready_names(pods))
        return member.aside(stamp)

    async def promote(self, client: CoreClient, name: str) -> None:
        entry = await self.entry_of(client, name)
        if entry and entry.is_learner:
            await client.cluster.promote(entry.id)


def is_empty(data: DataReport) -> bool:
    if data.revision:
        return data.revision == 1 and not data.unapplied_keys
    return data.logged <= data.voters and not (data.damage or data.unchecked)  # founders only


async def is_contained(client: CoreClient, data: DataReport) -> bool | None:
    """Tell whether the quorum has the writes of this data. Return None if nothing shows that."""
    verdict = is_empty(data) or await has_writes(client, data)
    cluster_id = as_hex((await client.cluster.list()).header.cluster_id)
    return False if verdict is None and data.cluster_id not in ("", cluster_id) else verdict


async def patiently(change: Callable[[], Awaitable[T]]) -> T:
    for _ in range(ATTEMPTS):
        with suppress(NotYet, NotFound, Unavailable, UnknownOutcome):
            return await change()
        await asyncio.sleep(1)
    return await change()
