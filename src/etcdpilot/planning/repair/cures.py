"""Plans the moves of the rule table for members that etcdpilot runs.

Each plan touches only the members of its move, so no other fault and no unfinished change can
refuse it.
"""

from collections.abc import Collection, Iterator, Sequence
from copy import replace
from itertools import chain

from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import StalePlanError
from etcdpilot.model.next_step import USE_REPAIR, Deed, Means, Repair
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.repair_picture import Cure, Picture, Seat
from etcdpilot.model.spec.host_files import Text
from etcdpilot.model.spec.revocations import RevocationList
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import PromoteLearner
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import StartMembers, Step, WriteFiles
from etcdpilot.planning.checks.certificate_needs import authority_steps, unaccepted_peer_refusals
from etcdpilot.planning.checks.data_checks import data_refusals
from etcdpilot.planning.checks.file_differences import all_changes
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.given import given_refusals, installed_refusals
from etcdpilot.planning.checks.lifetimes import untrusted_refusals
from etcdpilot.planning.checks.ownership_checks import unreachable_refusals
from etcdpilot.planning.checks.running_releases import missing_release_refusals
from etcdpilot.planning.checks.version_checks import version_refusals
from etcdpilot.planning.commands.apply import converging_plan, preliminary_plan, with_differences
from etcdpilot.planning.commands.rotation_plan import LEAF, files_of_kind
from etcdpilot.planning.commands.up_plan import opt_outs_of_a_move
from etcdpilot.planning.converge.encryption import needs_tls_migration, tls_migration_refusals
from etcdpilot.planning.converge.existing_cluster import change_steps
from etcdpilot.planning.converge.member_changes import (
    OwnJoiner,
    departure_of,
    learners_to_add_again,
    voting,
    without_member,
)
from etcdpilot.planning.converge.membership_refusals import (
    client_warnings,
    occupied_host_refusals,
    removal_warnings,
)
from etcdpilot.planning.converge.rejoin import rejoin_steps
from etcdpilot.planning.converge.returned_member_stops import (
    returned_refusals,
    returned_warnings,
    set_aside_steps,
)
from etcdpilot.planning.converge.revocation_changes import rewriting_steps
from etcdpilot.planning.converge.service_order import enable_steps

OF_MEMBERS = (Cure.REMOVE, Cure.REJOIN, Cure.REPLACE_HOST, Cure.PROMOTE)


def is_narrow(repair: Repair) -> bool:
    """Tell whether a repair has a plan of its own that touches only the members of its move.

    Those are a start by `apply`, setting data aside, and changes of the membership. The command is
    then only how a person would do it by hand.
    """
    is_start = repair.move.cure is Cure.START and repair.deed is Deed.APPLY
    return is_start or repair.move.cure in (*OF_MEMBERS, Cure.SET_ASIDE)


class ChosenMove(Struct, frozen=True):
    """Holds a narrow repair, with the observation and the picture at which it was chosen."""

    repair: Repair
    chosen_from: PlanningInput
    picture: Picture

    def plan(self, inputs: PlanningInput, done: Sequence[Step]) -> Plan:
        """Plan the start, removal, rejoin or setting aside, without what is `done` already.

        A member cannot join during a change of `tls.mode`. The plan then finishes that change if
        the user has allowed it, and otherwise only removes the member.
        """
        request, (cure, names) = self.repair.request, self.repair.move
        if cure is Cure.SET_ASIDE:
            return set_aside_plan(inputs)
        if cure is Cure.START:
            started: set[str] = set()
            for step in done:
                if isinstance(step, StartMembers):
                    started.update(step.members)
            return start_plan(inputs, tuple(name for name in names if name not in started))
        has_no_host = request and (request.deed is Deed.REMOVE_MEMBER or request.awaits_host)
        has_joined = any(isinstance(step, PromoteLearner) for step in done)
        joins = not (cure is Cure.REMOVE or has_no_host or has_joined)
        leaving = self.leaving_id(inputs)
        if joins and needs_tls_migration(inputs):
            joins = False
            if self.repair.means is Means.TLS_CHANGE:  # the user has allowed it
                return tls_migration_plan(inputs, names[0])
        return rejoin_plan(inputs, leaving, names[0] if joins else "")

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


