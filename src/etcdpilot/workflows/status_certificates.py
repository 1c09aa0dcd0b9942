"""Adds findings about certificates to `status`. It compares the dates that it has anyway, and those
in files of this machine. Only if they give cause, it checks everything that `pki status` checks."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.libs import pem
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.certificates_here import certificates_here, given, of_consumers_here

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClientConfig
    from etcdpilot.model.reports.status import Status
    from etcdpilot.model.state.used_certificates import UsedCertificate
    from etcdpilot.workflows.opening import ClusterContext

SOON, SOON_FOR_AUTHORITY = timedelta(days=30), timedelta(days=90)
HOST_SECONDS = 3.0
# They explain why a member cannot be used, or soon will.
RULES = ("TLS-001", "TLS-002", "TLS-014")


async def with_certificates(status: Status, context: ClusterContext) -> Status:
    wanted, now = context.wanted, context.clock.now()
    if not wanted.encrypted or not context.identity.formed:
        return status
    files = (*given(context.connection.credentials), *of_consumers_here())
    is_own = wanted.issues_certificates and wanted.adopted is None
    soon = min(SOON, wanted.tls.leaf_lifetime / 3) if is_own else SOON
    if not (any_runs_out(files, now) or members_give_cause(status, now + soon)):
        return replace(status, has_unseen_consumers=bool(wanted.consumers))
    from etcdpilot.observing.member_hosts import look_at_hosts
    from etcdpilot.rendering.certificate_files import certificate_files
    from etcdpilot.workflows.certificates import report

    asked = {member.name: certificate_files(wanted, member) for member in wanted.members}
    hosts = look_at_hosts(wanted, asked, context.hosts, HOST_SECONDS)
    return with_worst(status, (await report(context, hosts)).findings)


async def with_external_certificates(status: Status, config: ClientConfig) -> Status:
    endpoints, now = [Endpoint.parse(url) for url in config.urls.values()], datetime.now(UTC)
    if not any(each.secure for each in endpoints):
        return status
    machines = certificates_here(config.installed, config.credentials)
    files = [file for here in machines for file in (*here.files, *here.of_consumers)]
    if not (any_runs_out(files, now) or members_give_cause(status, now + SOON)):
        return status
    from etcdpilot.observing.external_certificates import look_at_external_certificates
    from etcdpilot.observing.served_certificates import port_at

    ports = [
        port
        for row in status.members
        for purpose, urls in ((Purpose.SERVER, row.client_urls), (Purpose.PEER, row.peer_urls))
        for port in port_at(row.name, purpose, urls)
    ]
    report = await look_at_external_certificates(
        status.name, ports, config.credentials, now, config.installed
    )
    return with_worst(status, report.findings)


def any_runs_out(files: Iterable[UsedCertificate], now: datetime) -> bool:
    return any(
        end - now < (min(SOON, (end - begin) / 3) if file.purpose else SOON_FOR_AUTHORITY)
        for file in files
        if isinstance(file.content, Known)
        for begin, end in pem.periods(file.content.value)
    )


def members_give_cause(status: Status, limit: datetime) -> bool:
    """A certificate ends before `limit`, or a port is open and its certificate was not accepted.
    Members that do not accept each other have no quorum, and their client ports stay silent."""
    answers = dict(status.observed.statuses) if status.observed else {}
    silent = [each.kind for each in answers.values() if isinstance(each, Unknown)]
    if NoAnswer.TLS_FAILED in silent:
        return True
    if not status.quorum.holds and silent.count(NoAnswer.SILENT) < len(answers):
        return True
    return any(
        row.certificate_expires < limit
        if row.certificate_expires
        else isinstance(answers.get(row.name), Known) and bool(row.errors)
        for row in status.members
    )


def with_worst(status: Status, findings: Iterable[Finding]) -> Status:
    """In the order of `doctor`."""
    from etcdpilot.diagnosing.certificates import among

    ours = [each for each in findings if each.rule in RULES and each.severity is not Severity.INFO]
    others = [status.worst] if status.worst else []
    worst = min(among(ours, others), key=lambda each: each.severity.rank, default=None)
    return status if status.returned else replace(status, worst=worst)
