"""Repairs the members of somebody else's StatefulSet on their volumes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial

from etcdpilot.diagnosing.pod_faults import PodAdviser
from etcdpilot.drivers.chart_pods import ChartPods, ready_names
from etcdpilot.etcd.client import CoreClient
from etcdpilot.hosts.member_data import MemberData
from etcdpilot.kube.errors import KubeFailed
from etcdpilot.kube.objects import part
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import DataCopy, judged
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.spec.pod_manager import REJOINING, helm_values
from etcdpilot.observing.keys.separate_histories import data_served_by, log_served_by, with_samples
from etcdpilot.observing.pods.old_charts import has_upgrade_hook
from etcdpilot.observing.pods.pod_volumes import helper_spec, mount_point
from etcdpilot.observing.starts.data_files import entries_at
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.workflows.change.failed_starts import question_about
from etcdpilot.workflows.context.over_pods import FoundPods
from etcdpilot.workflows.repair.rebuild import Rebuild
from etcdpilot.workflows.repair.rejoin import VolumeRejoin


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
        self.is_since_11 = has_upgrade_hook(found.group.stateful_set, found.pods[0])

    async def unusable_data(self, suspects: list[PodAdviser]) -> dict[str, DataReport]:
        """Read their volumes, and describe the data with which a member cannot start."""
        unusable = {}
        await asyncio.gather(*(self.members[each.pod.member].look() for each in suspects))
        for suspect in suspects:
            member = self.members[suspect.pod.member]
            seen = (await examine(member.run_script, member.place)).data
            data = seen.value if isinstance(seen, Known) else DataReport(unchecked=seen.why)
            if suspect.blames_data or data.damage or data.has_no_write:
                unusable[suspect.pod.member] = data
        return unusable

    async def judged_copies(
        self, client: CoreClient, working: DataCopy, unusable: dict[str, DataReport]
    ) -> tuple[DataCopy, ...]:
        """Return the copy of a working member, and then these, compared with it.

        Its WAL is read only if that can decide, because it takes another pod.
        """
        serving = replace(working, runs=True).with_files(await data_served_by(client))
        serving = replace(serving, log=await log_served_by(client))
        copies = [
            await with_samples(DataCopy(name, "").with_files(data), data, {working.name: client})
            for name, data in unusable.items()
        ]
        doubtful = (x for x in judged((serving, *copies)) if x.fate is Relation.UNKNOWN)
        if indexes := {at for each in doubtful for at in each.log.anchors}:
            member = self.members[working.name]
            log = await entries_at(member.run_script, member.place, serving.member_id, indexes)
            serving = replace(serving, log=replace(serving.log, marks=log.marks))
        return judged((serving, *copies))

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

    @asynccontextmanager
    async def stopping(self, tell: Callable[[str, str], None]) -> AsyncIterator[None]:
        """Bring the pods back after a rebuild, also if a killed one has stopped them."""
        chart = self.chart
        self.require_safe_stop()
        try:
            yield
        except EtcdpilotError:
            if (chart.is_stopped or self.rebuild.stopped) and not await self.rebuild.unfinished():
                await chart.start()
                await chart.mark(None)
            raise
        await chart.start()
        await chart.remove_helpers()
        if self.rebuild.stamp or self.found.group.repair_note.isdecimal():
            tell("waiting for the pods", "… ")
            try:
                await chart.wait_until("started", lambda x: len(ready_names(x)) >= chart.replicas)
            finally:
                await chart.mark(None)

    @asynccontextmanager
    async def helping(self) -> AsyncIterator[None]:
        try:
            yield
        finally:
            with suppress(KubeFailed):  # the next repair removes them
                await self.chart.remove_helpers()


@dataclass
class ChartRejoin(VolumeRejoin):
    """A stop hook removes the member, so the pod ends before that is added. The next pod crashes
    until it has its WAL. Since chart 11 it would hang, but has no hook, so it ends last."""

    supervisor: ChartPods
    is_since_11: bool = False

    async def vacate(self) -> None:
        await self.supervisor.mark(REJOINING)
        await self.set_aside()
        if not self.is_since_11:
            await self.supervisor.renew(self.member.place.host)

    def must_vote_at_once(self) -> bool:
        return super().must_vote_at_once() and not self.is_since_11

    async def start(self) -> None:
        await self.supervisor.remove_helpers()
        if self.is_since_11:
            await self.supervisor.renew(self.member.place.host)

    async def is_ready(self) -> bool:
        return self.member.place.host in ready_names(await self.supervisor.pods())
