"""Names expired certificates for commands that do not check certificates otherwise."""

from collections.abc import Sequence
from copy import replace
from datetime import UTC, datetime

from etcdpilot.etcd.call_errors import Unavailable
from etcdpilot.etcd.cluster_connection import ClientConfig, ClusterConnection
from etcdpilot.model.advice import Remedy
from etcdpilot.model.reports.certificate_rows import CertificateReport, is_blocking
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.certificates.external_certificates import look_at_external_certificates
from etcdpilot.observing.probes.served_certificates import port_at


async def report_of_endpoints(
    connection: ClusterConnection, installed: Sequence[InstalledMember], name: str = ""
) -> CertificateReport:
    """Without the member list, and without the hosts."""
    ports = [
        port
        for member, endpoint in connection.endpoints.items()
        for port in port_at(member, Purpose.SERVER, (endpoint,))
    ]
    own, now = connection.credentials, datetime.now(UTC)
    return await look_at_external_certificates(name, ports, own, now, installed)


async def report_without_members(config: ClientConfig, name: str) -> CertificateReport:
    """For `pki status`, if no member answers."""
    name = name or ",".join(config.endpoints)
    connection = ClusterConnection(config.urls, config.credentials)
    try:
        report = await report_of_endpoints(connection, config.installed, name)
    finally:
        await connection.close()
    return replace(report, unseen=(*report.unseen, ("the other members", "no member lists them")))


async def name_expiry(
    error: Unavailable, connection: ClusterConnection, installed: Sequence[InstalledMember]
) -> bool:
    """Whether the dates of certificates explain the error. It then says so."""
    findings = [*filter(is_blocking, (await report_of_endpoints(connection, installed)).findings)]
    if findings:
        error.what = "No member answers, and certificates are not valid now."
        error.why = "\n".join(f"{each.where}: {each.what}" for each in findings)
        error.advice = Remedy(findings[0].remedy)
    return bool(findings)
