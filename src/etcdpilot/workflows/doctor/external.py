"""Finds out what is wrong with a cluster that has no cluster file. Changes nothing."""

import asyncio
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from etcdpilot.diagnosing.cluster_state import metrics_of, standing, statuses_of
from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.diagnosing.thresholds import LAST_HOUR
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.codes.names import NO_SHARED_CA, PEERS_BLOCKED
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
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.certificates.certificates_here import THIS_MACHINE
from etcdpilot.observing.installed.consumers import (
    consumers_in,
    files_here,
    files_on,
    is_here,
    probes_in,
)
from etcdpilot.observing.members.client_paths import admission_of
from etcdpilot.observing.members.external import require_permission
from etcdpilot.observing.members.silent_members import without_waiting_again
from etcdpilot.observing.probes.served_certificates import ports_of
from etcdpilot.rendering.process_options import command_line_options
from etcdpilot.workflows.change.failed_starts import again_after_restart, with_installed_starts
from etcdpilot.workflows.change.inventory import is_in_doubt, with_copies
from etcdpilot.workflows.context.external import open_endpoints
from etcdpilot.workflows.doctor.diagnose import (
    ask_members,
    diagnosis_of,
    effort_after,
    look_deeper,
    with_full_disks_searched,
    with_logs,
    with_names_and_elections,
    with_recent_certificates,
)
from etcdpilot.workflows.doctor.earlier_repairs import with_earlier_repairs
from etcdpilot.workflows.doctor.past_data import external_state, past_of_external
from etcdpilot.workflows.doctor.running_change import running_change

EACH_TIME = (PEERS_BLOCKED, NO_SHARED_CA)  # unlike the other findings about certificates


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
    """Of a cluster that is known by its endpoints."""
    from etcdpilot.observing.certificates.external_certificates import look_at_external_certificates
    from etcdpilot.observing.installed.host_views import (
        with_host_view,
        with_key_pairs,
        with_right_cas,
    )

    known = known_before = with_recent_certificates(earlier)
    viewing = asyncio.gather(*map(with_host_view, config.installed))
    lost_probes = asyncio.ensure_future(look_for_unread(config))
    has_failure: asyncio.Future[bool] = asyncio.Future()
    pods = asyncio.ensure_future(config.pods(has_failure)) if config.pods else None
    async with open_endpoints(config) as connection:
        effort = effort or effort_after(earlier)
        evidence = with_known_names(await ask_members(connection, effort=effort), config)
        has_failure.set_result(not all(standing(x, evidence).works for x in evidence.members))
        if any(each.no_answer is NoAnswer.PERMISSION_DENIED for each in evidence.members):
            await require_permission(connection)
        client_ports = asyncio.ensure_future(look_at_client_ports(config, evidence))
        peers_in_doubt = asyncio.ensure_future(has_doubtful_peer_ports(config))
        if deep:
            evidence = await look_deeper(evidence, connection)
        admission = known.admission if known else await admission_of(evidence, connection)
    if known is None:
        ports, own = tuple(ports_of(evidence.members)), config.credentials
        with without_waiting_again(evidence.members):
            report = await look_at_external_certificates(
                name, ports, own, evidence.now, config.installed
            )
        known = replace(
            evidence,
            findings=report.findings,
            unseen_places=report.unseen,
            certificates_at=evidence.now,
        )
    hosts = {x.machine.name: x.machine for x in config.installed if x.machine.is_remote}
    installed = tuple(await viewing)
    room = ((x.name, x.seen.free_bytes) for x in installed if x.seen.free_bytes is not None)
    here = [] if hosts else members_here(evidence)
    files = {x: files_on(each) for x, each in hosts.items()} or {THIS_MACHINE: dict(files_here())}
    evidence = replace(
        evidence,
        name=name or evidence.name,
        findings=tuple(each for each in known.findings if each.rule not in EACH_TIME),
        unseen_places=known.unseen_places,
        certificates_at=known.certificates_at,
        admission=admission,
        installed=installed,
        unread_hosts=tuple(host for host, _ in config.unread_hosts),
        pods=await pods if pods else None,
        shown_manager=manager_shown_by_members(evidence.members),
        room=tuple(room if hosts else room_of(here)),
        consumers=tuple(x for place, each in files.items() for x in consumers_in(place, each)),
        probes=tuple(x for at, each in files.items() if here or hosts for x in probes_in(at, each)),
    )
    past = asyncio.ensure_future(past_of_external(evidence, config))
    kills = asyncio.ensure_future(look_for_kills(evidence))
    evidence = await with_names_and_elections(evidence, known_before, connection)
    examining = with_installed_starts(evidence, earlier)
    evidence = await with_logs(evidence, examining, None, deep=deep, is_for_repair=is_for_repair)
    evidence = replace(
        evidence, lost_probes=await lost_probes, memory_kills=await kills, past=await past
    )
    evidence = replace(evidence, client_ports=await client_ports)
    if isinstance(evidence.manager, Kubeadm):
        from etcdpilot.observing.installed.moved_nodes import moved_nodes

        evidence = replace(evidence, moved_nodes=await moved_nodes(installed))
    if crashed := {x.asked.host for x in failed_members(evidence) if x.log.crash and not x.works}:
        paired = (with_key_pairs(x) if x.files and x.host in crashed else x for x in installed)
        evidence = replace(evidence, installed=tuple(paired))
    if failing := {x.asked.host for x in failed_members(evidence) if not x.works}:
        compared = (
            with_right_cas(x, installed) if x.host in failing else x for x in evidence.installed
        )
        evidence = replace(evidence, installed=tuple(compared))
    if await peers_in_doubt or (hosts and (failing or deep or probes_ports)):
        from etcdpilot.diagnosing.client_access import blocked_peer_ports
        from etcdpilot.workflows.doctor.firewalls import try_peer_ports

        blocked = blocked_peer_ports(await try_peer_ports(installed))
        evidence = replace(evidence, findings=(*blocked, *evidence.findings))
    if hosts:
        evidence = await with_compared_cas(evidence, config)
    evidence = await with_full_disks_searched(evidence, known_before, connection)
    if is_in_doubt(evidence):
        async with open_endpoints(config) as connection:
            evidence = await with_copies(evidence, connection)
    found = diagnosis_of(await with_earlier_repairs(evidence, config, always=deep or probes_ports))
    if statuses_of(evidence):
        change = running_change(external_state(evidence, config), evidence.now)
        found = replace(found, change=change)
    unread = (f"the host {host}: {why}" for host, why in config.unread_hosts)
    return replace(found, unchecked=(*unread, *found.unchecked))


