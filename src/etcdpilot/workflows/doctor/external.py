"""Diagnoses a cluster that has no cluster file. It changes no member."""

import asyncio
from collections.abc import Collection, Iterable, Iterator, Sequence
from copy import replace
from pathlib import Path

from etcdpilot.diagnosing.client_side.client_access import blocked_peer_ports
from etcdpilot.diagnosing.cluster_state import metrics_of, quorum_of, standing, statuses_of
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.thresholds import LAST_HOUR
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.code_names import NO_SHARED_CA, PEERS_BLOCKED
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    MemberEvidence,
)
from etcdpilot.model.reports.lost_member_probes import LostMemberProbes
from etcdpilot.model.reports.memory_kills import MemoryKills
from etcdpilot.model.reports.port_access import PortAccess
from etcdpilot.model.spec.embedded_etcd import manager_shown_by
from etcdpilot.model.spec.managers import Kubeadm, Manager
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.certificates.certificates_here import THIS_MACHINE
from etcdpilot.observing.certificates.external_certificates import look_at_external_certificates
from etcdpilot.observing.installed.consumers import (
    files_here,
    files_on,
    is_here,
)
from etcdpilot.observing.installed.moved_nodes import moved_nodes
from etcdpilot.observing.members.client_paths import admission_of
from etcdpilot.observing.members.external import require_permission
from etcdpilot.observing.members.silent_members import without_waiting_again
from etcdpilot.observing.probes.served_certificates import ports_of
from etcdpilot.observing.starts.memory_kills import memory_kills
from etcdpilot.rendering.process_options import command_line_options
from etcdpilot.workflows.change.failed_starts import again_after_restart, with_installed_starts
from etcdpilot.workflows.change.member_copies import is_in_doubt, with_copies
from etcdpilot.workflows.context.external import open_endpoints
from etcdpilot.workflows.doctor.diagnose import (
    ask_members,
    diagnosis_of,
    effort_after,
    look_deeper,
    recent_evidence,
    with_consumers,
    with_full_disks_searched,
    with_leader_calls,
    with_logs,
    with_names_and_elections,
)
from etcdpilot.workflows.doctor.earlier_repairs import with_earlier_repairs
from etcdpilot.workflows.doctor.past_data import external_state, past_of_external
from etcdpilot.workflows.doctor.running_change import running_change

# These findings are never carried over from recent evidence.
CHECKED_EACH_TIME = (PEERS_BLOCKED, NO_SHARED_CA)


