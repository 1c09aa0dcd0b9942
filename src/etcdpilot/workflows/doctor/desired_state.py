"""Compares an observed cluster with its cluster file and its state directory."""

import re
from collections.abc import Iterator
from copy import replace

from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    DesiredState,
    EditedStart,
    MemberEvidence,
)
from etcdpilot.model.spec.cluster_spec import Roster
from etcdpilot.model.spec.users import AuthObservation
from etcdpilot.model.state.auth_differences import AuthDifferences, auth_differences
from etcdpilot.model.state.installed import FileRole, StartFile
from etcdpilot.model.state.observation import EtcdObservation, Observation
from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.observing.members.etcd_users import ask_whether_enabled, with_other_passwords
from etcdpilot.observing.members.signs import first_inquiry, membership
from etcdpilot.observing.members.silent_members import without_waiting_again
from etcdpilot.planning.checks.data_checks import missing_or_old_data
from etcdpilot.planning.checks.file_differences import lasting_lines, setting_lines
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.stopped import stopped_members
from etcdpilot.planning.commands.open_operations import operation_refusals
from etcdpilot.planning.commands.rotation_plan import lacks_backup_of_new_cas
from etcdpilot.planning.converge.new_cluster import hardware_shortcomings
from etcdpilot.planning.converge.revocation_changes import list_faults
from etcdpilot.planning.converge.snapshot_timers import missing_snapshots, refused_snapshots
from etcdpilot.planning.converge.watch_restarts import open_watches
from etcdpilot.releases.local_binaries import has_own_directory
from etcdpilot.rendering.process_options import options_in_force
from etcdpilot.state.journal import unfinished_step
from etcdpilot.state.restores import last_restore
from etcdpilot.state.runs import runs, stopped_by_down
from etcdpilot.workflows.change.lost_hosts import notice_returns
from etcdpilot.workflows.change.operation_guard import binding_operations
from etcdpilot.workflows.change.planning_input import with_doubtful_data, with_users_observed
from etcdpilot.workflows.change.revocation_records import with_whole_list
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.doctor.look import Look, ObservedHosts
from etcdpilot.workflows.doctor.own_hosts import observed_once

PLACE_SETTING = re.compile(r"""^(ETCD_\w+_(?:DIR|FILE|URLS))=["']?([^"'\r\n]+)""", re.M)


