"""Gathers the evidence about a cluster, and has the rules judge it. It changes no member.

`diagnose_cluster` is for a cluster with a cluster file. `external.py` shares the other steps.
"""

from __future__ import annotations

import asyncio
import re
import secrets
from collections.abc import Awaitable, Collection, Iterable, Mapping
from copy import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import quorum_of, standing, standings_of_voters
from etcdpilot.diagnosing.database.data import different_data, different_revisions
from etcdpilot.diagnosing.members.hosts import short_of_space
from etcdpilot.diagnosing.members.speed import election_witness
from etcdpilot.diagnosing.rules import diagnose as run_rules
from etcdpilot.diagnosing.summary.gaps import gaps
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import FORMER_HOST_RETURNED, UNTRUSTED_CERTIFICATE
from etcdpilot.model.etcd.answers import AlarmType, MemberStatus
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Absent, Known, Unknown, known_values
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.reports.diagnosis import Depth, Diagnosis
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    Consumer,
    DesiredState,
    HostEvidence,
    LivenessProbe,
    MemberEvidence,
    active_alarms,
)
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec, Roster
from etcdpilot.model.state.observation import EtcdObservation, HostObservation, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.returned import ReturnedMember
from etcdpilot.observing.installed.consumers import (
    consumers_in,
    probes_in,
)
from etcdpilot.observing.members.client_paths import gateway_users_by_keys, try_names
from etcdpilot.observing.members.evidence import look_at_members
from etcdpilot.observing.members.leader_calls import try_leader_calls
from etcdpilot.observing.members.membership import first_inquiry, known_members, membership
from etcdpilot.observing.members.signs import with_own_signs, with_reported_signs
from etcdpilot.observing.members.silent_members import without_waiting_again
from etcdpilot.planning.commands.open_operations import refusal_by
from etcdpilot.rendering.schedule import kept_schedules
from etcdpilot.state.records import IMPORTING
from etcdpilot.state.runs import stopped_by_down
from etcdpilot.state.stopped_members import recorded_stops
from etcdpilot.workflows.change.failed_starts import again_after_restart, with_managed_starts
from etcdpilot.workflows.change.known_backups import known_backups
from etcdpilot.workflows.change.lost_hosts import notice_returns
from etcdpilot.workflows.change.member_copies import MemberReader, is_in_doubt, with_copies
from etcdpilot.workflows.change.other_identity import outdated_identity
from etcdpilot.workflows.change.outdated_copies import find_outdatedness
from etcdpilot.workflows.change.returned_members import (
    HOST_SECONDS,
    answering_on_left_hosts,
    look_at_old_hosts,
)
from etcdpilot.workflows.context.machines import left_machines
from etcdpilot.workflows.doctor.consumer_logins import ConsumerLogin, read_logins, refused_logins
from etcdpilot.workflows.doctor.desired_state import compare_auth, desired_state
from etcdpilot.workflows.doctor.past_data import (
    note_detached,
    past_of_cluster,
)
from etcdpilot.workflows.doctor.running_change import running_change

if TYPE_CHECKING:
    from etcdpilot.model.reports.backups import Backups
    from etcdpilot.model.reports.pods import PodsEvidence
    from etcdpilot.model.reports.port_access import PortAccess
    from etcdpilot.observing.certificates.member_hosts import Hosts
    from etcdpilot.workflows.context.cluster_context import ClusterContext

LOGIN_SECONDS = 5.0  # a report does not wait as long for a host as a change does
CERTIFICATES_EVERY = timedelta(minutes=5)
# Lines in a member's log about others that called it. They are not the reason why it stopped.
ABOUT_OTHERS = re.compile("rejected connection|request cluster ID mismatch")


