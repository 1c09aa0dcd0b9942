"""Ends the members that are back with the data from before a rebuild in place.

They may accept writes as long as they run. So they are first only stopped, and their data is set
aside after the next look has compared it. From then on they cannot start, also not empty.
"""

from collections.abc import Collection
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime

from etcdpilot.applying.nodes import ControlPlanes
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.hosts.data_directory.member_data import MemberData, new_stamp
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.model.consent import Consent
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import Rejoin
from etcdpilot.model.next_step import Repair
from etcdpilot.model.reports.clearance import Clearance, PlannedLoss
from etcdpilot.model.reports.copies import Copies
from etcdpilot.model.reports.given_up_histories import as_sides
from etcdpilot.model.reports.histories import with_writes
from etcdpilot.model.spec.plan_phrases import FOR_HOSTS
from etcdpilot.model.steps.adoption_steps import StopControlPlane
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.model.steps.steps import RenameData, Step, StopMembers
from etcdpilot.observing.installed.routes import distinct_url
from etcdpilot.planning.checks.general_checks import plan_on_files
from etcdpilot.state.directory import LockedState
from etcdpilot.state.given_up import note_given_up, note_place
from etcdpilot.workflows.change.machine_locks import machines_locked
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.repair.foreign.service_supervisor import ServiceSupervisor
from etcdpilot.workflows.repair.plans_on_files import Confirm, executor_of
from etcdpilot.workflows.repair.rebuild.rebuild_files import keep_deleted_files
from etcdpilot.workflows.repair.repair_interface import RepairRun

RETIRING = replace(
    FOR_HOSTS, set_all_aside="set the old data of {members} aside, and block any start"
)


@dataclass
class OldMembers:
    """Stops the members that are back with the data from before a rebuild, and sets that data
    aside.
    """

    supervisor: ServiceSupervisor  # of only these members
    run: RepairRun
    may_have_run: bool  # at the look that has compared their data
    copies: Copies  # of that look
    rejoining: Collection[str] = ()
    stamp: str = field(default_factory=new_stamp)

    async def carry_out(self, repair: Repair, state: LockedState) -> None:
        """Lock the hosts of the old members, and end those members."""
        members = () if self.run.dry_run else self.supervisor.members.values()
        async with machines_locked(each.machine for each in members) as locks:
            await self.end(repair, state, locks.confirm)

    async def end(self, repair: Repair, state: LockedState, confirm_lock: Confirm) -> None:
        """Stop the old members. Rename their data too, if none has run since it was compared."""
        members, clearance = self.supervisor.members, self.clearance(repair.consent)
        names, nodes = tuple(members), ControlPlanes.beside(members.items())
        data = {name: MemberData(x.machine.run, locate_member(x)) for name, x in members.items()}
        steps: list[Step] = [StopControlPlane(nodes.names)] if nodes.names else []
        steps.append(StopMembers(names, "they have the data from before a rebuild"))
        if not self.may_have_run:
            places = tuple((name, member.place.data) for name, member in data.items())
            steps.append(RenameData(places, self.stamp, RETIRING))

        async def take(step: Step) -> bool:
            """Carry out one step. After a member has run, the next round compares its data."""
            if isinstance(step, StopControlPlane):
                await nodes.stop()
            elif isinstance(step, StopMembers):
                if self.may_have_run:
                    await keep_deleted_files(data, self.run.report.kept)
                have_run = [await self.supervisor.stop(name) for name in names]
                return not any(have_run)
            else:
                later = self.copies.only(clearance.loss.others)
                sides = as_sides(later, is_of_kubernetes=bool(nodes.names))
                note_given_up(state, sides, datetime.now(UTC))
                for name in names:
                    await self.set_aside(name, state)
            return True

        with executor_of(take, self.run, state, confirm_lock) as executor:
            if await executor.agree(plan := plan_on_files(steps), clearance):
                await executor.follow(plan)

    def clearance(self, consent: Consent) -> Clearance:
        """Return for the gate which later writes of the old members would be lost, and the consent.

        Writes that the rebuild has not seen are given up only for a history that was named.
        """
        old = (copy for copy in with_writes(self.copies) if copy.name in self.supervisor.members)
        later = tuple(filter(self.copies.has_own_writes, old))
        is_chosen = all(consent.keeps and each.name not in consent.keeps for each in later)
        return Clearance(DataEffect.ABANDONS, PlannedLoss(is_chosen, later), consent)

    async def set_aside(self, name: str, state: LockedState) -> None:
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
        note_place(state, place.name, kept, place.name if name in self.rejoining else holder)
        if name in self.rejoining:
            await member.begin(correction)
        elif installed.manager.owns_members:
            report.afterwards.append(installed.manager.after_removal(name))