async def comparison(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Plan as `apply` would from these answers and hosts, and add what that shows."""
    context, seen = look.context, await observed_once(look)
    observed = await with_doubtful_data(
        context, as_observation(context.wanted.roster, evidence, seen)
    )
    inputs = PlanningInput(context.wanted, observed, seen.recorded, evidence.now, seen.files)
    inputs = with_whole_list(context.state.draft(), inputs)
    with without_waiting_again(evidence.members):
        inputs = look.inputs = await with_users_observed(context, inputs)
        auth = await compare_auth(context, inputs)
    desired = desired_state(context, inputs, auth)
    if not inputs.has_formed:
        from etcdpilot.workflows.context.store_survey import survey_stores_and_hosts

        survey = await survey_stores_and_hosts(context, observed.reachable)
        desired = replace(desired, stored_backups=await survey.advice())
    notice_returns(context, inputs)
    returned = {member.name: member for member in reversed(evidence.returned)}  # answers count most
    return replace(
        evidence,
        desired=desired,
        stops=tuple(stop for stop in seen.recorded.stops if stop[0] in stopped_members(inputs)),
        down_at=None if observed.etcd.answers else stopped_by_down(context.state.root),
        edited_starts=tuple(edited_starts(inputs)),
        returned=tuple(returned[name] for name in sorted(returned)),
    )


def as_observation(roster: Roster, evidence: ClusterEvidence, seen: ObservedHosts) -> Observation:
    """Convert the evidence of `doctor` into the observation that a planner takes."""
    statuses = tuple((member.name, status_for_plan(member)) for member in evidence.members)
    alarms = evidence.alarms.value if isinstance(evidence.alarms, Known) else ()
    etcd = EtcdObservation(evidence.entries, statuses, alarms)
    inquiry = first_inquiry(roster, etcd, seen.recorded, seen.hosts)
    return Observation(seen.hosts, etcd, membership(roster, etcd, seen.recorded, inquiry))


def status_for_plan(member: MemberEvidence) -> Known[MemberStatus] | Unknown:
    """Return the member's status, or for a voter that answers no read, why it does not.

    A plan counts a voter as running only if it answers a linearizable read.
    """
    if member.is_voter and isinstance(member.read, Unknown):
        return member.read
    return member.status


def desired_state(
    context: ClusterContext, inputs: PlanningInput, auth: AuthDifferences | None
) -> DesiredState:
    """Compare the cluster with its cluster file and its state directory.

    The result has the plan that `apply` would make, unfinished operations, lost data and drift.
    While a `destroy` or the takeover of a chart is open, the plan has only the refusal for that.
    """
    from etcdpilot.planning.commands.apply import plan as apply_plan
    from etcdpilot.state.restores import begun

    unfinished = unfinished_step(context.state)
    run = next(runs(context.state.root, 1), None)
    is_changing = (run is not None and run.running) or context.state.store.holder() is not None
    restore, problem = begun(context.state), context.state.store.problem()
    binding = list(binding_operations(context.state, inputs.observed.membership))
    started = [x for x in context.state.operations() if x.restore and x.restore.started]
    destroying = [each for each in binding if each.kind is OperationKind.DESTROY]
    moving_in = [each for each in binding if each.kind is OperationKind.MOVE_IN]
    refusals = operation_refusals("apply", context.wanted.name, destroying or moving_in)
    if refusals:
        without: OptOuts = {"ownership": "`destroy` has removed some of the markers that show it."}
        plan = plan_of(inputs, refusals=refusals, without=without)
    else:
        plan = apply_plan(inputs)
    refused = refused_snapshots(inputs) if auth and auth.is_only_in_etcd else None
    return DesiredState(
        plan=plan,
        auth=auth,
        exists=inputs.has_formed,
        being_destroyed=bool(destroying),
        restoring=restore.verb if restore else "",
        unfinished=(*binding, *started),
        zones=tuple((member.name, member.zone) for member in context.wanted.members),
        lost=tuple(missing_or_old_data(inputs).items()) if inputs.has_formed else (),
        hardware=tuple(hardware_shortcomings(context.wanted, inputs.observed)),
        drift=tuple(drift_of_places(inputs)),
        needs_directory=has_own_directory(context.wanted),
        interrupted="" if is_changing else unfinished,
        is_changing=is_changing,
        state_problem=(problem.what, problem.why, problem.advice) if problem else None,
        gateway_users=tuple(x.title for x in context.wanted.consumers if x.program.uses_http),
        open_watches=open_watches(inputs),
        list_faults=tuple(list_faults(inputs)),
        consumers_left=tuple(
            inputs.recorded.consumer_restarts.of(context.wanted.consumers).problems()
        ),
        lacks_backup_of_new_cas=lacks_backup_of_new_cas(inputs.recorded),
        missing_snapshots=refused or missing_snapshots(inputs, [each.step for each in plan.steps]),
    )


def drift_of_places(inputs: PlanningInput) -> Iterator[tuple[str, str, str, str]]:
    """Yield each path or URL that a member's files on its host set unlike the cluster file.

    Each item is the member, the variable, its value on the host, and the wanted value.
    """
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        for file in inputs.files[member.name]:
            actual = host.file(file.path)
            wanted = dict(PLACE_SETTING.findall("\n".join(setting_lines(file))))
            for name, value in PLACE_SETTING.findall(actual.text if actual else ""):
                if value != wanted.get(name, value):
                    yield member.name, name, value, wanted[name]


async def compare_auth(context: ClusterContext, inputs: PlanningInput) -> AuthDifferences | None:
    """Return how etcd's authentication differs from the cluster file, or None if it does not.

    If the users could not be read, it compares only whether authentication is enabled. If that
    cannot be asked either, as without a quorum, the result is None too.
    """
    wanted, users, connection = context.wanted, inputs.observed.users, context.connection
    if isinstance(users, Known):
        others = await with_other_passwords(wanted, users.value, connection, context.state)
        return auth_differences(wanted.auth, users.value, was_enabled=False, other_passwords=others)
    if not inputs.observed.membership.quorum.holds:
        return None
    enabled = await ask_whether_enabled(connection)
    if enabled is None or (wanted.auth is not None and wanted.auth.enabled == enabled):
        return None
    observed, restore = AuthObservation(enabled), last_restore(context.state)
    source = restore.source if restore else None
    if source is not None and source.auth_was_enabled != source.auth_enabled == enabled:
        # The last restore has switched it.
        return auth_differences(wanted.auth, observed, was_enabled=not enabled)
    differences = auth_differences(wanted.auth, observed, was_enabled=False)
    return differences and replace(differences, by_hand=wanted.auth is None)


def edited_starts(inputs: PlanningInput) -> Iterator[EditedStart]:
    """Yield the running members whose unit or environment file differs from the cluster file.

    A file that they use and that is missing counts as a difference too.
    """
    if not inputs.wanted.abilities.has_shell:
        return
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        wanted = {each.path: each for each in inputs.files[member.name]}
        service = host.file(host.service.fragment)
        if not host.runs or service is None or service.path not in wanted:
            continue
        role = FileRole.UNIT if service.path.endswith(".service") else FileRole.SHELL
        files = [StartFile(service.path, role, service.text)]
        used = set(options_in_force(host).values())
        if (path := member.paths.env_file) in wanted and path in service.text:
            used.add(path)
            if variables := host.file(path):
                files.append(StartFile(path, FileRole.ENVIRONMENT, variables.text))
        missing = []
        for used_path in sorted(used & wanted.keys()):
            is_named = any(used_path in file.text for file in files)
            if is_named and host.file(used_path) is None:
                missing.append(used_path)
        if missing or any(
            lasting_lines(file.text) != setting_lines(wanted[file.path]) for file in files
        ):
            yield EditedStart(member.name, tuple(files), tuple(missing), member.paths.data)
