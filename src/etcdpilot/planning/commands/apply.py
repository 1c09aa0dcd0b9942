"""Plans `apply`: compares the desired and the observed state."""

from collections.abc import Iterable, Iterator
from copy import replace
from itertools import chain

from etcdpilot.model.advice import Advice
from etcdpilot.model.member_refs import MemberRole, retired, role_of
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks import lifetimes
from etcdpilot.planning.checks.certificate_needs import (
    open_peer_refusals,
    source_refusals,
    source_warnings,
    unaccepted_peer_refusals,
)
from etcdpilot.planning.checks.clocks import late_clock_warnings
from etcdpilot.planning.checks.data_checks import data_refusals, lost_warnings, place_warnings
from etcdpilot.planning.checks.file_differences import option_refusals
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.given import (
    given_refusals,
    given_warnings,
    installed_refusals,
    kept_key_warnings,
    leaked_key_warnings,
)
from etcdpilot.planning.checks.ownership_checks import unreachable_refusals, unseen_warnings
from etcdpilot.planning.checks.revocation_checks import unenforced_refusals
from etcdpilot.planning.checks.scattered import new_address_refusals
from etcdpilot.planning.checks.stops import deleted_data_warnings
from etcdpilot.planning.checks.systems import read_only_refusals, unfit_system_refusals
from etcdpilot.planning.checks.version_checks import version_refusals
from etcdpilot.planning.commands import up_plan
from etcdpilot.planning.commands.space_plans import disarm_steps
from etcdpilot.planning.converge import new_cluster
from etcdpilot.planning.converge.consumer_changes import (
    consumer_changes,
    consumer_refusals,
    consumer_warnings,
    with_consumers,
)
from etcdpilot.planning.converge.consumer_restart_order import with_held_patroni_retried
from etcdpilot.planning.converge.encryption import (
    first_renewal,
    tls_migration_refusals,
    tls_migration_warnings,
)
from etcdpilot.planning.converge.existing_cluster import change_steps, drift_warnings
from etcdpilot.planning.converge.file_diffs import file_changes
from etcdpilot.planning.converge.kubeadm_endpoints import kubeadm_updates, kubeadm_warnings
from etcdpilot.planning.converge.membership_refusals import (
    ABSENT,
    changes_client_urls,
    client_warnings,
    membership_refusals,
    removal_warnings,
    unreachable_joiner_refusals,
)
from etcdpilot.planning.converge.repair_first import (
    WHOLE,
    before_other_removals,
    repair_first,
    without_failed_successors,
)
from etcdpilot.planning.converge.returned_member_stops import (
    once_set_aside,
    returned_refusals,
    returned_warnings,
    set_aside_steps,
)
from etcdpilot.planning.converge.snapshot_timers import (
    schedule_warnings,
    timers_last,
    with_member_schedules,
)
from etcdpilot.planning.converge.user_changes import user_refusals, user_warnings, with_users
from etcdpilot.planning.converge.watch_restarts import watch_warnings, with_watches_ended


def plan(
    inputs: PlanningInput, waived: frozenset[str] = frozenset(), *, ends_watches: bool = False
) -> Plan:
    """Plan all steps from the observed to the desired state.

    After an interruption, a new plan has the remaining steps. `waived` names the checks to skip:
    REDUCED_REDUNDANCY, ABSENT or WHOLE. With `ends_watches`, it also has the restarts that an
    earlier change has left open when it took access away.
    """
    without_steps = plan_of(inputs)
    if without_steps.refusals:  # for example, the hosts belong to another cluster
        return without_steps
    if inputs.wanted.abilities.follows_manager:
        from etcdpilot.planning.commands.kubeadm_plans import upkeep_plan

        return upkeep_plan(inputs)
    return converging_plan(inputs, waived, ends_watches=ends_watches)


