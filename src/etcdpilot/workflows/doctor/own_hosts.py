"""The probes of the hosts or pods that a cluster file names, and of those that it once named."""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.observing.pods.pod_reports",
    "etcdpilot.workflows.change.kubeadm_config",
]

import asyncio
import re
from collections.abc import Mapping
from copy import replace

from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import FORMER_HOST_RETURNED
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Absent, Known, Unknown, known_values
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    HostEvidence,
)
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.state.observation import HostObservation, ReturnedMember
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.certificates.member_hosts import look_at_hosts
from etcdpilot.observing.installed.local_consumers import with_consumers
from etcdpilot.observing.members.signs import Hosts
from etcdpilot.observing.pods.pod_reports import look_at_pods
from etcdpilot.observing.starts.logged_causes import (
    Outlook,
    etcds_own,
    explained,
    for_member,
    words_of,
)
from etcdpilot.observing.state_reading import remember
from etcdpilot.platforms.member_files import all_files
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.certificate_files import with_lists_to_read
from etcdpilot.rendering.schedule import kept_schedules
from etcdpilot.workflows.change.kubeadm_config import look_for_findings
from etcdpilot.workflows.change.outdated_copies import find_outdatedness
from etcdpilot.workflows.change.planning_input import with_provided
from etcdpilot.workflows.change.returned_members import (
    HOST_SECONDS,
    answering_on_left_hosts,
    look_at_old_hosts,
)
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.machines import left_machines
from etcdpilot.workflows.doctor.look import Look, ObservedHosts

LOGIN_SECONDS = 5.0  # a report does not wait as long for a host as a change does
# Lines in a member's log about others that called it. They are not the reason why it stopped.
ABOUT_OTHERS = re.compile("rejected connection|request cluster ID mismatch")


def observed_once(look: Look) -> asyncio.Future[ObservedHosts]:
    """Observe the hosts for all probes of this look that need them."""
    look.hosts = look.hosts or asyncio.ensure_future(observe_hosts(look.context))
    return look.hosts


async def observe_hosts(context: ClusterContext) -> ObservedHosts:
    """Read on each host the member's service, its data, and the files that it should have."""
    recorded = with_provided(context, remember(context.state, context.identity))
    files = all_files(context.wanted, recorded)
    schedules = kept_schedules(context.wanted, recorded)
    files_to_read = {name: (*own, *schedules.get(name, ())) for name, own in files.items()}
    files_to_read = with_lists_to_read(context.wanted, files_to_read)
    hosts = await look_at_hosts(context.wanted, files_to_read, context.hosts, HOST_SECONDS)
    return ObservedHosts(hosts, recorded, files)


async def services(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add each host with the state of its service, and the consumers that its files show."""
    look.context.hosts.login_seconds = scaled(LOGIN_SECONDS)
    hosts = (await observed_once(look)).hosts
    texts = {}
    for name, host in known_values(hosts).items():
        texts[name] = {file.path: file.text for file in host.files}
    evidence = replace(evidence, hosts=hosts_as_evidence(look.context.wanted, hosts))
    return with_consumers(evidence, texts)


async def pods(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Ask Kubernetes for the pods of the members, if they run in pods."""
    wanted = look.context.wanted
    if wanted.pods is None:
        return evidence
    return replace(
        evidence, pods=await look_at_pods(kube_of(wanted.pods), wanted.name, wanted.pods)
    )


async def generation(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Ask the hosts whether the state or the cluster file of this machine is outdated."""
    outdated = await find_outdatedness(look.context, HOST_SECONDS)
    return replace(evidence, outdated=outdated.value) if isinstance(outdated, Known) else evidence


async def kubeadm_config(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Report where kubeadm's configuration and its API servers do not match the cluster file."""
    wanted = look.context.wanted
    if not any(consumer.is_static_pod for consumer in wanted.consumers):
        return evidence
    return replace(evidence, findings=(*evidence.findings, *await look_for_findings(wanted)))


async def former_hosts(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Look for members on the hosts that have left, and for data from before a restore on all."""
    context, former_ids = look.context, look.connection.former_ids
    leaving = context.wanted.former if former_ids else ()
    machines = (*leaving, *left_machines(context.wanted, context.state))
    old_hosts, answering, seen = await asyncio.gather(
        look_at_old_hosts(context, machines), answering_on_left_hosts(context), observed_once(look)
    )
    hosts, recorded, returned = seen.hosts, seen.recorded, []
    for name, host in (known_values(hosts) | {x.name: old_hosts[x] for x in old_hosts}).items():
        if host.data.cluster_id in recorded.former_ids:
            returned.append(ReturnedMember(name, host.data.cluster_id))
    return replace(
        evidence,
        returned=(*evidence.returned, *answering, *returned),
        findings=(*evidence.findings, *still_installed(old_hosts, context.wanted, recorded)),
    )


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


def hosts_as_evidence(wanted: ClusterSpec, hosts: Hosts) -> tuple[HostEvidence, ...]:
    """Describe each observed host, with why its member has stopped and how to see its log."""
    return tuple(with_log(wanted, with_cause(name, host)) for name, host in hosts)


def with_log(wanted: ClusterSpec, host: HostEvidence) -> HostEvidence:
    """Add to the evidence of a host the command that shows the log of its member."""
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
    from etcdpilot.observing.starts.log_endings import last_run

    lines = etcds_own(last_run(host.value.service.log_tail))
    own_lines = [line for line in lines if not ABOUT_OTHERS.search(words_of(line))]
    cause = explained(own_lines)
    if cause.outlook is Outlook.HIDES_ANOTHER:
        return HostEvidence(name, host)
    return HostEvidence(name, host, cause.sentence, for_member(cause.todo, name))
