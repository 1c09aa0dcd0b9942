"""Joins observing, planning and applying into the operations that other workflows use."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from copy import replace
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.applying.engine import carry_out
from etcdpilot.libs.prompts import ask_in_own_thread
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import PLAN_AGAIN, Refused, StalePlanError
from etcdpilot.model.etcd.v2_api import REMOVED
from etcdpilot.model.plans.events import Done, Event, PlanBecameStale, Waiting
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.release_steps import CheckOldRelease, CheckStoredMembership
from etcdpilot.model.steps.step_facts import Trait, hosts_with_trait
from etcdpilot.model.steps.steps import SaveSnapshot
from etcdpilot.observing.state_reading import remember_identity
from etcdpilot.planning.checks.given import missing_file_refusals
from etcdpilot.planning.converge.revocation_changes import unlisted_warnings
from etcdpilot.state.schedules import missing_schedules
from etcdpilot.state.user_passwords import password_of
from etcdpilot.state.watch_records import note_restarted
from etcdpilot.workflows.change.bootstrap import with_settled_bootstrap
from etcdpilot.workflows.change.planning_input import (
    look,
    look_at_whole_cluster,
    record_identity,
    record_member_ids,
)
from etcdpilot.workflows.change.returned_members import with_returned_hosts
from etcdpilot.workflows.context.backup_stores import open_with_login
from etcdpilot.workflows.context.cluster_context import (
    RELEASE,
    ClusterContext,
    LockedContext,
    journal_of,
)
from etcdpilot.workflows.context.machines import note_newcomers
from etcdpilot.workflows.context.time_limit import TIME_LIMIT

if TYPE_CHECKING:
    from etcdpilot.applying.executor import StepExecutor
    from etcdpilot.backups.saving import Saved
    from etcdpilot.drivers.member_volume import RejoinVolume
    from etcdpilot.model.plans.agreement import ComparedVoters
    from etcdpilot.state.journal import Journal

type SnapshotSaver = Callable[[ClusterContext], Awaitable[Saved | None]]

EMPTY = "empty"  # if waived, a new cluster is created beside backups of its name
STOPPING = Trait.MAY_COST_QUORUM | Trait.SWITCHES_FAILOVER


async def plan(context: ClusterContext, *, is_apply: bool = False) -> Plan:
    """Observe the cluster and plan `apply`. For a new cluster, choose its token first.

    Other commands use this plan too. They need only the passwords and certificates that their
    steps use. `is_apply`: the command is meant to roll out changes of these files, so a faulty one
    stops it. It also ends the watches that an earlier change has left open.
    """
    context = await with_settled_bootstrap(context)
    context = await with_returned_hosts(context)
    inputs = await look_at_whole_cluster(context)
    full_plan = plan_from_inputs(context, inputs, ends_watches=is_apply)
    if is_apply:
        full_plan = with_inputs_required(context, inputs, full_plan)
    if not inputs.has_formed:
        return await with_stored_backups(context, inputs, full_plan)
    if full_plan.start.quorum.holds:
        return full_plan
    from etcdpilot.workflows.change.former_start import after_former_start

    return after_former_start(context, inputs, full_plan)


def with_inputs_required(context: ClusterContext, inputs: PlanningInput, full_plan: Plan) -> Plan:
    """Refuse the plan if a provided certificate is missing, and raise SpecError for a password file
    that exists but cannot be used. Without its file, an existing user keeps its password."""
    wanted = context.wanted
    if wanted.auth is not None:
        for user in wanted.users:
            password_of(context.state, user)
    return replace(full_plan, refusals=full_plan.refusals or tuple(missing_file_refusals(inputs)))


async def with_stored_backups(
    context: ClusterContext, inputs: PlanningInput, first_start: Plan
) -> Plan:
    """Refuse a new, empty cluster while backups of its name may be those of a lost one.

    Its clients would take the empty data for the truth. The operator has asked its resource.
    """
    backup = context.wanted.backup
    has_store = (backup is not None and not backup.is_initial) or context.state.backups.exists()
    if not (has_store or context.wanted.abilities.has_timers):
        return first_start  # `up` need not load the code for stores
    from etcdpilot.workflows.context.store_survey import survey_stores_and_hosts

    # Hosts that still have their data need their state back, and no restore.
    hosts = () if first_start.refusals else inputs.observed.reachable
    survey = await survey_stores_and_hosts(context, hosts)
    advice = await survey.advice()
    if not advice:
        return first_start
    is_chosen = EMPTY in context.waived or context.wanted.is_from_resource
    if not is_chosen and await survey.may_be_lost(context.state):
        has = "has" if survey.has_backups else "may have"
        again = "" if survey.has_backups else "Run this again when that can be read."
        refusal = Refusal(
            f"{context.wanted.name} is not created empty, because it {has} backups.",
            "Its clients would find no keys, and write new ones that no restore can merge.",
            Remedy(advice, again, "For an empty cluster:", Command("apply --empty")),
            "TOOL-004",
        )
        return first_start.with_refusals(refusal)
    warning = "This creates an empty cluster. " + advice
    return replace(first_start, warnings=(warning, *first_start.warnings))


async def prepare(context: ClusterContext, agreed: Plan) -> None:
    """Get what the steps need: the passphrase of the CAs, and the release of etcd.

    Raises SpecError if one is missing. No host is changed.
    """
    from etcdpilot.applying.ca_signer import unlock
    from etcdpilot.applying.installing import fetch_programs

    await ask_in_own_thread(lambda: unlock(agreed, context.wanted, context.state))
    is_new = not context.identity.formed
    await fetch_programs(agreed, context.wanted, context.hosts, is_new_cluster=is_new)


async def check_before_edit(context: ClusterContext, agreed: Plan, before: ClusterSpec) -> None:
    """Run an upgrade's checks, before the cluster file is written.

    They look for the releases that members must start with first, unsafe leases and v2 data. If
    one fails, the fix is another change, which needs the file as it was `before`.
    """
    from etcdpilot.applying.installing import fetch_previous_programs
    from etcdpilot.applying.next_release import require_safe_leases
    from etcdpilot.applying.v2_data import require_no_v2_data

    if before.source != context.wanted.source:
        await fetch_previous_programs(agreed, context.wanted, context.hosts)
    if before.version is None or before.version.line >= REMOVED:
        return  # the step says how to set the file back
    for step in agreed.bare_steps:
        if isinstance(step, CheckOldRelease) and agreed.start.quorum.holds:
            await require_safe_leases(step, context.wanted, context.connection)
        if not isinstance(step, CheckStoredMembership):
            continue
        for name in step.members:
            if agreed.start.is_voting(name):
                await require_no_v2_data(name, context.wanted, context.hosts, context.clock)


async def apply(
    context: LockedContext,
    agreed: Plan,
    require_going_on: Callable[[int, int], None] | None = None,
    show: Callable[[Event], None] = lambda event: None,
    *,
    compared: ComparedVoters | None = None,
    own_units: dict[str, list[FileToWrite]] | None = None,
    volumes: Mapping[str, RejoinVolume] | None = None,
    is_automatic: bool = False,
    save_snapshot: SnapshotSaver | None = None,
) -> AsyncGenerator[Event]:
    """Carry out the steps of an agreed plan, and yield an event as each begins and ends.

    Hold the lock (`cluster_lock.py`) from before planning until this has ended. For
    `require_going_on` and `show`, see `applying.engine.carry_out`. Raises StalePlanError, after its
    event, if the cluster is not as the next step expects.
    """
    context = context.for_plan(agreed)
    recorded = load_records(context, agreed)
    await prepare(context, agreed)  # its work in the background goes on during the imports
    context.state.keep_assumed()
    note_newcomers(context.wanted, context.state)
    executor = make_executor(context, recorded, journal_of(context, is_automatic=is_automatic))
    executor.compared = compared or executor.compared
    executor.volumes = volumes or {}
    executor.save_snapshot = partial(save_snapshot, context) if save_snapshot else None
    if own_units is not None:
        executor.own_units = own_units
    executor.begin(agreed)

    def after_step(done: int, steps: int) -> None:
        """Raise an error between two steps if a stop was requested, or the time limit is near."""
        if require_going_on is not None:
            require_going_on(done, steps)
        TIME_LIMIT.require_time(agreed, done)

    async def roll_back_if_ended(stale: PlanBecameStale) -> None:
        """Roll back a changed member that has exited, which may be why the plan is stale."""
        executor.show_wait = lambda awaited: show(Waiting(stale.number, stale.step, awaited))
        await executor.roll_back_if_ended()

    try:
        with TIME_LIMIT.postponed():
            async for event in carry_out(agreed, executor, after_step, show):
                if isinstance(event, Done):
                    event = replace(event, kept_at=executor.kept_at, snapshot=executor.snapshot)
                    note_restarted(context.state, hosts_with_trait([event.step], Trait.RESTARTS))
                if isinstance(event, PlanBecameStale):
                    await roll_back_if_ended(event)
                    yield event
                    raise stale_plan_error(event)
                yield event
        executor.finish()
    finally:
        if context.lock is not None:
            context.lock.end()


def load_records(context: LockedContext, agreed: Plan) -> RecordedState:
    """Load the records of the state directory that the steps of this plan need.

    A plan that only stops members gets only the identity, so that it works with damaged records.
    """
    traits = [step.traits for step in agreed.bare_steps]
    only_stops = all(each & STOPPING and Trait.ENDS_CLUSTER not in each for each in traits)
    if only_stops:
        return remember_identity(context.identity)
    return record_identity(context)


def make_executor(
    context: LockedContext, recorded: RecordedState, journal: Journal
) -> StepExecutor:
    """Return an executor that works on this cluster, under its lock."""
    from etcdpilot.applying.executor import StepExecutor
    from etcdpilot.workflows.change.cluster_lock import tell_on_stderr

    executor = StepExecutor(
        context.wanted,
        context.hosts,
        context.state,
        journal,
        context.clock,
        context.connection,
        recorded,
    )
    executor.open_store = partial(open_with_login, wanted=context.wanted, root=context.state.root)
    executor.tell = tell_on_stderr
    executor.lock = context.lock
    executor.is_repair = bool(context.repair_id)
    executor.installed = context.installed
    return executor


def stale_plan_error(event: PlanBecameStale) -> StalePlanError:
    """Explain how the cluster differs from what a step expected."""
    return StalePlanError(
        f"The cluster changed before step {event.number}, so this step was not carried out.",
        why=f"The plan expected: {event.relied_on}. Now: {event.observed}.",
        remedy=PLAN_AGAIN,
    )


async def start(context: ClusterContext) -> Plan:
    """Plan `up`: build a new local cluster, or start the stopped members of one that exists.

    Other changes are left to `apply`, in `Plan.waiting`, except mere housekeeping when nothing
    is to start. Raises Refused for a cluster on real hosts that does not exist yet.
    """
    from etcdpilot.planning.commands.up_plan import is_housekeeping, start_plan

    context = await with_settled_bootstrap(context)
    inputs = await look_at_whole_cluster(context)
    full_plan = plan_from_inputs(context, inputs)
    if not inputs.has_formed:
        if context.wanted.abilities.is_created_by_up:
            return await with_stored_backups(context, inputs, full_plan)
        raise Refused(
            f"{context.wanted.name} does not exist yet, and `up` cannot create it on other machines.",
            why="`up` starts stopped members, and creates new clusters on this machine only.",
            remedy=Remedy("To create it on its hosts:", Command("apply")),
            code="TOOL-004",
        )
    starting = start_plan(inputs)
    if not starting.steps and is_housekeeping(full_plan):
        return full_plan
    return replace(starting, waiting=full_plan)


async def stop(context: ClusterContext) -> Plan:
    """Plan to stop every member. Their data stays."""
    from etcdpilot.planning.commands.restart_plans import stop_plan

    inputs = await look(context)
    # The next start needs all voters, also one that an interrupted command has just promoted.
    inputs = record_member_ids(context, inputs)
    return stop_plan(inputs, because="it was requested")


def plan_from_inputs(
    context: ClusterContext, inputs: PlanningInput, *, ends_watches: bool = False
) -> Plan:
    """Plan `apply`, and add the refusals and warnings that depend on files of this machine."""
    from etcdpilot.applying.installing import source_refusals
    from etcdpilot.planning.commands.apply import plan as apply_plan

    full_plan = apply_plan(
        with_trusted_cas(context, inputs), context.waived, ends_watches=ends_watches
    )
    takes_snapshot = full_plan.has(SaveSnapshot)
    is_new_release = not inputs.recorded.formed or takes_snapshot
    warnings = [str(each) for each in context.warnings if is_new_release or each.path != RELEASE]
    schedule_warnings = (each.warning for each in missing_schedules(context.wanted, context.state))
    unlisted = unlisted_warnings(inputs, full_plan.bare_steps)
    return replace(
        full_plan,
        refusals=(*full_plan.refusals, *source_refusals(context.wanted, full_plan)),
        warnings=(*warnings, *schedule_warnings, *full_plan.warnings, *unlisted),
    )


def with_trusted_cas(context: ClusterContext, inputs: PlanningInput) -> PlanningInput:
    """Note in the inputs which user-provided certificates the running members would reject."""
    if context.wanted.tls.issuer.provided_files is not None:
        from etcdpilot.observing.certificates.given_certificates import with_trust

        recorded = with_trust(inputs.recorded, context.wanted, context.state.root, inputs.observed)
        inputs = replace(inputs, recorded=recorded)
    return inputs