def converging_plan(
    inputs: PlanningInput, waived: frozenset[str], *, ends_watches: bool = False
) -> Plan:
    """Plan a cluster whose members etcdpilot manages.

    The inputs are checked before any step is chosen, so the steps can rely on them. A plan may
    cover only what must come first, such as a repair. It then `continues`: the rest is planned from
    a new observation, and not from a guess.
    """
    if refused := plan_if_refused(inputs, waived):
        return refused
    if removal := without_failed_successors(inputs):
        return removal
    if preliminary := preliminary_plan(inputs):
        return preliminary

    on_members = member_steps(inputs)
    steps = with_dependent_steps(inputs, on_members)
    if unreachable := missing_host_refusals(inputs):
        return plan_of(inputs, refusals=(*unreachable, *new_system_refusals(inputs)))
    refusals = last_refusals(inputs, steps, waived)
    opt_outs = up_plan.opt_outs_of_a_move(inputs)
    steps = timers_last(with_watches_ended(inputs, steps, resumes=ends_watches, without=opt_outs))
    cautions = chain(warnings(inputs, steps), watch_warnings(inputs, steps, resumes=ends_watches))
    planned = plan_of(inputs, steps, refusals, cautions, without=opt_outs)

    if WHOLE in waived and inputs.has_formed and not planned.refusals:
        planned = before_other_removals(on_members, inputs) or planned
    planned = repair_first(planned, inputs)
    planned = up_plan.before_member_list(planned, inputs)
    return with_differences(planned, inputs, steps)


def plan_if_refused(inputs: PlanningInput, waived: frozenset[str]) -> Plan | None:
    """Check the inputs, and return a plan with their refusals, or None if there are none.

    Unless the change of members itself is refused, a repair that can come first is returned
    instead.
    """
    formed = inputs.has_formed
    member_refusals = (*returned_refusals(inputs), *membership_refusals(inputs, waived))
    refusals = [
        *member_refusals,
        *tls_migration_refusals(inputs),
        *data_refusals(inputs, formed=formed),
        *given_refusals(inputs),
        *installed_refusals(inputs),
        *option_refusals(inputs, formed=formed),
    ]
    if formed:
        refusals += lifetimes.untrusted_refusals(inputs)
        refusals += unaccepted_peer_refusals(inputs)
        refusals += version_refusals(inputs)
        refusals += unenforced_refusals(inputs)
    else:
        refusals += open_peer_refusals(inputs.wanted)
        refusals += source_refusals(inputs)
        refusals += new_cluster.room_refusals(inputs.wanted, inputs.observed)
    if not refusals:
        return None
    if not formed:  # the user can then correct all hosts at once
        refusals += (*missing_host_refusals(inputs), *new_system_refusals(inputs))
    refused = plan_of(inputs, refusals=refusals)
    return refused if member_refusals else repair_first(refused, inputs)


def preliminary_plan(inputs: PlanningInput) -> Plan | None:
    """Plan what the members need to reach each other, because all other steps need their quorum.

    That is a renewal of certificates on the way to http, or a start at the addresses that the
    members still know. The plan is refused if all have new addresses. Returns None for a new
    cluster, or if nothing must come first.
    """
    if not inputs.has_formed:
        return None
    if renewal := first_renewal(inputs):
        return renewal
    if up_plan.would_not_meet(inputs):
        starting = up_plan.start_plan(up_plan.at_old_addresses(inputs))
        if starting.steps:
            return replace(
                starting, warnings=(*starting.warnings, up_plan.STARTS_FIRST), continues=True
            )
    if refusals := tuple(new_address_refusals(inputs)):
        return plan_of(inputs, refusals=refusals)
    return None


def member_steps(inputs: PlanningInput) -> tuple[Step, ...]:
    """Return the steps that build or change the members.

    Outdated data on hosts that have come back is set aside first, so that no step starts with it.
    """
    if not inputs.has_formed:
        return tuple(new_cluster.first_start_steps(inputs))
    steps = list(set_aside_steps(inputs))
    steps += change_steps(once_set_aside(inputs))
    steps += disarm_steps(inputs)
    return tuple(without_repetition(steps))


def with_dependent_steps(inputs: PlanningInput, steps: tuple[Step, ...]) -> tuple[Step, ...]:
    """Add the steps for backup schedules, consumers, users and kubeadm's configuration.

    Schedules come before authentication is enabled, after which backups need other certificates.
    """
    steps = with_member_schedules(inputs, steps)
    steps = with_consumers(inputs, steps)
    steps = with_users(inputs, steps)
    steps = with_held_patroni_retried(inputs, steps)
    return (*steps, *kubeadm_updates(inputs))


