"""Makes the `Change` of a move for the members of a cluster file."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from copy import replace
from dataclasses import dataclass

from etcdpilot.applying.versions import source_refusals
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import StalePlanError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import REPAIR, USE_REPAIR, Means, Repair
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.repair_picture import Cure, Picture, Seat
from etcdpilot.model.reports.histories import differences_in
from etcdpilot.model.steps.member_steps import PromoteLearner
from etcdpilot.model.steps.space_steps import DisarmCorrupt
from etcdpilot.model.steps.steps import StartMembers, Step
from etcdpilot.observing.members.evidence import look_at_members
from etcdpilot.planning.checks.general_checks import NO_HOST_CHANGES, plan_of
from etcdpilot.planning.converge.encryption import needs_tls_migration
from etcdpilot.planning.converge.members import voting
from etcdpilot.planning.repair import cures
from etcdpilot.workflows.change.interface import Change, Goal
from etcdpilot.workflows.change.operations import plan_from_inputs, with_trusted_cas
from etcdpilot.workflows.change.planning_input import look, look_at_whole_cluster
from etcdpilot.workflows.change.returned_members import include_returned_hosts
from etcdpilot.workflows.commands.table import open_change
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext

OF_MEMBERS = (Cure.REMOVE, Cure.REJOIN, Cure.REPLACE_HOST, Cure.PROMOTE)


def is_narrow(repair: Repair) -> bool:
    """Tell whether a repair has a plan of its own that touches only the members of its move.

    Those are a start by `apply`, setting data aside, and changes of the membership. The command is
    then only how a person would do it by hand.
    """
    is_start = repair.move.cure is Cure.START and repair.command == Command("apply")
    return is_start or repair.move.cure in (*OF_MEMBERS, Cure.SET_ASIDE)


@asynccontextmanager
async def open_cure(
    repair: Repair, cluster: Cluster, inputs: PlanningInput, picture: Picture
) -> AsyncIterator[Change]:
    """Provide the `Change` that makes a repair for a cluster file.

    Starts, changes of the membership and setting data aside get a plan for only the move's members,
    because their commands would do more. Other repairs get the change of their command. So do those
    of members that follow a manager, except a removal. DISARM only clears the alarm.
    """
    command, (cure, names) = repair.command or REPAIR, repair.move
    if cure is Cure.DISARM:
        yield disarming()
    elif cure is Cure.REMOVE and cluster.wanted.abilities.follows_manager:
        from etcdpilot.workflows.members.membership import dismiss

        yield dismiss(names[0])
    elif not is_narrow(repair) or cluster.wanted.abilities.follows_manager:
        async with open_change(command, cluster) as change:
            yield change
    else:
        change = Change("repair", CurePlanner(repair, inputs, picture))
        has_edit = command != REPAIR and not command.placeholders
        if cure is Cure.REPLACE_HOST and names[0] in inputs.wanted.names and has_edit:
            async with open_change(command, cluster) as by_hand:
                change = replace(change, edit=by_hand.edit)
        yield change


@dataclass(frozen=True)
class CurePlanner:
    """Plans one move of a repair, and nothing else that the cluster file may ask for.

    `chosen_from` and `picture` are from the observation at which the move was chosen.
    """

    repair: Repair
    chosen_from: PlanningInput
    picture: Picture

    async def __call__(self, context: ClusterContext) -> Plan:
        """Observe the cluster, and plan what is left of the move.

        Once a move other than a start is made, return the rest of what `apply` would do, such as
        telling hosts and consumers of new members. If that would touch running members, the member
        list or users, only write the IDs of joined members to their hosts.
        """
        await include_returned_hosts(context)
        inputs = with_trusted_cas(context, await look_at_whole_cluster(context))
        plan = self.plan(inputs, context.done)
        if plan.steps or plan.refusals or context.shared_look:
            refusals = (*plan.refusals, *source_refusals(context.wanted, plan))
            return replace(plan, refusals=refusals, continues=True)
        cure, names = self.repair.move
        if cure is Cure.START:
            return plan
        rest = plan_from_inputs(context, inputs)
        if cures.is_mild(rest):
            return rest
        return cures.marker_plan(inputs, names if cure in OF_MEMBERS else ())

    def plan(self, inputs: PlanningInput, done: Sequence[Step]) -> Plan:
        """Plan the start, removal, rejoin or setting aside, without what is `done` already.

        A member cannot join during a change of `tls.mode`. The plan then finishes that change if
        the user has allowed it, and otherwise only removes the member.
        """
        command, (cure, names) = self.repair.command or REPAIR, self.repair.move
        if cure is Cure.SET_ASIDE:
            return cures.set_aside_plan(inputs)
        if cure is Cure.START:
            started: set[str] = set()
            for step in done:
                if isinstance(step, StartMembers):
                    started.update(step.members)
            return cures.start_plan(inputs, tuple(name for name in names if name not in started))
        only_removes = (
            cure is Cure.REMOVE or command.verb == "member remove" or command.placeholders
        )
        has_joined = any(isinstance(step, PromoteLearner) for step in done)
        joins = not (only_removes or has_joined)
        leaving = self.leaving_id(inputs)
        if joins and needs_tls_migration(inputs):
            joins = False
            if self.repair.means is Means.TLS_CHANGE:  # the user has allowed it
                return cures.tls_migration_plan(inputs, names[0])
        return cures.rejoin_plan(inputs, leaving, names[0] if joins else "")

    def leaving_id(self, inputs: PlanningInput) -> str:
        """Return the ID of the member that the move removes, or an empty text if it removes none.

        A learner whose data may be sound stays for a rejoin or promotion, and goes on joining.
        Raise StalePlanError if the member was no working voter when the move was chosen, and is one
        now.
        """
        cure, (name,) = self.repair.move
        member, entry = self.picture.member(name), self.chosen_from.entries.get(name)
        goes_on = member.seat is Seat.LEARNER and member.may_have_data and not self.repair.loses
        if entry is None or (goes_on and cure in (Cure.REJOIN, Cure.PROMOTE)):
            return ""
        now = {
            inputs.entries[each].id for each in voting(inputs.observed) if each in inputs.entries
        }
        if entry.id in now and name not in voting(self.chosen_from.observed):
            raise StalePlanError(f"{name} works again, so it is not removed.", remedy=USE_REPAIR)
        return as_hex(entry.id)


def disarming() -> Change:
    """Return the change that clears the alarm CORRUPT, if all voters show the same data."""

    async def plan(context: ClusterContext) -> Plan:
        """Plan to clear the alarm, but refuse unless the voters' hashes are seen to agree."""
        inputs = await look(context)
        evidence = await look_at_members(context.connection, effort=Effort.COMPLETE)
        voters = [member for member in evidence.members if member.entry and member.is_voter]
        is_compared = len(voters) < 2 or all(isinstance(member.hash, Known) for member in voters)
        refusals = []
        if not is_compared or any(differences_in(evidence)):
            what = "The alarm CORRUPT stays: the members' data differs, or could not be compared."
            refusals.append(Refusal(what, "", Remedy(Command("doctor --compare-data")), "I22"))
        return plan_of(inputs, [DisarmCorrupt()], refusals, without=NO_HOST_CHANGES)

    return Change("repair", plan, goal=Goal.KEEP_HEALTHY)
