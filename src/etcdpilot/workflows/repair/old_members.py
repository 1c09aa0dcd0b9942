"""Ends the members that are back with the data from before a rebuild in place.

They may accept writes as long as they run. So they are first only stopped, and their data is set
aside after the next look has compared it. From then on they cannot start, also not empty.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import partial

from etcdpilot.diagnosing.option_edits import target_of
from etcdpilot.hosts.foreign_member import ForeignMember
from etcdpilot.hosts.member_data import MemberData, new_stamp
from etcdpilot.model.consent import Consent
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import Rejoin
from etcdpilot.model.errors import StalePlanError
from etcdpilot.model.next_step import Repair
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.clearance import Clearance, PlannedLoss
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.given_up import as_sides
from etcdpilot.model.reports.histories import with_writes
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.observing.installed.routes import distinct_url
from etcdpilot.state.directory import LockedState
from etcdpilot.state.given_up import note_place
from etcdpilot.workflows.change.failed_starts import locate_member
from etcdpilot.workflows.context.cluster_context import ClusterContext, with_lock
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.rebuild import Rebuild
from etcdpilot.workflows.repair.service_supervisor import ServiceSupervisor
from etcdpilot.workflows.repair.volume_change import context_for_files, follow, plan_for_files


@dataclass
class OldMembers:
    """Stops the members that are back with the data from before a rebuild, and sets that data
    aside.
    """

    supervisor: ServiceSupervisor  # of only these members
    run: RepairRun
    may_have_run: bool  # at the look that has compared their data
    copies: Sequence[DataCopy]  # of that look
    rejoining: Collection[str] = ()
    stamp: str = field(default_factory=new_stamp)

    async def carry_out(self, repair: Repair, state: LockedState) -> None:
        """Stop the old members by a checked plan.

        Their data is renamed too, but only if none of them ran when it was compared.
        """
        self.state = state
        context = context_for_files(state, self.take)
        await follow(
            with_lock(context, state), partial(self.plan, repair.consent), self.run, repair
        )

    def clearance(self, consent: Consent) -> Clearance:
        """Return for the gate which later writes of the old members would be lost, and the consent.

        Writes that the rebuild has not seen are given up only for a history that was named.
        """
        old = (copy for copy in with_writes(self.copies) if copy.name in self.supervisor.members)
        later = tuple(each for each in old if not (each.is_settled or each.has_no_write))
        is_chosen = all(consent.keeps and each.name not in consent.keeps for each in later)
        return Clearance(DataEffect.ABANDONS, PlannedLoss(is_chosen, later), consent)

    async def plan(self, consent: Consent, context: ClusterContext) -> Plan:
        """Plan to stop the old members.

        Their data is renamed only if none ran when it was compared.
        """
        context.clearance = self.clearance(consent)
        later, has_nodes = context.clearance.loss.others, bool(self.supervisor.control_planes)
        context.given_up = tuple(as_sides(later, is_of_kubernetes=has_nodes))
        stop = VolumeAction.STOP_NODES if self.supervisor.control_planes else VolumeAction.STOP
        actions = [stop] if self.may_have_run else [stop, VolumeAction.RETIRE]
        names = tuple(self.supervisor.members)
        return plan_for_files(context, [ChangeVolumes(each, names) for each in actions])

    async def take(self, step: ChangeVolumes) -> None:
        """Carry out one step: stop the old members, or set their data aside.

        Raise StalePlanError if one has run since its data was compared.
        """
        if step.action is VolumeAction.RETIRE:
            for name in step.members:
                await self.set_aside(name)
            return
        if self.may_have_run:
            await self.keep_deleted_files()
        await self.supervisor.stop_control_planes()
        have_run = [await self.supervisor.stop(name) for name in step.members]
        if any(have_run) and not self.may_have_run:
            self.may_have_run = True
            raise StalePlanError("An old member has run since its data was compared.")

    async def keep_deleted_files(self) -> None:
        """Save the data of each old member that runs on deleted files, before its stop frees it."""
        members = self.supervisor.members.items()
        data = {name: MemberData(x.machine.run, locate_member(x)) for name, x in members}
        await Rebuild(data, self.supervisor, rescued=self.run.report.kept).keep_deleted_files()

    async def set_aside(self, name: str) -> None:
        """Rename one old member's data, and record where it is kept.

        If the member is to rejoin, a record on its host says so, also after an interruption.
        """
        installed, report = self.supervisor.members[name], self.run.report
        member = ForeignMember(installed)
        place, target = locate_member(installed), target_of(installed)
        url = distinct_url(installed, tuple(self.supervisor.members.values()))
        edits = (Rejoin(target),)
        correction = MemberCorrection(target, edits, self.stamp, place.data, place.wal, name, url)
        await member.set_data_aside(correction)
        kept = f"{place.data}/member.{self.stamp}"
        report.kept.append((place.host, kept))
        # A member of the new cluster may have its name.
        holder = f"{place.name}@{place.host}" if place.host else place.name
        note_place(self.state, place.name, kept, place.name if name in self.rejoining else holder)
        if name in self.rejoining:
            await member.begin(correction)
        elif installed.manager.owns_members:
            report.afterwards.append(installed.manager.after_removal(name))