def missing_host_refusals(inputs: PlanningInput) -> tuple[Refusal, ...]:
    """Refuse a first start unless all hosts answer, and any other change if none does."""
    if inputs.has_formed and inputs.observed.reachable:
        return ()
    return tuple(unreachable_refusals(inputs.wanted.names, inputs.observed))


def new_system_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse the unfit systems of a new cluster, for a plan that is refused before it has steps."""
    if not inputs.has_formed:
        yield from unfit_system_refusals(inputs, inputs.wanted.names)
        yield from read_only_refusals(inputs, inputs.wanted.names)


def with_differences(planned: Plan, inputs: PlanningInput, steps: tuple[Step, ...]) -> Plan:
    """Add to a plan how its steps change files and client URLs, for the user to read."""
    if not planned.steps:
        return planned
    if planned.continues:
        steps = tuple(planned.bare_steps)
    changes = (*file_changes(inputs, steps), *consumer_changes(steps, inputs))
    return replace(planned, changes=changes, new_client_urls=changes_client_urls(inputs, steps))


def last_refusals(
    inputs: PlanningInput, steps: tuple[Step, ...], waived: frozenset[str]
) -> Iterator[Refusal]:
    """Yield the refusals that can be known only once the steps are chosen."""
    if inputs.has_formed and not steps and ABSENT not in waived:
        yield from unreachable_joiner_refusals(inputs)
    yield from user_refusals(inputs, steps)
    yield from consumer_refusals(inputs, steps)


def warnings(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Advice]:
    """Yield what the user should know before agreeing to these steps."""
    wanted = inputs.wanted
    observed = inputs.observed
    formed = inputs.has_formed
    yield from returned_warnings(inputs)
    yield from unseen_warnings(inputs)
    if formed:
        yield from lost_warnings(inputs)
        yield from deleted_data_warnings(inputs)
        yield from place_warnings(inputs)
        yield from drift_warnings(inputs)
    yield from given_warnings(inputs.recorded)
    yield from leaked_key_warnings(inputs)
    yield from kept_key_warnings(wanted, steps)
    yield from source_warnings(inputs, formed=formed)
    yield from late_clock_warnings(observed)
    yield from lifetimes.authority_warnings(inputs.recorded, inputs.now)
    yield from lifetimes.rotation_warnings(inputs.recorded)
    yield from removal_warnings(inputs, steps)
    yield from client_warnings(inputs, steps)
    yield from consumer_warnings(inputs)
    yield from kubeadm_warnings(inputs)
    yield from user_warnings(inputs, steps)
    yield from schedule_warnings(inputs, steps)
    if formed:
        yield from tls_migration_warnings(inputs)
    else:
        yield from new_cluster.hardware_warnings(wanted, observed)


def without_repetition(steps: Iterable[Step]) -> Iterator[Step]:
    """Drop repetitions of those steps that need to run only once.

    The first stays, since later steps may need it.
    """
    done: list[Step] = []
    for step in steps:
        if step in done:
            continue
        if Trait.ONCE_IS_ENOUGH in step.traits:
            done.append(step)
        yield step


def unfinished(wanted: ClusterSpec, agreed: Plan) -> tuple[str, ...]:
    """Name the cluster file's members that do not vote after the plan, whatever the reason.

    Usually their hosts are unreachable. There are none if no member list is known.
    """
    if not agreed.end.states:
        return ()
    return tuple(each.name for each in wanted.members if not agreed.end.is_voting(each.name))


def voters_given_up(agreed: Plan) -> tuple[str, ...]:
    """Name the voters that leave because the cluster file does not contain them.

    The user confirms each by name. Replaced members were already named in the command, and removing
    a learner does no harm.
    """
    voters = agreed.start.voters
    given_up = []
    for name in (step.member for step in agreed.steps_of(RemoveMember)):
        is_replaced = role_of(name) is MemberRole.RETIRED or retired(name) in voters
        if name in voters and not is_replaced:
            given_up.append(name)
    return tuple(given_up)