async def diagnose(
    context: ClusterContext,
    depth: Depth,
    earlier: Diagnosis | None = None,
    *,
    effort: Effort | None = None,
    is_for_repair: bool = False,
) -> Diagnosis:
    """Look at a cluster down to this depth, and judge what was seen."""
    from etcdpilot.workflows.doctor.external import diagnose_external_cluster

    deep = depth is Depth.DEEP
    if context.access is not None:
        diagnosis = await diagnose_external_cluster(
            context.access,
            context.wanted.name,
            earlier,
            effort=effort,
            deep=deep,
            probes_ports=is_for_repair,
            is_for_repair=is_for_repair,
        )
    elif depth < Depth.HOSTS:
        diagnosis = await diagnose_members(context, effort=effort or Effort.NONE)
    else:
        diagnosis = await diagnose_cluster(
            context,
            earlier,
            effort=effort,
            deep=deep,
            reads_volumes=is_for_repair and bool(effort),
            is_for_repair=is_for_repair,
        )
    return replace(diagnosis, depth=depth)


async def with_names_and_elections(
    evidence: ClusterEvidence,
    recent: ClusterEvidence | None,
    connection: ClusterConnection,
    context: ClusterContext | None = None,
) -> ClusterEvidence:
    """Add whether the names that clients use work, and the elections that the logs show.

    If there is `recent` evidence, both are copied from it instead. Logs are read only if the hosts
    are known, and a member counts leader changes that no restart explains. Who needs a gateway that
    fails is asked each time.
    """
    evidence = replace(evidence, gateway_users=await gateway_users_by_keys(evidence, connection))
    if recent is not None:
        return replace(evidence, client_names=recent.client_names, elections=recent.elections)
    if (context or evidence.installed) and election_witness(evidence):
        from etcdpilot.workflows.doctor.elections import read_elections

        evidence = replace(evidence, elections=await read_elections(evidence, context))
    return replace(evidence, client_names=tuple((await try_names(evidence, connection)).items()))


async def with_full_disks_searched(
    evidence: ClusterEvidence,
    recent: ClusterEvidence | None,
    connection: ClusterConnection,
    context: ClusterContext | None = None,
) -> ClusterEvidence:
    """Add what fills the disks of the members that are short of space, if there are any."""
    if not short_of_space(evidence):
        return evidence
    from etcdpilot.workflows.doctor.full_disks import with_fillers

    return await with_fillers(MemberReader(evidence, connection, context), recent)


async def with_logs(
    evidence: ClusterEvidence,
    examining: Awaitable[ClusterEvidence],
    context: ClusterContext | None,
    *,
    deep: bool,
    is_for_repair: bool = False,
) -> ClusterEvidence:
    """Await `examining`, and add to its evidence the last hour of the logs, read meanwhile.

    No log is read without a `context` or installed members. Nor is one for a repair if NOSPACE is
    the only fault: each refused write has its line, and none changes the cure.
    """
    if not (context or evidence.installed) or (is_for_repair and is_only_full(evidence)):
        return await examining
    from etcdpilot.workflows.doctor.last_hour import read_recent_logs

    examined, logs = await asyncio.gather(examining, read_recent_logs(evidence, context, deep=deep))
    return replace(examined, logs=logs)


def is_only_full(evidence: ClusterEvidence) -> bool:
    """Tell whether all members work, and NOSPACE is the only alarm."""
    alarms = {alarm.type for alarm in active_alarms(evidence)}
    return alarms == {AlarmType.NOSPACE} and quorum_of(evidence).is_complete


async def ask_members(
    connection: ClusterConnection,
    roster: Roster | None = None,
    *,
    effort: Effort = Effort.BRIEF,
) -> ClusterEvidence:
    """Ask every member for its status, metrics and hash, and return the answers as evidence.

    They are asked twice if their revisions differ, because etcd does not read its revision and its
    log index at one moment. `effort` limits the hashing of their data.
    """
    evidence = await look_at_members(connection, roster, effort=effort)
    if any(different_revisions(evidence)):
        return await look_at_members(connection, roster, effort=effort)
    return evidence


