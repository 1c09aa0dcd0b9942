"""Checks a consumer's certificate against the members' CAs, and theirs against its CAs."""

from collections.abc import Iterable, Iterator
from copy import replace

from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import CERTIFICATE_EXPIRY, UNTRUSTED_CERTIFICATE
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.client_addresses import ClientAddresses
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.observing.certificates.foreign_certificate_files import collect_used, is_refused
from etcdpilot.observing.certificates.port_certificates import Served, to_clients
from etcdpilot.observing.certificates.verdicts import Collected, CollectedCertificate
from etcdpilot.pki.certificate_parser import rejects


def collect_consumers(
    place: str,
    files: Iterable[UsedCertificate],
    addresses: ClientAddresses,
    served: Served,
    remedy: Advice | Fix,
) -> Iterator[Collected]:
    """Collect the certificates of the programs that were found on one machine, if they use this
    cluster.

    Another endpoint may be an unknown way to it, such as a local proxy. So if the cluster would
    accept that program too, its dates are warnings.
    """
    for file in files:
        if addresses.may_serve(file.endpoints):
            yield from collect_used(place, (file,), remedy=remedy)
            yield from collect_trust(place, file, served)
        elif file.authorities and file.pem and not is_refused(file):
            for each in collect_dates(place, file, remedy):
                yield each if isinstance(each, tuple) else replace(each, amend=as_hint)


def collect_dates(place: str, file: UsedCertificate, remedy: Advice | Fix) -> Iterator[Collected]:
    """Collect only the dates, for a program whose settings name another cluster."""
    file = replace(file, is_of_consumer=False)
    return collect_used(place, (file,), rules=(CERTIFICATE_EXPIRY,), remedy=remedy)


def as_hint(finding: Finding) -> Finding:
    why = "The endpoints of its program are not those of a member, so it may use another cluster."
    return replace(finding, severity=Severity.WARNING, why=why)


def collect_trust(
    place: str, client: UsedCertificate, served: Served, remedy: Advice | Fix = ""
) -> Iterator[Collected]:
    """Collect a consumer's file of CAs if it rejects a member, or could not be read."""
    file = client.trusts
    if file is None:
        return
    if isinstance(file.content, Unknown):
        yield place, f"{file.path}: {file.content.why}"
        return
    rejected = tuple(x.port.member for x in to_clients(served) if rejects(file.pem, x.pem))
    if not rejected:
        return
    finding = Finding.error(
        UNTRUSTED_CERTIFICATE,
        f"{place} {file.path}",
        f"lacks the CA of {listed(rejected)}, so {client.used_by} refuses to connect there",
        "Its open connections go on, but each new handshake fails.",
        f"Add the CA that has signed the members' `cert-file` to it, and restart {client.used_by}.",
    )
    if remedy:
        finding = finding.with_fix(remedy)
    denies = None if finding.facts.ailment else HealthQuestion.CLIENTS
    findings = (replace(finding, consumer=client.used_by, denies=denies),)
    yield CollectedCertificate(
        place, file.path, "authority", client.used_by, None, trusted=False, findings=findings
    )
