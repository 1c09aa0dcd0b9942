"""Finds out what is wrong with a cluster. Changes nothing."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import quorum_of, standing
from etcdpilot.diagnosing.data import different_data, different_revisions, raised
from etcdpilot.diagnosing.gaps import gaps
from etcdpilot.diagnosing.hosts import short_of_space
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.speed import election_witness
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.codes.names import FORMER_HOST_RETURNED
from etcdpilot.model.etcd.answers import AlarmType, MemberStatus
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    DesiredState,
    HostEvidence,
    MemberEvidence,
)
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec, Roster
from etcdpilot.model.spec.users import AuthObservation
from etcdpilot.model.state.auth_differences import AuthDifferences, auth_differences
from etcdpilot.model.state.observation import EtcdObservation, HostObservation, Observation
from etcdpilot.model.state.operations import OperationKind
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.returned import ReturnedMember
from etcdpilot.observing.installed.consumers import (
    consumers_in,
    probes_in,
)
from etcdpilot.observing.members.client_paths import try_names
from etcdpilot.observing.members.evidence import look_at_members
from etcdpilot.observing.members.membership import first_inquiry, known_members, membership
from etcdpilot.observing.members.signs import with_own_signs, with_reported_signs
from etcdpilot.observing.members.silent_members import without_waiting_again
from etcdpilot.state.records import IMPORTING
from etcdpilot.state.stopped_members import recorded_stops
from etcdpilot.workflows.change.failed_starts import again_after_restart, with_managed_starts
from etcdpilot.workflows.change.inventory import Inventory, is_in_doubt, with_copies
from etcdpilot.workflows.change.returned_members import (
    HOST_SECONDS,
    answering_on_left_hosts,
    look_at_old_hosts,
)
from etcdpilot.workflows.context.machines import left_machines
from etcdpilot.workflows.doctor.past_data import (
    note_detached,
    past_of_cluster,
    with_newest_looked_up,
)
from etcdpilot.workflows.doctor.running_change import running_change

if TYPE_CHECKING:
    from etcdpilot.model.plans.plans import PlanningInput
    from etcdpilot.model.reports.pods import PodsEvidence
    from etcdpilot.model.reports.port_access import PortAccess
    from etcdpilot.observing.certificates.member_hosts import Hosts
    from etcdpilot.workflows.context.cluster_context import ClusterContext

LOGIN_SECONDS = 5.0  # a report does not wait as long for a host as a change does
CERTIFICATES_EVERY = timedelta(minutes=5)
# Lines in a member's log about others that called it. They are not the reason why it stopped.
ABOUT_OTHERS = re.compile("rejected connection|request cluster ID mismatch")
PLACE_SETTING = re.compile(r"""^(ETCD_\w+_(?:DIR|FILE|URLS))=["']?([^"'\r\n]+)""", re.M)


async def with_names_and_elections(
    evidence: ClusterEvidence,
    known: ClusterEvidence | None,
    connection: ClusterConnection,
    context: ClusterContext | None = None,
) -> ClusterEvidence:
    """Repeated looks do this as seldom as they read the certificates."""
    if known is not None:
        return replace(evidence, client_names=known.client_names, elections=known.elections)
    if (context or evidence.installed) and election_witness(evidence):
        from etcdpilot.workflows.doctor.elections import read_elections

        evidence = replace(evidence, elections=await read_elections(evidence, context))
    return replace(evidence, client_names=tuple((await try_names(evidence, connection)).items()))


async def with_full_disks_searched(
    evidence: ClusterEvidence,
    known: ClusterEvidence | None,
    connection: ClusterConnection,
    context: ClusterContext | None = None,
) -> ClusterEvidence:
    if not short_of_space(evidence):
        return evidence
    from etcdpilot.workflows.doctor.full_disks import with_fillers

    return await with_fillers(Inventory(evidence, connection, context), known)


async def with_logs(
    evidence: ClusterEvidence,
    examining: Awaitable[ClusterEvidence],
    context: ClusterContext | None,
    *,
    deep: bool,
    is_for_repair: bool = False,
) -> ClusterEvidence:
    """Read the last hour of the logs while the members are examined.

    A repair ends NOSPACE first. Each refused write has its line, and none changes the cure.
    """
    if not (context or evidence.installed) or (is_for_repair and is_only_full(evidence)):
        return await examining
    from etcdpilot.workflows.doctor.last_hour import read_recent_logs

    examined, logs = await asyncio.gather(examining, read_recent_logs(evidence, context, deep=deep))
    return replace(examined, logs=logs)


def is_only_full(evidence: ClusterEvidence) -> bool:
    """Tell whether all members work, and NOSPACE is the only alarm."""
    alarms = {each.type for each in raised(evidence)}
    return alarms == {AlarmType.NOSPACE} and quorum_of(evidence).is_complete


async def ask_members(
    connection: ClusterConnection,
    roster: Roster | None = None,
    *,
    effort: Effort = Effort.BRIEF,
) -> ClusterEvidence:
    """Twice if their revisions differ: etcd does not read its revision and its log index at one
    moment."""
    found = await look_at_members(connection, roster, effort=effort)
    if any(different_revisions(found)):
        return await look_at_members(connection, roster, effort=effort)
    return found


async def diagnose_members(context: ClusterContext, *, effort: Effort = Effort.NONE) -> Diagnosis:
    """What the members of a cluster file say, without a look at their hosts: quick, and without
    logins."""
    from etcdpilot.observing.recorded_state import remember_identity

    evidence = await ask_members(context.connection, context.wanted.roster, effort=effort)
    recorded = remember_identity(context.identity)
    evidence = with_recorded_members(evidence, context.wanted.roster, recorded)
    evidence = replace(evidence, stops=recorded_stops(context.state))
    ports = await tried_ports(context, evidence, context.hosts.routes.around_closed_ports)
    evidence = replace(evidence, client_ports=ports, tunnels=context.hosts.routes.needed)
    return diagnosis_of(replace(evidence, managed=True, shown_manager=context.wanted.manager))


def with_recorded_members(
    evidence: ClusterEvidence, roster: Roster, recorded: RecordedState
) -> ClusterEvidence:
    """Without a quorum, members that run may give no member list. The records tell who is in it."""
    if isinstance(evidence.entries, Known) or not any(
        standing(each, evidence).runs_in_vain for each in evidence.members
    ):
        return evidence
    entries = known_members(roster, EtcdObservation(evidence.entries, ()), recorded)
    members = [replace(each, entry=entries.get(each.name)) for each in evidence.members]
    members = [with_own_signs(each, is_listed=False) for each in members]
    return replace(evidence, members=tuple(with_reported_signs(each, members) for each in members))


@again_after_restart
async def diagnose_cluster(
    context: ClusterContext,
    earlier: Diagnosis | None = None,
    *,
    effort: Effort | None = None,
    deep: bool = False,
    reads_volumes: bool = False,
    is_for_repair: bool = False,
) -> Diagnosis:
    """Of the cluster of a cluster file, including its hosts and the state directory.

    `reads_volumes`: it may create pods to read the data of members in Kubernetes.
    """
    from etcdpilot.model.plans.plans import PlanningInput
    from etcdpilot.observing.certificates.member_hosts import look_at_hosts
    from etcdpilot.observing.recorded_state import remember
    from etcdpilot.planning.checks.stopped import stopped_members
    from etcdpilot.planning.commands.open_operations import refusal_by
    from etcdpilot.platforms.member_files import all_files
    from etcdpilot.rendering.schedule import kept_schedules
    from etcdpilot.workflows.change.outdated_copies import find_outdatedness
    from etcdpilot.workflows.change.planning_input import (
        with_doubtful_data,
        with_provided,
        with_users_observed,
    )
    from etcdpilot.workflows.change.status import known_backups
    from etcdpilot.workflows.doctor.edited_starts import edited_starts

    if importing := context.state.read(IMPORTING):
        raise refusal_by(importing, context.wanted.name).error
    known = with_recent_certificates(earlier)
    backups = known_backups(context)
    recorded = with_provided(context, remember(context.state, context.identity))
    files = all_files(context.wanted, recorded)
    schedules = kept_schedules(context.wanted, recorded)
    asked = {name: (*each, *schedules.get(name, ())) for name, each in files.items()}
    left = left_machines(context.wanted, context.state)
    leaving = context.wanted.former if recorded.former_ids else ()
    context.hosts.login_seconds = scaled(LOGIN_SECONDS)
    looking = asyncio.ensure_future(
        look_at_hosts(context.wanted, asked, context.hosts, HOST_SECONDS)
    )
    pods = asyncio.ensure_future(pods_of_members(context.wanted))
    of_kubeadm = asyncio.ensure_future(findings_about_kubeadm(context.wanted, known))
    evidence, (certificates, unseen), old_hosts, elsewhere, hosts, outdated = await asyncio.gather(
        ask_members(
            context.connection, context.wanted.roster, effort=effort or effort_after(earlier)
        ),
        certificate_findings(context, known, looking),
        look_at_old_hosts(context, (*leaving, *left)),
        answering_on_left_hosts(context),
        looking,
        find_outdatedness(context, HOST_SECONDS),
    )
    observed = observation_of(context.wanted.roster, evidence, hosts, recorded)
    observed = await with_doubtful_data(context, observed)
    inputs = PlanningInput(context.wanted, observed, recorded, evidence.now, files)
    with without_waiting_again(evidence.members):
        inputs = await with_users_observed(context, inputs)
        auth = await compare_auth(context, inputs)
    if context.wanted.backup and observed.membership.quorum.holds:  # a mount can hang
        from etcdpilot.workflows.context.backup_stores import missing_directories

        missing = await missing_directories(context.wanted, context.state.root)
        backups = replace(backups, missing_stores=missing)
    if observed.membership.quorum.holds:
        backups = await with_newest_looked_up(backups)
    found = [(name, host.value) for name, host in hosts if isinstance(host, Known)]
    every_host = dict(found) | {machine.name: host for machine, host in old_hosts.items()}
    texts = {name: {file.path: file.text for file in host.files} for name, host in found}
    evidence = replace(
        with_recorded_members(evidence, context.wanted.roster, recorded),
        managed=True,
        stops=tuple((name, at) for name, at in recorded.stops if name in stopped_members(inputs)),
        wanted=context.wanted,
        shown_manager=context.wanted.manager,
        hosts=tuple(with_log(context.wanted, with_cause(name, host)) for name, host in hosts),
        consumers=tuple(x for name, each in texts.items() for x in consumers_in(name, each)),
        probes=tuple(x for name, each in texts.items() for x in probes_in(name, each)),
        desired=replace(
            desired_state(context, inputs),
            backups=backups,
            auth=auth,
            outdated=outdated,
            stored_backups="" if inputs.has_formed else await stored_backups(context),
        ),
        findings=(
            *certificates,
            *still_installed(old_hosts, context.wanted, recorded),
            *await of_kubeadm,
        ),
        client_ports=await tried_ports(context, evidence, context.hosts.routes.tunnels),
        edited_starts=tuple(edited_starts(inputs)),
        tunnels=context.hosts.routes.needed,
        returned=returned_members((*evidence.returned, *elsewhere), every_host, recorded),
        certificates_at=known.certificates_at if known else evidence.now,
        unseen_places=unseen,
        pods=await pods,
    )
    evidence = await with_names_and_elections(evidence, known, context.connection, context)
    examining = with_managed_starts(evidence, context, earlier)
    evidence, past = await asyncio.gather(
        with_logs(evidence, examining, context, deep=deep, is_for_repair=is_for_repair),
        past_of_cluster(evidence, context),
    )
    evidence = replace(evidence, past=past)
    note_detached(evidence, context.state)
    evidence = await with_full_disks_searched(evidence, known, context.connection, context)
    if is_in_doubt(evidence):
        evidence = await with_copies(
            evidence, context.connection, context, reads_volumes=reads_volumes
        )
    if deep:
        evidence = await look_deeper(evidence, context.connection)
    change = None if context.lock else running_change(context.state, evidence.now)
    return replace(diagnosis_of(evidence), inputs=inputs, change=change)


async def tried_ports(
    context: ClusterContext, evidence: ClusterEvidence, tunnelled: Collection[str]
) -> tuple[PortAccess, ...]:
    names = [each.name for each in evidence.members if each.answers and each.name in tunnelled]
    if not names:
        return ()
    from etcdpilot.workflows.doctor.firewalls import try_behind_tunnels

    return await try_behind_tunnels(context.hosts, names)


async def stored_backups(context: ClusterContext) -> Remedy:
    from etcdpilot.workflows.context.store_survey import survey_stores

    survey = await survey_stores(context.wanted, context.state.root)
    return await survey.advice()


async def pods_of_members(wanted: ClusterSpec) -> PodsEvidence | None:
    if wanted.pods is None:
        return None
    from etcdpilot.hosts.cluster_hosts import kube_of
    from etcdpilot.observing.pods.pod_reports import look_at_pods

    return await look_at_pods(kube_of(wanted.pods), wanted.name, wanted.pods)


async def findings_about_kubeadm(
    wanted: ClusterSpec, known: ClusterEvidence | None
) -> tuple[Finding, ...]:
    """Looked for as seldom as those about certificates, with which they are kept."""
    if known is not None or not any(each.is_static_pod for each in wanted.consumers):
        return ()
    from etcdpilot.workflows.change.kubeadm_config import look_for_findings

    return await look_for_findings(wanted)


def diagnosis_of(evidence: ClusterEvidence) -> Diagnosis:
    return Diagnosis(evidence, quorum_of(evidence), diagnose(evidence), tuple(gaps(evidence)))


def observation_of(
    roster: Roster, evidence: ClusterEvidence, hosts: Hosts, recorded: RecordedState
) -> Observation:
    """As for a plan: a member counts as running if it answers a read."""
    statuses = tuple((each.name, agreed_status(each)) for each in evidence.members)
    alarms = evidence.alarms.value if isinstance(evidence.alarms, Known) else ()
    etcd = EtcdObservation(evidence.entries, statuses, alarms)
    inquiry = first_inquiry(roster, etcd, recorded, hosts)
    return Observation(hosts, etcd, membership(roster, etcd, recorded, inquiry))


def agreed_status(member: MemberEvidence) -> Known[MemberStatus] | Unknown:
    if member.is_voter and isinstance(member.read, Unknown):
        return member.read
    return member.status


def with_log(wanted: ClusterSpec, host: HostEvidence) -> HostEvidence:
    from etcdpilot.platforms.registry import platform_of

    return replace(host, log=platform_of(wanted).log_command(wanted.machine(host.name)))


def with_cause(name: str, host: Known[HostObservation] | Unknown) -> HostEvidence:
    """Add the reason from the log if the member does not run."""
    if isinstance(host, Unknown):
        return HostEvidence(name, host)
    host = Known(replace(host.value, files=()))  # some of them hold passwords
    if host.value.process is not None:
        return HostEvidence(name, host)
    from etcdpilot.observing.starts.causes import (
        Outlook,
        etcds_own,
        explained,
        for_member,
        words_of,
    )
    from etcdpilot.observing.starts.log_endings import last_run

    lines = etcds_own(last_run(host.value.service.log_tail))
    about_it = [line for line in lines if not ABOUT_OTHERS.search(words_of(line))]
    cause = explained(about_it)
    if cause.outlook is Outlook.HIDES_ANOTHER:
        return HostEvidence(name, host)
    return HostEvidence(name, host, cause.sentence, for_member(cause.todo, name))


def desired_state(context: ClusterContext, inputs: PlanningInput) -> DesiredState:
    from etcdpilot.planning.checks.data import missing_or_old_data
    from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
    from etcdpilot.planning.commands.apply import plan as apply_plan
    from etcdpilot.planning.commands.open_operations import operation_refusals
    from etcdpilot.planning.converge.new_cluster import hardware_shortcomings
    from etcdpilot.releases.local_binaries import has_own_directory
    from etcdpilot.state.journal import unfinished_step
    from etcdpilot.state.restores import begun
    from etcdpilot.state.runs import runs
    from etcdpilot.workflows.change.open_operations import binding_operations

    unfinished = unfinished_step(context.state)
    run = next(runs(context.state.root, 1), None)
    is_changing = (run is not None and run.running) or context.state.store.holder() is not None
    restore, problem = begun(context.state), context.state.store.problem()
    binding = list(binding_operations(context.state, inputs.observed.membership))
    destroying = [each for each in binding if each.kind is OperationKind.DESTROY]
    moving_in = [each for each in binding if each.kind is OperationKind.MOVE_IN]
    refusals = operation_refusals("apply", context.wanted.name, destroying or moving_in)
    if refusals:
        without: OptOuts = {"ownership": "`destroy` has removed some of the markers that show it."}
        plan = plan_of(inputs, refusals=refusals, without=without)
    else:
        plan = apply_plan(inputs)
    return DesiredState(
        plan=plan,
        exists=inputs.has_formed,
        being_destroyed=bool(destroying),
        restoring=restore.verb if restore else "",
        zones=tuple((member.name, member.zone) for member in context.wanted.members),
        lost=tuple(missing_or_old_data(inputs).items()) if inputs.has_formed else (),
        hardware=tuple(hardware_shortcomings(context.wanted, inputs.observed)),
        drift=tuple(drift_of_places(inputs)),
        needs_directory=has_own_directory(context.wanted),
        interrupted="" if is_changing else unfinished,
        is_changing=is_changing,
        state_problem=(problem.what, problem.why, problem.advice) if problem else None,
        gateway_users=tuple(x.title for x in context.wanted.consumers if x.program.uses_http),
    )


def drift_of_places(inputs: PlanningInput) -> Iterator[tuple[str, str, str, str]]:
    """Yield the paths and URLs that differ between a host and the cluster file."""
    from etcdpilot.planning.checks.files import setting_lines

    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        for file in inputs.files[member.name]:
            there = host.file(file.path)
            wanted = dict(PLACE_SETTING.findall("\n".join(setting_lines(file))))
            for name, value in PLACE_SETTING.findall(there.text if there else ""):
                if value != wanted.get(name, value):
                    yield member.name, name, value, wanted[name]


async def compare_auth(context: ClusterContext, inputs: PlanningInput) -> AuthDifferences | None:
    from etcdpilot.observing.members.users import ask_whether_enabled, with_other_passwords
    from etcdpilot.state.restores import last_restore

    wanted, users, connection = context.wanted, inputs.observed.users, context.connection
    if isinstance(users, Known):
        others = await with_other_passwords(wanted, users.value, connection, context.state)
        return auth_differences(wanted.auth, users.value, was_enabled=False, other_passwords=others)
    if not inputs.observed.membership.quorum.holds:
        return None
    enabled = await ask_whether_enabled(connection)
    if enabled is None or (wanted.auth is not None and wanted.auth.enabled == enabled):
        return None
    found, restore = AuthObservation(enabled), last_restore(context.state)
    if (
        restore is not None
        and restore.source.auth_was_enabled != restore.source.auth_enabled == enabled
    ):
        return auth_differences(wanted.auth, found, was_enabled=not enabled)
    differences = auth_differences(wanted.auth, found, was_enabled=False)
    return differences and replace(differences, by_hand=wanted.auth is None)


def returned_members(
    answering: Iterable[ReturnedMember],
    hosts: Mapping[str, HostObservation],
    recorded: RecordedState,
) -> tuple[ReturnedMember, ...]:
    """Also those that do not answer, which only their data shows."""
    by_name = {
        name: ReturnedMember(name, host.data.cluster_id)
        for name, host in hosts.items()
        if host.data.cluster_id in recorded.former_ids
    }
    return tuple((by_name | {each.name: each for each in answering}).values())


def still_installed(
    hosts: Mapping[MemberSpec, HostObservation], wanted: ClusterSpec, recorded: RecordedState
) -> tuple[Finding, ...]:
    """Hosts that were off when their member left, and that still have its etcd. Those from before a
    restore have a finding of their own."""
    return tuple(
        Finding.warning(
            FORMER_HOST_RETURNED,
            machine.host,
            "The member on this host was removed from the cluster, but its etcd is still installed there.",
            "This etcd may wait for the other members at every boot, and then the host does not finish its boot.",
            Remedy("Remove it from this host:", Command("destroy --only-host {}", machine.host)),
        )
        for machine, host in hosts.items()
        if machine not in wanted.former
        and not isinstance(host.marker, Absent)
        and host.data.cluster_id not in recorded.former_ids
    )


def effort_after(earlier: Diagnosis | None) -> Effort:
    """Repeated looks read the keys as seldom as the certificates, or until a difference is gone."""
    if earlier is None or any(different_data(earlier.evidence)):
        return Effort.BRIEF
    return Effort.NONE if with_recent_certificates(earlier) else Effort.BRIEF


def with_recent_certificates(earlier: Diagnosis | None) -> ClusterEvidence | None:
    """The earlier evidence, if certificates were looked at recently. Members write a line into
    their logs each time."""
    if earlier is None or earlier.evidence.certificates_at is None:
        return None
    is_recent = datetime.now(UTC) - earlier.evidence.certificates_at < CERTIFICATES_EVERY
    return earlier.evidence if is_recent else None


async def certificate_findings(
    context: ClusterContext, known: ClusterEvidence | None, hosts: Awaitable[Hosts]
) -> tuple[tuple[Finding, ...], tuple[tuple[str, str], ...]]:
    """Those of `pki status`, and what it could not check. Hosts that did not answer are named
    elsewhere."""
    if known is not None:
        findings = tuple(each for each in known.findings if each.rule != FORMER_HOST_RETURNED)
        return findings, known.unseen_places
    if not (context.wanted.encrypted or context.wanted.adopted) and context.wanted.has_hosts:
        return (), ()
    from etcdpilot.workflows.pki import certificates

    report = await certificates.report(context, hosts)
    silent = {name for name, host in await hosts if isinstance(host, Unknown)}
    unseen = tuple(each for each in report.unseen if each[0] not in silent)
    return report.findings, unseen


async def look_deeper(evidence: ClusterEvidence, connection: ClusterConnection) -> ClusterEvidence:
    """Add the evidence of `doctor --deep`: a test write, and a scan of all keys."""
    import secrets

    from etcdpilot.applying.health import PREFIX, write_proof
    from etcdpilot.observing.keys.contents import look_at_contents

    if not any(isinstance(member.read, Known) for member in evidence.members):
        return replace(evidence, contents=Unknown("no member answers reads"))
    write = await write_proof(connection, PREFIX + secrets.token_hex(8))
    contents = await look_at_contents(connection.client(), only_sizes=False)
    return replace(evidence, write=write, contents=contents)