async def diagnose_members(context: ClusterContext, *, effort: Effort = Effort.NONE) -> Diagnosis:
    """Diagnose a cluster that has a cluster file quickly, without observing its hosts."""
    from etcdpilot.observing.recorded_state import remember_identity

    evidence = await ask_members(context.connection, context.wanted.roster, effort=effort)
    recorded = remember_identity(context.identity)
    evidence = with_recorded_members(evidence, context.wanted.roster, recorded)
    evidence = replace(evidence, stops=recorded_stops(context.state))
    ports = await probe_tunnelled_ports(context, evidence, context.hosts.routes.around_closed_ports)
    evidence = replace(evidence, client_ports=ports, tunnels=context.hosts.routes.needed)
    return diagnosis_of(replace(evidence, managed=True, shown_manager=context.wanted.manager))


def with_recorded_members(
    evidence: ClusterEvidence, roster: Roster, recorded: RecordedState
) -> ClusterEvidence:
    """Give the members their entries from our records, if they run but give no member list.

    That happens without a quorum. In all other cases the evidence is returned as it is.
    """
    if isinstance(evidence.entries, Known):
        return evidence
    if not any(standing(member, evidence).runs_in_vain for member in evidence.members):
        return evidence
    entries = known_members(roster, EtcdObservation(evidence.entries, ()), recorded)
    members = [replace(member, entry=entries.get(member.name)) for member in evidence.members]
    members = [with_own_signs(member, is_listed=False) for member in members]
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
    reads_backup: bool = True,
) -> Diagnosis:
    """Diagnose a cluster that has a cluster file, by its members, its hosts and its state.

    Slow checks of an `earlier` diagnosis are not repeated while they are recent. `deep` adds a test
    write, lease renewals and a scan of all keys. With `reads_volumes`, it may create pods to read
    the data of members in Kubernetes. A repair does not wait for a hash of the newest backup.
    """
    if importing := context.state.read(IMPORTING):
        raise refusal_by(importing, context.wanted.name).error
    recent = recent_evidence(earlier)
    evidence, inputs = await observe_cluster(context, recent, effort or effort_after(earlier))
    notice_returns(context, inputs)
    evidence = await with_names_and_elections(evidence, recent, context.connection, context)
    examining = with_managed_starts(evidence, context, earlier)
    evidence, past = await asyncio.gather(
        with_logs(evidence, examining, context, deep=deep, is_for_repair=is_for_repair),
        past_of_cluster(evidence, context),
    )
    evidence = replace(evidence, past=past)
    if reads_backup and not is_for_repair:
        desired = await with_backup_hashed(evidence, recent, context, deep=deep)
        evidence = replace(evidence, desired=desired)
        evidence = await with_own_snapshots(evidence, recent, context, deep=deep)
    note_detached(evidence, context.state)
    evidence = await with_full_disks_searched(evidence, recent, context.connection, context)
    if is_in_doubt(evidence):
        evidence = await with_copies(
            evidence, context.connection, context, reads_volumes=reads_volumes
        )
    if deep:
        evidence = await look_deeper(evidence, context.connection)
    else:
        evidence = await with_leader_calls(evidence, context.connection)
    change = None if context.lock else running_change(context.state, evidence.now)
    return replace(diagnosis_of(evidence), inputs=inputs, change=change)


