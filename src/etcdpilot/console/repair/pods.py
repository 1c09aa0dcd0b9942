"""Leads through a repair of somebody else's StatefulSet: members rejoin, or all are rebuilt."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from etcdpilot.console.advice import say
from etcdpilot.console.repair.rebuild import AGAIN, RebuildDialog
from etcdpilot.console.text import clean
from etcdpilot.diagnosing.data import different_data
from etcdpilot.diagnosing.pod_faults import advisers_of
from etcdpilot.drivers.chart_pods import ready_names
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.cluster_connection import ClientConfig, ClusterConnection
from etcdpilot.kube.errors import KubeFailed
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.next_step import ACCEPT_LOSS, Option
from etcdpilot.model.reports.copies import may_set_aside
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.histories import History, summary_of
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.pod_manager import REJOINING
from etcdpilot.observing.members.evidence import look_at_members
from etcdpilot.workflows.context.external import open_members
from etcdpilot.workflows.repair.containers import SEPARATE
from etcdpilot.workflows.repair.pods import ChartRepair, patiently


@dataclass
class ChartDialog:
    repair: ChartRepair
    dialog: RebuildDialog
    config: ClientConfig
    diagnosis: Diagnosis

    async def run(self) -> None:
        chart = self.repair.chart
        if self.dialog.dry_run:
            self.dialog.ask("Temporary pods will read the volumes. The plan depends on them.", {})
        with self.dialog.lock(chart.kubectl.namespace):
            try:
                await self.choose()
            finally:
                with suppress(KubeFailed):  # the next repair removes them
                    await chart.remove_helpers()
            await chart.mark(None)
        if self.repair.found.group.repair_note and not self.dialog.report.changes:
            self.dialog.report.changes.append("finish the interrupted repair")

    async def choose(self) -> None:
        repair, evidence = self.repair, self.diagnosis.evidence
        was_stopped = repair.found.group.repair_note.isdecimal()
        if was_stopped and not (repair.chart.is_stopped or await repair.rebuild.unfinished()):
            return None  # the members are starting, so the next round judges them
        advisers = advisers_of(evidence)
        self.dialog.answering = tuple(each.name for each in evidence.members if each.answers)
        self.dialog.answering += tuple(each.name for each in evidence.copies)
        is_split = any(each.rule in SEPARATE for each in self.diagnosis.findings)
        if was_stopped or is_split:
            return await self.rebuild()
        say("… reading the volumes of the members that do not work")
        unusable = await repair.unusable_data([each for each in advisers if each.is_suspect])
        working = [each for each in advisers if each.works]
        if working and self.diagnosis.quorum.holds:
            async with open_members(self.config) as (_, connection):
                if endpoint := connection.endpoints.get(working[0].name):  # else a rival answered
                    if unusable and await self.rebuilds_for_difference(connection):
                        return await self.rebuild()
                    names = [each.pod.member for each in working]
                    await self.with_quorum(connection.client().at(endpoint), names, unusable)
        elif unusable:
            usable = [each for each in advisers if each.pod.member not in unusable]
            if len(usable) <= max(len(advisers), self.diagnosis.quorum.voters) // 2:
                await self.rebuild()

    async def rebuilds_for_difference(self, connection: ClusterConnection) -> bool:
        """Compare the working members before one is copied. Raise Refused if they differ, unless
        the user has chosen one."""
        evidence = await look_at_members(connection, effort=Effort.COMPLETE)
        finding = next(different_data(evidence), None)
        if finding is None or any("--member" in each for each in self.dialog.answers):
            return finding is not None
        ways = (AGAIN.option("--member", name) for name in self.dialog.answering)
        remedy = Remedy("Choose whose data is kept. The other is set aside:", *dict.fromkeys(ways))
        raise Refused(finding.what, why=finding.why, remedy=remedy, code=finding.rule)

    async def rebuild(self) -> None:
        chart = self.repair.chart
        self.repair.require_safe_stop()
        try:
            if not await self.dialog.replace_data() and not chart.is_stopped:
                return
        except EtcdpilotError:
            if chart.is_stopped and not await self.repair.rebuild.unfinished():
                await chart.start()
            raise
        await chart.start()
        await chart.remove_helpers()
        say("… waiting for the pods")
        await chart.wait_until("started", lambda pods: len(ready_names(pods)) >= chart.replicas)

    async def with_quorum(
        self, client: CoreClient, working: list[str], unusable: dict[str, DataReport]
    ) -> None:
        """A quorum is no proof that the others have the data, so compare it first."""
        repair, report = self.repair, self.dialog.report
        serving, *copies = await repair.judged_copies(client, working[0], unusable)
        chosen = {name for name in repair.members if ("--member", name) in self.dialog.answers}
        if any(x.name in chosen and x.fate is not Relation.CONTAINS for x in copies):
            return await self.rebuild()
        apart = [each for each in copies if each.fate is Relation.DIFFERS]
        if apart and chosen.isdisjoint(working):
            raise choice_between([(each,) for each in (*apart, serving)])
        for name in working if repair.found.group.repair_note else ():
            await patiently(partial(repair.promote, client, name))
        if not unusable:
            return None
        needs: dict[Option, str] = {}
        unproven = (x for x in copies if x not in apart and not may_set_aside(x, [serving]))
        if doubtful := tuple(each.name for each in unproven):
            needs[ACCEPT_LOSS] = f"{listed(doubtful)} may have writes that the others lack."
        self.dialog.ask(
            f"{listed(tuple(unusable))} will join anew, with the data of {listed(tuple(working))}. "
            "The old data is set aside on its volume. The other pods keep running.",
            needs,
        )
        await repair.chart.mark(REJOINING)
        for done, (name, data) in enumerate(unusable.items()):
            say(clean(f"… letting {name} join"))
            aside = await repair.rejoin(client, [*unusable][done:], len(working) + done)
            report.changes.append(f"let {name} join anew")
            report.kept += [(name, aside)] if data.has_wal or data.damage else []


def choice_between(histories: list[History]) -> Refused:
    ways = (AGAIN.option("--member", each[0].name) for each in histories)
    remedy = Remedy("Choose whose data is kept. The other is set aside:", *ways)
    what = "The members have separate histories."
    why = "\n".join(map(summary_of, histories))
    return Refused(what, why=why, remedy=remedy, code="CLU-002")