@again_after_restart
async def diagnose_external_cluster(
    config: ClientConfig,
    name: str = "",
    earlier: Diagnosis | None = None,
    *,
    effort: Effort | None = None,
    deep: bool = False,
    probes_ports: bool = False,
    is_for_repair: bool = False,
) -> Diagnosis:
    """Diagnose a cluster without a cluster file, by its endpoints and the hosts that were read.

    Slow checks of an `earlier` diagnosis are not repeated while they are recent. `deep` adds a test
    write and a scan of all keys. With `probes_ports`, the hosts try each other's peer ports even if
    nothing points to a firewall.
    """
    from etcdpilot.observing.installed.host_views import with_host_view

    recent = recent_evidence(earlier)
    pending_hosts = asyncio.gather(
        *(with_host_view(each, has_shell=config.pods is None) for each in config.installed)
    )
    pending_probes = asyncio.ensure_future(probe_unread_hosts(config))
    has_failure: asyncio.Future[bool] = asyncio.Future()
    pending_pods = asyncio.ensure_future(config.pods(has_failure)) if config.pods else None

    # What the members say.
    async with open_endpoints(config) as connection:
        effort = effort or effort_after(earlier)
        evidence = with_known_names(await ask_members(connection, effort=effort), config)
        has_failure.set_result(not all(standing(x, evidence).works for x in evidence.members))
        if any(member.no_answer is NoAnswer.PERMISSION_DENIED for member in evidence.members):
            await require_permission(connection)
        pending_ports = asyncio.ensure_future(probe_client_ports(config, evidence))
        peers_in_doubt = asyncio.ensure_future(has_doubtful_peer_ports(config))
        if deep:
            evidence = await look_deeper(evidence, connection)
        else:
            evidence = await with_leader_calls(evidence, connection)
        admission = recent.admission if recent else await admission_of(evidence, connection)

    # What their certificates show.
    if recent is None:
        ports = tuple(ports_of(evidence.members))
        with without_waiting_again(evidence.members):
            report = await look_at_external_certificates(
                name, ports, config.credentials, evidence.now, config.installed
            )
        checked = replace(
            evidence,
            findings=report.findings,
            unseen_places=report.unseen,
            certificates_at=evidence.now,
        )
    else:
        checked = recent
    evidence = with_certificate_findings(evidence, checked)

    # What their hosts, pods and logs show.
    installed = tuple(await pending_hosts)
    evidence = replace(
        with_machines(evidence, config, installed),
        name=name or evidence.name,
        admission=admission,
        pods=await pending_pods if pending_pods else None,
        shown_manager=manager_shown_by_members(evidence.members),
    )
    pending_past = asyncio.ensure_future(past_of_external(evidence, config))
    pending_kills = asyncio.ensure_future(find_memory_kills(evidence))
    evidence = await with_names_and_elections(evidence, recent, connection)
    examining = with_installed_starts(evidence, earlier)
    evidence = await with_logs(evidence, examining, None, deep=deep, is_for_repair=is_for_repair)
    evidence = replace(
        evidence,
        lost_probes=await pending_probes,
        memory_kills=await pending_kills,
        past=await pending_past,
        client_ports=await pending_ports,
    )

    if recent is not None and not deep:
        evidence = replace(evidence, snapshots=recent.snapshots)
    elif installed and not (is_for_repair and quorum_of(evidence).holds):
        from etcdpilot.workflows.doctor.member_snapshots import installed_snapshots

        evidence = replace(evidence, snapshots=await installed_snapshots(evidence, deep=deep))

    # Further checks, most of them only if the evidence gives cause.
    if isinstance(evidence.manager, Kubeadm):
        evidence = replace(evidence, moved_nodes=await moved_nodes(installed))
    evidence = with_key_pairs_of_crashed(evidence, installed)
    failing_hosts = {
        member.location.host for member in failed_members(evidence) if not member.works
    }
    evidence = with_cas_of_failing(evidence, installed, failing_hosts)
    is_remote = any(member.machine.is_remote for member in config.installed)
    if await peers_in_doubt or (is_remote and (failing_hosts or deep or probes_ports)):
        evidence = await with_blocked_peer_ports(evidence, installed)
    if is_remote:
        evidence = await with_compared_cas(evidence, config)
    evidence = await with_full_disks_searched(evidence, recent, connection)
    if is_in_doubt(evidence):
        async with open_endpoints(config) as connection:
            evidence = await with_copies(evidence, connection)

    repaired = await with_earlier_repairs(evidence, config, always=deep or probes_ports)
    diagnosis = diagnosis_of(repaired)
    if statuses_of(evidence):
        change = running_change(external_state(evidence, config), evidence.now)
        diagnosis = replace(diagnosis, change=change)
    unread = (f"the host {host}: {why}" for host, why in config.unread_hosts)
    return replace(diagnosis, unchecked=(*unread, *diagnosis.unchecked))


def with_certificate_findings(
    evidence: ClusterEvidence, checked: ClusterEvidence
) -> ClusterEvidence:
    """Copy the results about certificates from the evidence in which they were `checked`.

    Findings about blocked peer ports and a missing shared CA are left out: they are made anew.
    """
    return replace(
        evidence,
        findings=tuple(each for each in checked.findings if each.rule not in CHECKED_EACH_TIME),
        unseen_places=checked.unseen_places,
        certificates_at=checked.certificates_at,
    )