async def observe_cluster(
    context: ClusterContext, recent: ClusterEvidence | None, effort: Effort
) -> tuple[ClusterEvidence, PlanningInput]:
    """Observe members, hosts and certificates at the same time, and compare with the cluster file.

    Return the evidence, and the same observation in the form that a planner takes.
    """
    from etcdpilot.observing.certificates.member_hosts import look_at_hosts
    from etcdpilot.observing.recorded_state import remember
    from etcdpilot.planning.checks.stopped import stopped_members
    from etcdpilot.platforms.member_files import all_files
    from etcdpilot.rendering.revocation_list import with_lists_to_read
    from etcdpilot.workflows.change.planning_input import (
        with_doubtful_data,
        with_provided,
        with_users_observed,
    )
    from etcdpilot.workflows.change.revocation_records import with_whole_list
    from etcdpilot.workflows.doctor.edited_starts import edited_starts

    # What the state directory and the cluster file say.
    backups = known_backups(context)
    recorded = with_provided(context, remember(context.state, context.identity))
    files = all_files(context.wanted, recorded)
    schedules = kept_schedules(context.wanted, recorded)
    files_to_read = {name: (*own, *schedules.get(name, ())) for name, own in files.items()}
    files_to_read = with_lists_to_read(context.wanted, files_to_read)
    left = left_machines(context.wanted, context.state)
    leaving = context.wanted.former if recorded.former_ids else ()

    # What the members and their present and former hosts say.
    context.hosts.login_seconds = scaled(LOGIN_SECONDS)
    pending_hosts = asyncio.ensure_future(
        look_at_hosts(context.wanted, files_to_read, context.hosts, HOST_SECONDS)
    )
    pending_pods = asyncio.ensure_future(observe_pods(context.wanted))
    pending_kubeadm = asyncio.ensure_future(check_kubeadm_config(context.wanted, recent))
    pending_logins = asyncio.ensure_future(read_consumer_logins(context.wanted, recent))
    evidence, (certificates, unseen), old_hosts, elsewhere, hosts, outdated = await asyncio.gather(
        ask_members(context.connection, context.wanted.roster, effort=effort),
        certificate_findings(context, recent, pending_hosts),
        look_at_old_hosts(context, (*leaving, *left)),
        answering_on_left_hosts(context),
        pending_hosts,
        find_outdatedness(context, HOST_SECONDS),
    )

    lag = outdated.value if isinstance(outdated, Known) else await outdated_identity(context)

    # What a plan would be made from.
    observed = as_observation(context.wanted.roster, evidence, hosts, recorded)
    observed = await with_doubtful_data(context, observed)
    inputs = PlanningInput(context.wanted, observed, recorded, evidence.now, files)
    inputs = with_whole_list(context.state.draft(), inputs)
    with without_waiting_again(evidence.members):
        inputs = await with_users_observed(context, inputs)
        auth = await compare_auth(context, inputs)
    logins, refused = await pending_logins, []
    if observed.membership.quorum.holds:  # a mount can hang, which must not delay a repair
        backups = await with_stores_checked(backups, context)
        refused = await refused_logins(logins, context)

    reached_hosts = known_values(hosts)
    all_hosts = reached_hosts | {machine.name: host for machine, host in old_hosts.items()}
    texts = {name: file_texts(host) for name, host in reached_hosts.items()}
    evidence = replace(
        with_consumers(with_recorded_members(evidence, context.wanted.roster, recorded), texts),
        managed=True,
        stops=tuple((name, at) for name, at in recorded.stops if name in stopped_members(inputs)),
        down_at=None if observed.etcd.answers else stopped_by_down(context.state.root),
        wanted=context.wanted,
        shown_manager=context.wanted.manager,
        hosts=hosts_as_evidence(context.wanted, hosts),
        desired=replace(
            desired_state(context, inputs, auth),
            backups=backups,
            outdated=lag,
            stored_backups=""
            if inputs.has_formed
            else await stored_backups_advice(context, inputs),
        ),
        findings=(
            *certificates,
            *still_installed(old_hosts, context.wanted, recorded),
            *await pending_kubeadm,
            *refused,
        ),
        client_ports=await probe_tunnelled_ports(context, evidence, context.hosts.routes.tunnels),
        edited_starts=tuple(edited_starts(inputs)),
        tunnels=context.hosts.routes.needed,
        returned=returned_members((*evidence.returned, *elsewhere), all_hosts, recorded),
        certificates_at=recent.certificates_at if recent else evidence.now,
        unseen_places=unseen,
        pods=await pending_pods,
    )
    return evidence, inputs


