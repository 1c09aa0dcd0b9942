"""Repairs the members of somebody else's StatefulSet on their volumes.

With a quorum, a member joins anew. It gets an empty WAL with its new identity, so etcd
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
from etcdpilot.drivers.chart_pods import ChartPods, ready_names
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import NotFound, NotYet, Unavailable, UnknownOutcome
from etcdpilot.hosts.member_data import SET_ASIDE, MemberData, new_stamp
from etcdpilot.kube.objects import part
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.salvage.new_member import empty_wal
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.answers import MemberAdded, MemberEntry
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import DataCopy, judged
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.spec.pod_manager import helm_values
from etcdpilot.observing.keys.separate_histories import data_served_by, log_served_by, with_samples
from etcdpilot.observing.pods.old_charts import has_upgrade_hook
from etcdpilot.observing.pods.pod_volumes import helper_spec, mount_point
from etcdpilot.observing.starts.data_files import entries_at
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.workflows.change.failed_starts import question_about
from etcdpilot.workflows.context.over_pods import FoundPods
from etcdpilot.workflows.repair.rebuild import Rebuild

T = TypeVar("T")
ATTEMPTS = 300  # one each second
JOINS = 3
TRANSIENT = (NotYet, NotFound, Unavailable, UnknownOutcome)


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
        self, client: CoreClient, working: str, unusable: dict[str, DataReport]
    ) -> tuple[DataCopy, ...]:
        """Return the copy of a working member, and then these, compared with it.

        Its WAL is read only if that can decide, because it takes another pod.
        """
        status = await client.maintenance.status()
        ids = as_hex(status.cluster_id), as_hex(status.member_id)
        serving = DataCopy(working, *ids, leader=status.leader, runs=True)
        serving = serving.with_files(await data_served_by(client))
        serving = replace(serving, log=await log_served_by(client))
        copies = [
            await with_samples(DataCopy(name, "").with_files(data), data, {working: client})
            for name, data in unusable.items()
        ]
        doubtful = (x for x in judged((serving, *copies)) if x.fate is Relation.UNKNOWN)
        if indexes := {at for each in doubtful for at in each.log.anchors}:
            member = self.members[working]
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

    async def entry_of(self, client: CoreClient, name: str) -> MemberEntry | None:
        urls = self.members[name].place.peer_urls
        return next((x for x in (await client.cluster.list()).members if x.is_at(urls)), None)

    async def remove(self, client: CoreClient, names: list[str]) -> None:
        for name in names:
            if entry := await self.entry_of(client, name):
                await client.cluster.remove(entry.id)

    async def add(self, client: CoreClient, broken: list[str], working: int) -> MemberAdded:
        """Before chart 11, Bitnami's script runs `member update`, after which etcd before 3.5.31
        lists a learner as a voter for ever. So add a voter there, unless the quorum needs it."""
        await self.remove(client, broken)  # etcd adds no member while another is down
        size = len((await client.cluster.list()).members) + 1
        votes = self.found.pods[0].is_bitnami and not self.is_since_11 and working > size // 2
        return await client.cluster.add(self.members[broken[0]].place.peer_urls, learner=not votes)

    async def rejoin(self, client: CoreClient, broken: list[str], working: int) -> str:
        """Let the first of `broken` join, and return where its old data is.

        A stop hook removes the member, so the pod ends before that is added. The next pod crashes
        until it has its WAL. Since chart 11 it would hang, but has no hook, so it ends last.
        """
        member, stamp = self.members[broken[0]], new_stamp()
        for attempt in range(JOINS):  # a start script may empty the volume, or replace the member
            await patiently(partial(self.remove, client, broken))
            await member.run("blocking", SET_ASIDE, member.aside(new_stamp() if attempt else stamp))
            if not self.is_since_11:
                await self.chart.renew(member.place.host)
            added = await patiently(partial(self.add, client, broken, working))
            wal = empty_wal(added.member.id, added.header.cluster_id)
            if not await member.begin_anew(added.member.id, wal):
                continue
            await self.chart.remove_helpers()
            if self.is_since_11:
                await self.chart.renew(member.place.host)
            if await self.see_through(client, broken[0], added.member):
                return member.aside(stamp)
        await patiently(partial(self.remove, client, broken))
        raise self.chart.failure("joined: their scripts keep changing the member")

    async def see_through(self, client: CoreClient, name: str, added: MemberEntry) -> bool:
        """Wait until it votes and is ready. Return False if a script has changed its entry."""
        is_learner, pod = added.is_learner, self.members[name].place.host
        for _ in range(2 * ATTEMPTS):
            with suppress(*TRANSIENT):
                entry = await self.entry_of(client, name)
                if not entry or entry.id != added.id or (is_learner and not entry.is_learner):
                    return False
                if entry.name and is_learner:  # a learner fails the readiness probe
                    await client.cluster.promote(entry.id)
                    is_learner = False
                elif entry.name and pod in ready_names(await self.chart.pods()):
                    return True
            await asyncio.sleep(1)
        raise self.chart.failure("started")

    async def promote(self, client: CoreClient, name: str) -> None:
        entry = await self.entry_of(client, name)
        if entry and entry.is_learner:
            await client.cluster.promote(entry.id)


async def patiently(change: Callable[[], Awaitable[T]]) -> T:
    for _ in range(ATTEMPTS):
        with suppress(*TRANSIENT):
            return await change()
        await asyncio.sleep(1)
    return await change()