def with_machines(
    evidence: ClusterEvidence, config: ClientConfig, installed: tuple[InstalledMember, ...]
) -> ClusterEvidence:
    """Add the installed members, their free disk space, and the clients that files name.

    These come from the remote hosts, or from this machine if there are none.
    """
    unread_hosts = tuple(host for host, _ in config.unread_hosts)
    evidence = replace(
        evidence, installed=installed, unread_hosts=unread_hosts, lookalikes=config.lookalikes
    )
    machines = (member.machine for member in config.installed)
    hosts = {machine.name: machine for machine in machines if machine.is_remote}
    if hosts:
        free_bytes = ((member.name, member.seen.free_bytes) for member in installed)
        room = tuple((name, free) for name, free in free_bytes if free is not None)
        texts = {name: files_on(machine) for name, machine in hosts.items()}
        return replace(with_consumers(evidence, texts), room=room)
    local_members = members_here(evidence)
    evidence = with_consumers(evidence, {THIS_MACHINE: dict(files_here())})
    probes = evidence.probes if local_members else ()  # else they are of another etcd
    return replace(evidence, room=tuple(free_space_here(local_members)), probes=probes)


def with_key_pairs_of_crashed(
    evidence: ClusterEvidence, installed: Sequence[InstalledMember]
) -> ClusterEvidence:
    """Add which certificates and keys belong together, on the hosts where a member has crashed."""
    from etcdpilot.observing.installed.host_views import with_key_pairs

    failed = failed_members(evidence)
    crashed_hosts = {each.location.host for each in failed if each.log.crash and not each.works}
    if not crashed_hosts:
        return evidence
    members = []
    for member in installed:
        is_suspect = member.files and member.host in crashed_hosts
        members.append(with_key_pairs(member) if is_suspect else member)
    return replace(evidence, installed=tuple(members))


def with_cas_of_failing(
    evidence: ClusterEvidence, installed: Sequence[InstalledMember], failing_hosts: Collection[str]
) -> ClusterEvidence:
    """Compare the CA files of the members on `failing_hosts` with those of the other members."""
    from etcdpilot.observing.installed.host_views import with_right_cas

    members = []
    for member in evidence.installed:
        is_failing = member.host in failing_hosts
        members.append(with_right_cas(member, installed) if is_failing else member)
    return replace(evidence, installed=tuple(members))


async def with_blocked_peer_ports(
    evidence: ClusterEvidence, installed: Sequence[InstalledMember]
) -> ClusterEvidence:
    """Let the hosts try each other's peer ports, and add findings for those that are blocked."""
    from etcdpilot.workflows.doctor.firewalls import try_peer_ports

    blocked = blocked_peer_ports(await try_peer_ports(installed))
    return replace(evidence, findings=(*blocked, *evidence.findings))


async def probe_client_ports(
    config: ClientConfig, evidence: ClusterEvidence
) -> tuple[PortAccess, ...]:
    """Try whether other machines reach the members' client URLs.

    Return nothing unless a member is on this machine, or on a host with an SSH login.
    """
    has_shell = any(x.machine.login or not x.machine.is_remote for x in config.installed)
    if not has_shell:
        return ()
    from etcdpilot.workflows.doctor.firewalls import try_listed_ports

    return await try_listed_ports(config.installed, evidence)


async def has_doubtful_peer_ports(config: ClientConfig) -> bool:
    """Tell whether several peer ports are closed to this machine, which may mean a firewall.

    Only members on hosts with an SSH login are tried.
    """
    remote = [member for member in config.installed if member.machine.login]
    if not remote:
        return False
    from etcdpilot.workflows.doctor.firewalls import may_have_closed_peer_ports

    return await may_have_closed_peer_ports(remote)


