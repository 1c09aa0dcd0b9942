"""The probes of the certificates that members, consumers and this machine use."""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.workflows.doctor.own_hosts",
    "etcdpilot.observing.certificates.external_certificates",
    "etcdpilot.observing.certificates.stray_authority",
    "etcdpilot.observing.installed.host_views",
    "etcdpilot.workflows.pki",
]

import asyncio
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.model.code_names import UNTRUSTED_CERTIFICATE
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
)
from etcdpilot.observing.certificates.external_certificates import look_at_external_certificates
from etcdpilot.observing.certificates.stray_authority import authority_findings
from etcdpilot.observing.installed.host_views import with_key_pairs, with_right_cas
from etcdpilot.observing.members.signs import Hosts
from etcdpilot.observing.members.silent_members import without_waiting_again
from etcdpilot.observing.probes.served_certificates import ports_of
from etcdpilot.workflows.doctor.own_hosts import observed_once
from etcdpilot.workflows.pki import certificate_commands

if TYPE_CHECKING:
    from etcdpilot.workflows.doctor.look import Look


async def of_own_members(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add the findings of `pki status`, and each place that it could not check, with the reason.

    There are none for a cluster that etcdpilot has built without TLS. Hosts that did not answer are
    named elsewhere, and left out.
    """
    context, wanted = look.context, look.context.wanted
    evidence = replace(evidence, certificates_at=evidence.now)
    if not (wanted.encrypted or wanted.adopted):
        return evidence

    async def hosts() -> Hosts:
        return (await observed_once(look)).hosts

    pending_hosts = asyncio.ensure_future(hosts())
    report = await certificate_commands.report(context, pending_hosts)
    silent = {name for name, host in await pending_hosts if isinstance(host, Unknown)}
    unseen = tuple((place, why) for place, why in report.unseen if place not in silent)
    findings = report.findings
    has_own_cas = wanted.tls.issuer.creates_authorities and wanted.adopted is None
    if has_own_cas and context.state.identity() is None:
        # Only the state has the CAs with which the issuers would be compared.
        findings = tuple(each for each in findings if each.rule != UNTRUSTED_CERTIFICATE)
    return replace(evidence, findings=(*evidence.findings, *findings), unseen_places=unseen)


async def of_found_members(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Check those that the members serve, and the files on the hosts that were read."""
    ports, access = tuple(ports_of(evidence.members)), look.access
    with without_waiting_again(evidence.members):
        report = await look_at_external_certificates(
            look.context.wanted.name, ports, access.credentials, evidence.now, access.installed
        )
    findings = (*evidence.findings, *report.findings)
    return replace(
        evidence, findings=findings, unseen_places=report.unseen, certificates_at=evidence.now
    )


async def files_of_failing(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Compare the CA files of members that fail with the others', and after a crash their keys."""
    failing = [member for member in failed_members(evidence) if not member.works]
    failing_hosts = {member.location.host for member in failing}
    crashed_hosts = {member.location.host for member in failing if member.log.crash}
    members = []
    for member in evidence.installed:
        if member.files and member.host in crashed_hosts:
            member = with_key_pairs(member)
        if member.host in failing_hosts:
            member = with_right_cas(member, evidence.installed)
        members.append(member)
    return replace(evidence, installed=tuple(members))


async def compared_cas(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add findings about hosts whose certificates are from another CA than those of the others.

    It checks only if we have TLS credentials, and a member answers no read or needs other
    credentials than the rest. It skips clusters with containers, or whose manager allows no repair.
    """
    own = look.access.credentials
    all_work = all(isinstance(member.read, Known) for member in evidence.members)
    is_remote = any(member.machine.is_remote for member in evidence.installed)
    if own is None or not is_remote or (all_work and not own.exceptions):
        return evidence
    if any(member.engine or not member.manager.allows_repair for member in evidence.installed):
        return evidence  # their files are not those of the host, or their manager issues them
    findings = await authority_findings(evidence, own)
    return replace(evidence, findings=(*findings, *evidence.findings))