def start_plan(inputs: PlanningInput, names: tuple[str, ...]) -> Plan:
    """Plan to start those of these members that are down, with their files and their last release.

    If all voters work, it only writes unreadable revocation lists: their members keep their open
    connections with peers. If certificates must be renewed first, or the members must first meet at
    their old addresses, the plan for that is returned instead.
    """
    if inputs.observed.membership.quorum.is_complete:
        return plan_of(inputs, rewriting_steps(inputs))
    if preliminary := preliminary_plan(inputs):
        return preliminary
    down = inputs.observed.membership.unusable
    hosts = tuple(inputs.observed.host_name(name) for name in names if name in down)
    changes = change_steps(inputs, only_starting=True)
    preparations = [step for step in changes if not isinstance(step, StartMembers)]
    steps = (*preparations, *enable_steps(inputs), StartMembers(hosts))
    refusals = [
        *data_refusals(inputs, formed=True, only_starting=True),
        *missing_release_refusals(inputs),
    ]
    if any(map(writes_certificates, steps)):
        refusals += certificate_refusals(inputs)
    plan = plan_of(
        inputs,
        steps if hosts else rewriting_steps(inputs),
        refusals,
        without=opt_outs_of_a_move(inputs),
    )
    return with_differences(plan, inputs, steps)


def writes_certificates(step: Step) -> bool:
    """Tell whether a step writes a certificate or a key, and not only text or a list."""
    if not isinstance(step, WriteFiles):
        return False
    files = chain.from_iterable(files_of_host for _, files_of_host in step.files)
    return any(not isinstance(file.content, Text | RevocationList) for file in files)


def certificate_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Yield the reasons not to install the wanted certificates, such as an untrusted CA."""
    yield from given_refusals(inputs)
    yield from installed_refusals(inputs)
    yield from untrusted_refusals(inputs)
    yield from unaccepted_peer_refusals(inputs)


def set_aside_plan(inputs: PlanningInput) -> Plan:
    """Plan to stop the members that are back from before a restore, and to rename their data."""
    steps = set_aside_steps(inputs)
    return plan_of(inputs, steps, returned_refusals(inputs), returned_warnings(inputs))


class RepairedJoiner(OwnJoiner):
    """Supplies the steps by which a member of a cluster file rejoins during a repair.

    It also brings the certificates up to date, which `apply` does before any member joins.
    """

    def vacate(self, state: MemberState) -> Iterator[Step]:
        """Yield the steps that update the certificates, and then set the member's data aside."""
        yield from self.renewals()
        yield from super().vacate(state)

    def start(self, state: MemberState) -> Iterator[Step]:
        """Yield the steps that start the member. A listed learner first gets its certificates."""
        if state is MemberState.LEARNING:
            yield from self.renewals()
        yield from super().start(state)

    def renewals(self) -> Iterator[Step]:
        """Yield the steps that set up the CAs, and write the certificates that peers still lack."""
        yield from authority_steps(self.inputs)
        yield from overdue_certificates(self.inputs)


