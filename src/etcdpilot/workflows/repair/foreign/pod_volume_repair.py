"""Repairs the members of somebody else's StatefulSet on their volumes."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from copy import replace
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial

from etcdpilot.drivers.chart_pods import ChartPods, ready_names
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.kube.api_types import KubeFailed
from etcdpilot.kube.objects import name_of, part
from etcdpilot.model.advice import THEN_AGAIN, Remedy
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import Copies, DataCopy, judged
from etcdpilot.model.reports.pod_conditions import PodCondition
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import DataReport, StartEvidence
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.pod_manager import REJOINING, helm_values
from etcdpilot.observing.keys.separate_histories import data_served_by, log_served_by, search_for
from etcdpilot.observing.pods.pod_groups import etcd_container, find_group, with_etcd
from etcdpilot.observing.pods.pod_reports import report_of
from etcdpilot.observing.pods.pod_volumes import claim_of, helper_spec, mount_point
from etcdpilot.observing.pods.rollouts import awaiting_update, is_rolling
from etcdpilot.observing.starts.data_files import entries_at
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.planning.commands.rebuild import unfinished_stamp
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.context.over_pods import FoundPods
from etcdpilot.workflows.repair.rebuild.rebuild_files import look
from etcdpilot.workflows.repair.repair_interface import RepairRun

MOST_FAILED_PULLS = 30  # looks, one each second: a registry may fail only once
ROLLOUT_LOOKS = 150  # for each pod
ON_DELETE = '{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}'


@dataclass
class PodVolume:
    """Is the `RejoinVolume` of a chart's pod, in an order that its scripts cannot spoil.

    A stop hook removes the member, so the pod ends before that is added. The next pod crashes until
    it has its WAL. Since chart 11 it would hang, but has no hook, so a pod with a claim ends last.
    """

    data: MemberData
    chart: ChartPods
    ends_last: bool = False
    failed_pulls: int = 0

    async def before_emptying(self) -> None:
        """Note the rejoin on the StatefulSet."""
        await self.chart.mark(REJOINING)

    async def after_emptying(self) -> None:
        if not self.ends_last:
            await self.chart.renew(self.data.place.host)

    async def start(self) -> None:
        """Free the volume of its temporary pod, so that the member starts."""
        await self.chart.release(self.data.place.host)
        if self.ends_last:
            await self.chart.renew(self.data.place.host)

    async def obstacle(self) -> str:
        """Say that the pod's image cannot be pulled, once too many looks have shown that."""
        pods = (report_of(each, "", ()) for each in with_etcd(await self.chart.pods()))
        own = (pod for pod in pods if pod.name == self.data.place.host)
        self.failed_pulls += any(each.condition is PodCondition.NO_IMAGE for each in own)
        return "its image cannot be pulled" if self.failed_pulls > MOST_FAILED_PULLS else ""

    async def is_ready(self) -> bool:
        return self.data.place.host in ready_names(await self.chart.pods())