async def with_stores_checked(backups: Backups, context: ClusterContext) -> Backups:
    """Add which backup directories are missing. Object stores are not asked."""
    if context.wanted.backup:
        from etcdpilot.workflows.context.backup_stores import missing_directories

        missing = await missing_directories(context.wanted, context.state.root)
        backups = replace(backups, missing_stores=missing)
    return backups


async def with_backup_hashed(
    evidence: ClusterEvidence,
    recent: ClusterEvidence | None,
    context: ClusterContext,
    *,
    deep: bool,
) -> DesiredState | None:
    """Return the desired state, with whether the stored file of the newest backup is intact.

    No store is read without a quorum. An object store is not asked again for `recent` evidence.
    """
    desired = evidence.desired
    backups = desired.backups if desired else None
    if not (desired and backups and backups.newest and quorum_of(evidence).holds):
        return desired
    before = recent.desired.backups if recent and recent.desired else None
    is_remote = not backups.newest.where.startswith(("/", "file:"))
    if is_remote and not deep and before and before.newest_hash and before.newest == backups.newest:
        return replace(desired, backups=replace(backups, newest_hash=before.newest_hash))
    from etcdpilot.workflows.doctor.newest_backup import with_newest_hashed

    return replace(desired, backups=await with_newest_hashed(backups, context, deep=deep))


async def with_own_snapshots(
    evidence: ClusterEvidence,
    recent: ClusterEvidence | None,
    context: ClusterContext,
    *,
    deep: bool,
) -> ClusterEvidence:
    """Add the newest snapshot on each member's host, or take them from `recent` evidence."""
    if recent is not None and recent.snapshots and not deep:
        return replace(evidence, snapshots=recent.snapshots)
    if not context.wanted.abilities.has_timers:
        return evidence
    from etcdpilot.workflows.doctor.member_snapshots import own_snapshots

    return replace(evidence, snapshots=await own_snapshots(evidence, context, deep=deep))


def file_texts(host: HostObservation) -> dict[str, str]:
    """Return the text of each file that was read on this host, by path."""
    return {file.path: file.text for file in host.files}


def with_consumers(
    evidence: ClusterEvidence, texts: Mapping[str, dict[str, str]]
) -> ClusterEvidence:
    """Add the clients of etcd, such as kube-apiserver, and the liveness probes that files show.

    `texts` has the text of each file by machine, and then by path.
    """
    consumers: list[Consumer] = []
    probes: list[LivenessProbe] = []
    for machine, files in texts.items():
        consumers += consumers_in(machine, files)
        probes += probes_in(machine, files)
    return replace(evidence, consumers=tuple(consumers), probes=tuple(probes))


async def probe_tunnelled_ports(
    context: ClusterContext, evidence: ClusterEvidence, tunnelled: Collection[str]
) -> tuple[PortAccess, ...]:
    """Try from the other hosts the client ports of those `tunnelled` members that answer us.

    Through an SSH tunnel, we reach a port that a firewall may close to clients.
    """
    names = [each.name for each in evidence.members if each.answers and each.name in tunnelled]
    if not names:
        return ()
    from etcdpilot.workflows.doctor.firewalls import try_behind_tunnels

    return await try_behind_tunnels(context.hosts, names)


async def stored_backups_advice(context: ClusterContext, inputs: PlanningInput) -> Remedy:
    """Search the stores and the hosts, and say what speaks against starting the cluster empty."""
    from etcdpilot.workflows.context.store_survey import survey_stores_and_hosts

    survey = await survey_stores_and_hosts(context, inputs.observed.reachable)
    return await survey.advice()


async def observe_pods(wanted: ClusterSpec) -> PodsEvidence | None:
    """Ask Kubernetes for the pods of the members. Return None if they do not run in pods."""
    if wanted.pods is None:
        return None
    from etcdpilot.hosts.cluster_hosts import kube_of
    from etcdpilot.observing.pods.pod_reports import look_at_pods

    return await look_at_pods(kube_of(wanted.pods), wanted.name, wanted.pods)


