"""Plans `apply`: compares the desired and the observed state."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from etcdpilot.model.advice import Advice
from etcdpilot.model.member_refs import MemberRole, role_of
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import (
    Step,
)
from etcdpilot.planning.checks.certificates import open_peer_refusals, unaccepted_peer_refusals
from etcdpilot.planning.checks.data import data_refusals, lost_warnings, place_warnings
from etcdpilot.planning.checks.files import option_refusals
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.given import (
    given_refusals,
    given_warnings,
    installed_refusals,
    leaked_key_warnings,
)
from etcdpilot.planning.checks.lifetimes import (
    authority_warnings,
    late_clock_warnings,
    rotation_warnings,
    untrusted_refusals,
)
from etcdpilot.planning.checks.ownership import (
    unreachable_refusals,
    unseen_warnings,
)
from etcdpilot.planning.checks.sources import source_refusals, source_warnings
from etcdpilot.planning.checks.versions import version_refusals
from etcdpilot.planning.commands.up import (
    STARTS_FIRST,
    at_old_addresses,
    before_member_list,
    opt_outs_of_a_move,
    start_plan,
    would_not_meet,
)
from etcdpilot.planning.converge.consumers import (
    consumer_changes,
    consumer_refusals,
    consumer_warnings,
    with_consumers,
)
from etcdpilot.planning.converge.differences import file_changes
from etcdpilot.planning.converge.encryption import tls_migration_refusals, tls_migration_warnings
from etcdpilot.planning.converge.existing_cluster import change
from etcdpilot.planning.converge.kubeadm_config import kubeadm_updates, kubeadm_warnings
from etcdpilot.planning.converge.last_certificates import first_renewal
from etcdpilot.planning.converge.membership import (
    ABSENT,
    changes_client_urls,
    client_warnings,
    membership_refusals,
    removal_warnings,
    unreachable_joiner_refusals,
)
from etcdpilot.planning.converge.new_cluster import build, hardware_warnings, room_refusals
from etcdpilot.planning.converge.repair_first import WHOLE, before_other_removals, repair_first
from etcdpilot.planning.converge.returned import (
    once_set_aside,
    returned_refusals,
    returned_warnings,
    set_aside_steps,
    with_way_to_stop_returned,
)
from etcdpilot.planning.converge.schedule import with_member_schedules
from etcdpilot.planning.converge.users import user_refusals, user_warnings, with_users


def plan(inputs: PlanningInput, waived: frozenset[str] = frozenset()) -> Plan:
    """All steps from the observed to the desired state. After an interruption, a new plan contains
    the remaining steps.

    `waived`: names of checks to skip, REDUCED_REDUNDANCY, ABSENT and WHOLE.
    """
    if (not_ours := plan_of(inputs)).refusals:
        return not_ours
    if inputs.wanted.abilities.follows_manager:
        from etcdpilot.planning.commands.kubeadm import upkeep_plan

        return upkeep_plan(inputs)
    return converging_plan(inputs, waived)


def converging_plan(inputs: PlanningInput, waived: frozenset[str]) -> Plan:
    wanted, observed, formed = inputs.wanted, inputs.observed, inputs.has_formed
    about_members = (*returned_refusals(inputs), *membership_refusals(inputs, waived))
    refusals = [
        *about_members,
        *tls_migration_refusals(inputs),
        *data_refusals(inputs, formed=formed),
        *given_refusals(inputs),
        *installed_refusals(inputs),
        *option_refusals(inputs, formed=formed),
    ]
    if formed:
        refusals += untrusted_refusals(inputs)
        refusals += unaccepted_peer_refusals(inputs)
        refusals += version_refusals(inputs)
    else:
        refusals += open_peer_refusals(wanted)
        refusals += source_refusals(inputs)
        refusals += room_refusals(wanted, observed)
    if refusals:
        refused = plan_of(inputs, refusals=refusals)
        if not about_members:
            refused = repair_first(refused, inputs)
        return with_way_to_stop_returned(refused, inputs)
    if formed and (renewal := first_renewal(inputs)):
        return renewal
    if formed and would_not_meet(inputs):
        starting = start_plan(at_old_addresses(inputs))
        if starting.steps:
            return replace(starting, warnings=(*starting.warnings, STARTS_FIRST), continues=True)

    changing = (*set_aside_steps(inputs), *change(once_set_aside(inputs))) if formed else ()
    steps = tuple(without_repetition(changing) if formed else build(inputs))
    # Before authentication is enabled, after which other certificates take the backups.
    steps = with_member_schedules(inputs, steps)
    steps = (*with_users(inputs, with_consumers(inputs, steps)), *kubeadm_updates(inputs))
    needs_all_hosts = not formed or not observed.reachable
    if needs_all_hosts and (unseen := tuple(unreachable_refusals(wanted.names, observed))):
        return plan_of(inputs, refusals=unseen)
    last, without = last_refusals(inputs, steps, waived), opt_outs_of_a_move(inputs)
    found = plan_of(inputs, steps, last, warnings(inputs, steps), without=without)
    if WHOLE in waived and not found.refusals:
        found = before_other_removals(without_repetition(changing), inputs) or found
    found = before_member_list(repair_first(found, inputs), inputs)
    if found.continues:
        steps = tuple(each.step for each in found.steps)
    if found.steps:
        found = replace(
            found,
            changes=(*file_changes(inputs, steps), *consumer_changes(steps, inputs)),
            new_client_urls=changes_client_urls(inputs, steps),
        )
    return with_way_to_stop_returned(found, inputs)


def last_refusals(
    inputs: PlanningInput, steps: tuple[Step, ...], waived: frozenset[str]
) -> Iterator[Refusal]:
    if inputs.has_formed and not steps and ABSENT not in waived:
        yield from unreachable_joiner_refusals(inputs)
    yield from user_refusals(inputs, steps)
    yield from consumer_refusals(inputs, steps)


def warnings(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Advice]:
    wanted, observed, formed = inputs.wanted, inputs.observed, inputs.has_formed
    yield from returned_warnings(inputs)
    yield from unseen_warnings(inputs)
    if formed:
        yield from lost_warnings(inputs)
        yield from place_warnings(inputs)
    yield from given_warnings(wanted, inputs.recorded)
    yield from leaked_key_warnings(inputs)
    yield from source_warnings(inputs, formed=formed)
    yield from late_clock_warnings(observed)
    yield from authority_warnings(inputs.recorded, inputs.now)
    yield from rotation_warnings(inputs.recorded)
    yield from removal_warnings(inputs, steps)
    yield from client_warnings(inputs, steps)
    yield from consumer_warnings(inputs)
    yield from kubeadm_warnings(inputs)
    yield from user_warnings(inputs, steps)
    yield from tls_migration_warnings(inputs) if formed else hardware_warnings(wanted, observed)


def without_repetition(steps: Iterable[Step]) -> Iterator[Step]:
    """Several parts of a change may need the same program or service. Once is enough."""
    done: list[Step] = []
    for step in steps:
        if step in done:
            continue
        if Trait.ONCE_IS_ENOUGH in step.traits:
            done.append(step)
        yield step


def unfinished(wanted: ClusterSpec, agreed: Plan) -> tuple[str, ...]:
    """Members of the cluster file that do not vote after the plan, because their hosts cannot be
    reached."""
    last = agreed.steps[-1].leaves if agreed.steps else agreed.start
    voting = {name for name, state in last.states if state is MemberState.VOTING}
    return (
        tuple(member.name for member in wanted.members if member.name not in voting)
        if last.states
        else ()
    )


def voters_given_up(agreed: Plan) -> tuple[str, ...]:
    """Voters that leave because the cluster file does not contain them. The user confirms each by
    name.

    Replaced members were already named in the command, and removing a learner does no harm.
    """
    return tuple(
        each.step.member
        for each in agreed.steps
        if isinstance(each.step, RemoveMember)
        and each.step.member in agreed.start.voters
        and role_of(each.step.member) is not MemberRole.RETIRED
    )