async def with_compared_cas(evidence: ClusterEvidence, config: ClientConfig) -> ClusterEvidence:
    """Add findings about hosts whose certificates are from another CA than those of the others.

    It checks only if we have TLS credentials, and a member answers no read or needs other
    credentials than the rest. It skips clusters with containers, or whose manager allows no repair.
    """
    own = config.credentials
    all_work = all(isinstance(member.read, Known) for member in evidence.members)
    if own is None or (all_work and not own.exceptions):
        return evidence
    if any(member.engine or not member.manager.allows_repair for member in evidence.installed):
        return evidence  # their files are not those of the host, or their manager issues them
    from etcdpilot.observing.certificates.stray_authority import authority_findings

    findings = await authority_findings(evidence, own)
    return replace(evidence, findings=(*findings, *evidence.findings))


def with_known_names(evidence: ClusterEvidence, config: ClientConfig) -> ClusterEvidence:
    """Name the members as the configuration does, instead of by URL, if there is no member list."""
    if isinstance(evidence.entries, Known):
        return evidence
    names = dict(zip(config.endpoints, config.names, strict=False))
    members = (replace(each, name=names.get(each.url, each.name)) for each in evidence.members)
    return replace(evidence, members=tuple(members))


async def find_memory_kills(evidence: ClusterEvidence) -> tuple[MemoryKills, ...]:
    """Ask the container engines whether members were killed for lack of memory.

    Members that are known to have run for an hour are left out.
    """
    since = evidence.now.timestamp() - LAST_HOUR
    stable = {name for name, metrics in metrics_of(evidence).items() if metrics.started < since}
    requests = []
    for member in evidence.installed:
        engine = member.engine or member.seen.container
        if engine and engine.unit and member.name not in stable:
            requests.append(memory_kills(member, engine))
    return tuple(filter(None, await asyncio.gather(*requests)))


async def probe_unread_hosts(config: ClientConfig) -> tuple[tuple[str, LostMemberProbes], ...]:
    """Let the hosts that were read probe the peers whose hosts were not.

    Each result comes with the peer's NAME=URL of `initial-cluster`. A host that is off takes
    seconds.
    """
    if not config.unread_hosts:
        return ()
    from etcdpilot.observing.probes.from_hosts import look_from

    shells = {member.machine.name: member.machine.run for member in config.installed}
    read_names = {member.name for member in config.installed}
    unread = {}
    for member in config.installed:
        for peer in member.options.get("initial-cluster", "").split(","):
            name, _, url = peer.partition("=")
            if name and name not in read_names:
                unread[peer] = {name: [url]}
    probes = await asyncio.gather(*(look_from(shells, urls) for urls in unread.values()))
    return tuple(zip(unread, probes, strict=True))


def members_here(evidence: ClusterEvidence) -> list[MemberEvidence]:
    """Return the members whose URL is an address of this machine, and no balancer or tunnel."""
    entrances = {each.url for each in evidence.entrances}  # they may lead to another machine
    return [
        member
        for member in evidence.members
        if member.url.startswith("http") and is_here(Endpoint.parse(member.url).host)
        if member.url not in entrances
    ]


def manager_shown_by_members(members: Iterable[MemberEvidence]) -> Manager | None:
    """Recognise by the members' command lines what manages them, such as kubeadm or k3s."""
    for member in members:
        if isinstance(member.arguments, Known):
            manager = manager_shown_by(command_line_options(member.arguments.value))
            if manager:
                return manager
    return None


def free_space_here(members: list[MemberEvidence]) -> Iterator[tuple[str, int]]:
    """Yield the name of each member, and the free bytes on the disk of its data directory.

    Members are left out unless their command line names a `data-dir` that exists on this machine.
    """
    from shutil import disk_usage

    for member in members:
        if isinstance(member.arguments, Known):
            data = Path(command_line_options(member.arguments.value).get("data-dir", "/nowhere"))
            if data.is_dir():
                yield member.name, disk_usage(data).free