async def check_kubeadm_config(
    wanted: ClusterSpec, recent: ClusterEvidence | None
) -> tuple[Finding, ...]:
    """Report where kubeadm's configuration and its API servers do not match the cluster file.

    It returns nothing if no consumer is a static pod, and with `recent` evidence, from which
    `certificate_findings` carries those findings over.
    """
    if recent is not None or not any(consumer.is_static_pod for consumer in wanted.consumers):
        return ()
    from etcdpilot.workflows.change.kubeadm_config import look_for_findings

    return await look_for_findings(wanted)


async def read_consumer_logins(
    wanted: ClusterSpec, recent: ClusterEvidence | None
) -> list[ConsumerLogin]:
    """Read none with `recent` evidence, from which `certificate_findings` carries the findings."""
    return [] if recent is not None else await read_logins(wanted)


def diagnosis_of(evidence: ClusterEvidence) -> Diagnosis:
    """Judge the evidence: count the quorum, run all rules, and list what could not be checked."""
    return Diagnosis(evidence, quorum_of(evidence), run_rules(evidence), tuple(gaps(evidence)))


def as_observation(
    roster: Roster, evidence: ClusterEvidence, hosts: Hosts, recorded: RecordedState
) -> Observation:
    """Convert the evidence of `doctor` into the observation that a planner takes."""
    statuses = tuple((member.name, status_for_plan(member)) for member in evidence.members)
    alarms = evidence.alarms.value if isinstance(evidence.alarms, Known) else ()
    etcd = EtcdObservation(evidence.entries, statuses, alarms)
    inquiry = first_inquiry(roster, etcd, recorded, hosts)
    return Observation(hosts, etcd, membership(roster, etcd, recorded, inquiry))


def status_for_plan(member: MemberEvidence) -> Known[MemberStatus] | Unknown:
    """Return the member's status, or for a voter that answers no read, why it does not.

    A plan counts a voter as running only if it answers a linearizable read.
    """
    if member.is_voter and isinstance(member.read, Unknown):
        return member.read
    return member.status


def hosts_as_evidence(wanted: ClusterSpec, hosts: Hosts) -> tuple[HostEvidence, ...]:
    """Describe each observed host, with why its member has stopped and how to see its log."""
    return tuple(with_log(wanted, with_cause(name, host)) for name, host in hosts)


def with_log(wanted: ClusterSpec, host: HostEvidence) -> HostEvidence:
    """Add to the evidence of a host the command that shows the log of its member."""
    from etcdpilot.platforms.registry import platform_of

    return replace(host, log=platform_of(wanted).log_command(wanted.machine(host.name)))


def with_cause(name: str, host: Known[HostObservation] | Unknown) -> HostEvidence:
    """Make the evidence of a host. If its member does not run, add the reason from the log.

    The contents of its files are dropped, because some hold passwords.
    """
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
    own_lines = [line for line in lines if not ABOUT_OTHERS.search(words_of(line))]
    cause = explained(own_lines)
    if cause.outlook is Outlook.HIDES_ANOTHER:
        return HostEvidence(name, host)
    return HostEvidence(name, host, cause.sentence, for_member(cause.todo, name))


def returned_members(
    answering: Iterable[ReturnedMember],
    hosts: Mapping[str, HostObservation],
    recorded: RecordedState,
) -> tuple[ReturnedMember, ...]:
    """List the members that are back with the cluster ID from before a restore or recovery.

    Beside those that are `answering`, it has those that only the data on their `hosts` shows.
    """
    by_name = {}
    for name, host in hosts.items():
        if host.data.cluster_id in recorded.former_ids:
            by_name[name] = ReturnedMember(name, host.data.cluster_id)
    for member in answering:
        by_name[member.name] = member
    return tuple(by_name.values())