def rejoin_plan(inputs: PlanningInput, old_id: str, name: str = "") -> Plan:
    """Plan to remove the member `old_id` if it is still listed, and then to let `name` join.

    The plan ends after the removal without a `name`, or while a voter is down, another learner is
    listed or an alarm is raised.
    """
    after, departures = inputs, []
    for old, entry in inputs.entries.items():
        if as_hex(entry.id) == old_id or (old == name and old in learners_to_add_again(inputs)):
            departures.append(departure_of(old, inputs, removal_reason(old, inputs)))
            after = replace(after, observed=without_member(old, after))
    refusals = list(unreachable_refusals(frozenset({name}), inputs.observed))
    joiner = None
    if name and can_join_now(name, after):
        member = inputs.wanted.member(name)
        peers = {each: entry.peer_urls for each, entry in after.entries.items()}
        joiner = RepairedJoiner(member, peers | {name: member.advertise_peer_urls}, after)
        refusals += (*certificate_refusals(after), *tls_migration_refusals(after))
        refusals += (*occupied_host_refusals(after), *version_refusals(after))
        refusals += data_refusals(after, formed=True, only_starting=True)
    steps = tuple(rejoin_steps(inputs.observed.membership, departures, joiner))
    warnings = (*removal_warnings(inputs, steps), *client_warnings(inputs, steps))
    return with_differences(plan_of(inputs, steps, refusals, warnings), inputs, steps)


def can_join_now(name: str, inputs: PlanningInput) -> bool:
    """Tell whether this member can be added now: all voters up, no other learner, no alarm."""
    members = inputs.observed.membership
    is_clear = members.quorum.is_complete and members.learners <= {name}
    return name not in members.voters and is_clear and not inputs.observed.etcd.alarms


def removal_reason(name: str, inputs: PlanningInput) -> str:
    """Return the reason that a plan shows for removing this member."""
    members = inputs.observed.membership
    may_work = not members.standing_of(name).has_failed
    if name in members.learners and may_work and name not in inputs.wanted.names:
        return "it is a learner that the cluster file does not have"
    return learners_to_add_again(inputs).get(name, "it cannot run with its data")


def overdue_certificates(inputs: PlanningInput) -> Iterator[WriteFiles]:
    """Yield a step that writes the certificates an unfinished CA rotation still owes the voters.

    A new member would reject what that rotation has left on its peers.
    """
    peers = sorted(inputs.wanted.names.intersection(voting(inputs.observed)))
    files = {}
    if inputs.recorded.rotation:
        files = {name: files_of_kind(inputs, name, *LEAF) for name in peers}
    if due := all_changes(inputs, files):
        yield WriteFiles(tuple(due.items()), because="the rotation of the CAs is not finished")


def is_mild(plan: Plan) -> bool:
    """Tell whether a plan is not refused, and leaves members, member list and users alone.

    Such a plan starts, stops and restarts no member.
    """
    disturbing = Trait.PAUSES_MEMBER | Trait.STARTS | Trait.MAY_COST_QUORUM | Trait.FOLLOWS_AUTH
    return not plan.refusals and all(
        each.leaves == each.relies_on and not each.step.traits & disturbing for each in plan.steps
    )


def marker_plan(inputs: PlanningInput, names: Collection[str]) -> Plan:
    """Plan to write the IDs of joined members to their hosts, so that none can start empty."""
    joined = inputs.wanted.names.intersection(names, voting(inputs.observed))
    markers = all_changes(inputs, {name: inputs.files[name][-1:] for name in sorted(joined)})
    step = WriteFiles(tuple(markers.items()), because="its ID is known now")
    return plan_of(inputs, [step] if markers else [])


def tls_migration_plan(inputs: PlanningInput, name: str) -> Plan:
    """Plan to finish a change between http and https without this member.

    It cannot join before that. If it is still listed, the plan only removes it.
    """
    if entry := inputs.entries.get(name):
        return rejoin_plan(inputs, as_hex(entry.id))
    listed = inputs.observed.membership.names
    wanted = replace(
        inputs.wanted,
        members=tuple(member for member in inputs.wanted.members if member.name in listed),
    )
    wanted = replace(wanted, before=tuple(each for each in wanted.before if each.name in listed))
    absent = inputs.wanted.names - listed
    hosts = tuple(each for each in inputs.observed.hosts if each[0] not in absent)
    observed = replace(inputs.observed, hosts=hosts)
    return converging_plan(replace(inputs, wanted=wanted, observed=observed), frozenset())