class ChartRepair:
    """Reads and changes the volumes of a StatefulSet's pods, through temporary helper pods."""

    def __init__(self, found: FoundPods, tools_image: str) -> None:
        """Prepare a shell beside each pod's data. No helper pod is created yet."""
        assert found.group.stateful_set is not None
        self.found, self.tools_image = found, tools_image
        self.chart = ChartPods(found.api, found.kubectl, found.group.stateful_set, len(found.pods))
        self.members: dict[str, MemberData] = {}
        self.examined: list[StartEvidence] = []
        self.has_claims = all(map(claim_of, found.pods))
        for pod, member in zip(found.pods, found.config.installed, strict=True):
            run = partial(self.chart.run_script, pod.name, helper_spec(pod, tools_image))
            if not claim_of(pod):  # no other pod can mount an emptyDir
                run = partial(self.chart.run_in, pod.name, pod.container["name"], pod.name)
            security = part(pod.pod, "spec", "securityContext")
            security = security | part(pod.container, "securityContext")
            place = replace(locate_member(member), user=str(security.get("runAsUser", "")))
            volume = mount_point(pod) if pod.is_bitnami else ""
            self.members[member.name] = MemberData(run, place, volume)

    async def has_unfinished_rebuild(self) -> bool:
        """Tell whether a rebuild has begun on any of the volumes."""
        return bool(unfinished_stamp(await look(self.members)))

    def keep_helpers_for(self, run: RepairRun) -> None:
        """Share the temporary pods among all rounds of a repair, and remove them at its end."""
        self.chart.helpers = run.helper_pods
        run.cleanup.callback(self.end_helpers)

    def end_helpers(self) -> None:
        """Delete the temporary pods. If Kubernetes fails, the next repair does that."""
        with suppress(KubeFailed):  # the next repair removes them
            self.chart.api.blocking(self.chart.remove_helpers())
        self.chart.helpers.clear()

    async def read(self, names: list[str], *, may_rebuild: bool = False) -> dict[str, DataReport]:
        """Read the etcd data on these members' volumes, and return a report for each.

        If the repair `may_rebuild`, the helper pods for the other volumes start meanwhile.
        """
        if may_rebuild and self.has_claims:
            for pod in (pod for pod in self.found.pods if "nodeName" in pod.pod["spec"]):
                with suppress(KubeFailed):  # whoever needs that pod reports it
                    await self.chart.order_helper(pod.name, helper_spec(pod, self.tools_image))
        reports = await gather_all(*map(self.read_volume, names))
        return dict(zip(names, reports, strict=True))

    async def read_volume(self, name: str) -> DataReport:
        """Read the etcd data on one member's volume, and return what it holds and what is damaged.

        A helper pod that fails is an error. An emptyDir is unchecked while its container is down.
        """
        member = self.members[name]
        if self.has_claims:
            await member.look()
        evidence = await examine(member.run_script, member.place)
        self.examined.append(evidence)
        data = evidence.data
        return data.value if isinstance(data, Known) else DataReport(unchecked=data.why)

    async def judged_copies(
        self, client: CoreClient, working: DataCopy, unusable: dict[str, DataReport]
    ) -> Copies:
        """Compare the unusable volumes with a working member.

        Return its copy first, and then theirs, each with the verdict. The working member's WAL is
        read only if a verdict is still unknown, because that takes another pod.
        """
        serving = working.with_process(runs=True).with_files(await data_served_by(client))
        serving = replace(serving, log=await log_served_by(client))
        volumes, relations = [], {}
        for name, data in unusable.items():
            volumes.append(volume := DataCopy(name, "").with_files(data))
            relations[volume.key] = await search_for(volume, data, {working.name: client})
        copies = judged(Copies((serving, *volumes), relations))
        indexes: set[int] = set()  # of the entries that could settle a doubt
        for copy in copies:
            if copies.fate(copy) is Relation.UNKNOWN:
                indexes.update(copy.log.anchors)
        if indexes:
            member = self.members[working.name]
            log = await entries_at(member.run_script, member.place, serving.member_id, indexes)
            serving = replace(serving, log=replace(serving.log, marks=log.marks))
        return judged(Copies((serving, *volumes), relations))

    def require_safe_rollout(self) -> None:
        """Refuse to resume a rollout that would delete the emptyDirs of most members.

        A rollout with pods left is safe only with three or more members, and a readiness probe that
        does more than open a port.
        """
        template = part(self.chart.stateful_set, "spec", "template")
        probe = part(etcd_container(template), "readinessProbe")
        is_paced = len(self.members) > 2 and probe and "tcpSocket" not in probe
        if awaiting_update(self.found.group) and not is_paced:
            patch = self.chart.kubectl.command.plus(
                "patch statefulset/{}", name_of(self.chart.stateful_set)
            )
            raise Refused(
                "The rollout would go on, and delete the data of pods that the quorum needs.",
                why="Without claims, it needs three members, and a readiness probe that asks etcd.",
                remedy=Remedy("Pause it:", patch.plus("-p {}", ON_DELETE), THEN_AGAIN),
                code="POD-011",
            )

    async def follow_rollout(
        self, tell: Callable[[str, str], None], working: Collection[str]
    ) -> None:
        """Wait until the StatefulSet's rollout is complete, or its next pod fails.

        A pod that is ready again lets a halted rollout go on. The next round repairs a pod that
        fails. The `working` pods may be unready until their next probe. Return at once without a
        rollout, and raise an error if it does not end in time.
        """
        api, name = self.chart.api, name_of(self.chart.stateful_set)
        if not is_rolling(self.found.group):
            return
        await self.chart.remove_helpers()  # a new pod may need its volume on another node
        waiting = tuple(reversed(awaiting_update(self.found.group)))
        tell(f"the rollout goes on with {listed(waiting or ('its last pod',))}", "… ")
        sound = {
            pod["metadata"].get("uid") for pod in self.found.group.pods if name_of(pod) in working
        }
        volume = "" if self.has_claims else "emptyDir"
        for _ in range(ROLLOUT_LOOKS * max(len(waiting), 1)):
            group = await find_group(api, self.chart.kubectl, name)
            unready = [pod for pod in group.pods if name_of(pod) not in ready_names(group.pods)]
            pods = [
                replace(report_of(pod, "", ()), data_volume=volume)
                for pod in unready
                if pod["metadata"].get("uid") not in sound
            ]
            is_halted = any(pod.is_stuck(datetime.now(UTC)) for pod in pods)
            if is_halted or not (unready or awaiting_update(group)):
                return
            await asyncio.sleep(2)
        raise self.chart.failure("finished their rollout")

    def require_safe_stop(self) -> None:
        """Refuse if the chart would discard data, or not come back, after all pods have stopped.

        It would if scaling down deletes the claims. With several members, it also would with
        Bitnami's disaster recovery, or if pods start in order and have a readiness probe.
        """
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
                remedy=Remedy(helm_values(*values), THEN_AGAIN),
                code="POD-011",
            )

    @asynccontextmanager
    async def stopping(self, tell: Callable[[str, str], None]) -> AsyncIterator[None]:
        """Wrap a rebuild: check first that all pods may stop, and start them again afterwards.

        That also brings them back if a killed rebuild has stopped them. After a rebuild, wait until
        all are ready. After an error, they stay stopped if the rebuild has begun and must be
        finished.
        """
        chart = self.chart
        self.require_safe_stop()
        try:
            yield
        except EtcdpilotError:
            if (chart.is_stopped or chart.was_stopped) and not await self.has_unfinished_rebuild():
                await chart.start()
                await chart.mark(None)
            raise
        await chart.start()
        if chart.was_stopped or self.found.group.repair_note.isdecimal():
            await chart.remove_helpers()
            tell("waiting for the pods", "… ")
            try:
                await chart.wait_until(
                    "started", lambda each: len(ready_names(each)) >= chart.replicas
                )
            finally:
                await chart.mark(None)

    @asynccontextmanager
    async def helping(self) -> AsyncIterator[None]:
        """Wrap work on the volumes: remove leftover helper pods first, and ours if the work fails.

        The caller holds the lock.
        """
        self.chart.checked.clear()
        await self.chart.remove_leftovers()
        try:
            yield
        except EtcdpilotError:
            with suppress(KubeFailed):  # the end of the repair tries again
                await self.chart.remove_helpers()
            raise