async def look_at_client_ports(
    config: ClientConfig, evidence: ClusterEvidence
) -> tuple[PortAccess, ...]:
    has_shell = any(x.machine.login or not x.machine.is_remote for x in config.installed)
    if not has_shell:
        return ()
    from etcdpilot.workflows.doctor.firewalls import try_listed_ports

    return await try_listed_ports(config.installed, evidence)


async def has_doubtful_peer_ports(config: ClientConfig) -> bool:
    remote = [each for each in config.installed if each.machine.login]
    if not remote:
        return False
    from etcdpilot.workflows.doctor.firewalls import may_have_closed_peer_ports

    return await may_have_closed_peer_ports(remote)


async def with_compared_cas(evidence: ClusterEvidence, config: ClientConfig) -> ClusterEvidence:
    own, all_work = config.credentials, all(isinstance(x.read, Known) for x in evidence.members)
    if own is None or (all_work and not own.exceptions):
        return evidence
    if any(each.engine or not each.manager.allows_repair for each in evidence.installed):
        return evidence  # their files are not those of the host, or their manager issues them
    from etcdpilot.observing.certificates.stray_authority import authority_findings

    findings = await authority_findings(evidence, own)
    return replace(evidence, findings=(*findings, *evidence.findings))


def with_known_names(evidence: ClusterEvidence, config: ClientConfig) -> ClusterEvidence:
    """Without a member list, members would be called by their URLs."""
    if isinstance(evidence.entries, Known):
        return evidence
    names = dict(zip(config.endpoints, config.names, strict=False))
    members = (replace(each, name=names.get(each.url, each.name)) for each in evidence.members)
    return replace(evidence, members=tuple(members))


async def look_for_kills(evidence: ClusterEvidence) -> tuple[MemoryKills, ...]:
    """Ask the engines of the containers that are not known to have run for an hour."""
    since = evidence.now.timestamp() - LAST_HOUR
    stable = {name for name, metrics in metrics_of(evidence).items() if metrics.started < since}
    looks = []
    for member in evidence.installed:
        engine = member.engine or member.seen.container
        if engine and engine.unit and member.name not in stable:
            from etcdpilot.observing.starts.memory_kills import memory_kills

            looks.append(memory_kills(member, engine))
    return tuple(filter(None, await asyncio.gather(*looks)))


async def look_for_unread(config: ClientConfig) -> tuple[tuple[str, LostMemberProbes], ...]:
    """Let the hosts probe the peers whose hosts were not read. That takes seconds if one is off."""
    if not config.unread_hosts:
        return ()
    from etcdpilot.observing.probes.from_hosts import look_from

    shells = {each.machine.name: each.machine.run for each in config.installed}
    lists = (each.options.get("initial-cluster", "") for each in config.installed)
    pairs = {pair: pair.partition("=") for each in lists for pair in each.split(",")}
    read = {"", *(each.name for each in config.installed)}
    unread = {pair: {name: [url]} for pair, (name, _, url) in pairs.items() if name not in read}
    lost_probes = await asyncio.gather(*(look_from(shells, each) for each in unread.values()))
    return tuple(zip(unread, lost_probes, strict=True))


def members_here(evidence: ClusterEvidence) -> list[MemberEvidence]:
    entrances = {each.url for each in evidence.entrances}  # they may lead to another machine
    return [
        each
        for each in evidence.members
        if each.url.startswith("http") and is_here(Endpoint.parse(each.url).host)
        if each.url not in entrances
    ]


def manager_shown_by_members(members: Iterable[MemberEvidence]) -> Manager | None:
    lines = (each.arguments.value for each in members if isinstance(each.arguments, Known))
    return next(filter(None, (manager_shown_by(command_line_options(x)) for x in lines)), None)


def room_of(here: list[MemberEvidence]) -> Iterator[tuple[str, int]]:
    """Free bytes on the disks of members that run on this machine, as far as they tell where their
    data is."""
    from shutil import disk_usage

    for member in here:
        if isinstance(member.arguments, Known):
            data = Path(command_line_options(member.arguments.value).get("data-dir", "/nowhere"))
            if data.is_dir():
                yield member.name, disk_usage(data).free