def still_installed(
    hosts: Mapping[MemberSpec, HostObservation], wanted: ClusterSpec, recorded: RecordedState
) -> tuple[Finding, ...]:
    """Warn of each host that still has the etcd of a member which was removed while it was off.

    Hosts with data from before a restore have a finding of their own.
    """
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
    """Choose how thoroughly the members' data is compared, given the diagnosis before this one.

    It is NONE if that diagnosis is recent and has found no difference, and otherwise BRIEF.
    """
    if earlier is None or any(different_data(earlier.evidence)):
        return Effort.BRIEF
    return Effort.NONE if recent_evidence(earlier) else Effort.BRIEF


def recent_evidence(earlier: Diagnosis | None) -> ClusterEvidence | None:
    """Return the earlier evidence if its certificates were checked in the last five minutes.

    Repeated diagnoses then reuse its slow checks. Each check of a certificate also leaves a line in
    the member's log.
    """
    if earlier is None or earlier.evidence.certificates_at is None:
        return None
    is_recent = datetime.now(UTC) - earlier.evidence.certificates_at < CERTIFICATES_EVERY
    return earlier.evidence if is_recent else None


async def certificate_findings(
    context: ClusterContext, recent: ClusterEvidence | None, hosts: Awaitable[Hosts]
) -> tuple[tuple[Finding, ...], tuple[tuple[str, str], ...]]:
    """Return the findings of `pki status`, and each place that it could not check, with the reason.

    Both are taken from `recent` evidence, if there is any. Both are empty for a cluster that
    etcdpilot has built without TLS. Hosts that did not answer are named elsewhere, and left out.
    """
    if recent is not None:
        # Former hosts are observed each time, so their findings are not carried over.
        findings = tuple(each for each in recent.findings if each.rule != FORMER_HOST_RETURNED)
        return findings, recent.unseen_places
    if not (context.wanted.encrypted or context.wanted.adopted) and context.wanted.has_hosts:
        return (), ()
    from etcdpilot.workflows.pki import certificates

    report = await certificates.report(context, hosts)
    silent = {name for name, host in await hosts if isinstance(host, Unknown)}
    unseen = tuple((place, why) for place, why in report.unseen if place not in silent)
    has_own_cas = context.wanted.tls.issuer.creates_authorities and context.wanted.adopted is None
    if has_own_cas and context.wanted.has_hosts and context.state.identity() is None:
        # Only the state has the CAs with which the issuers would be compared.
        return tuple(x for x in report.findings if x.rule != UNTRUSTED_CERTIFICATE), unseen
    return report.findings, unseen


async def with_leader_calls(
    evidence: ClusterEvidence, connection: ClusterConnection
) -> ClusterEvidence:
    """Add whether each voter reaches the leader, unless one has a plainer fault."""
    quorum = quorum_of(evidence)
    if (
        quorum.voters < 2
        or not quorum.holds
        or any(x.has_failed for x in standings_of_voters(evidence).values())
    ):
        return evidence
    return replace(evidence, leader_calls=await try_leader_calls(connection, evidence.members))


async def look_deeper(evidence: ClusterEvidence, connection: ClusterConnection) -> ClusterEvidence:
    """Add the evidence of `doctor --deep`: a test write, lease renewals, and a scan of all keys.

    If no member answers reads, none is tried.
    """
    from etcdpilot.applying.health import PREFIX, renewal_proofs, write_proof
    from etcdpilot.observing.keys.contents import look_at_contents

    if not any(isinstance(member.read, Known) for member in evidence.members):
        return replace(evidence, contents=Unknown("no member answers reads"))
    write = await write_proof(connection, PREFIX + secrets.token_hex(8))
    renewals = await renewal_proofs(connection, evidence.members)
    contents = await look_at_contents(connection.client(), only_sizes=False)
    return replace(evidence, write=write, leader_calls=renewals, contents=contents)
