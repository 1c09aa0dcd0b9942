"""Checks the certificates that the members serve against the CAs that a consumer trusts."""

from __future__ import annotations

import ssl
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import UNTRUSTED_CERTIFICATE
from etcdpilot.model.errors import SpecError
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.observing.certificates.verdicts import Collected, CollectedCertificate
from etcdpilot.pki.certificate_parser import chain

Served = Mapping[str, Sequence[bytes]]  # by member: the chain of its client port, in DER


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
    rejected = []
    for member, certificates in served.items():
        if distrusts(client, "".join(map(ssl.DER_cert_to_PEM_cert, certificates)).encode()):
            rejected.append(member)
    if not rejected:
        return
    finding = Finding.error(
        UNTRUSTED_CERTIFICATE,
        f"{place} {file.path}",
        f"lacks the CA of {listed(tuple(rejected))}, so {client.used_by} refuses to connect there",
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


def distrusts(client: UsedCertificate, certificates: bytes) -> bool:
    """Tell whether a consumer's CAs have no signer of these. Damaged files decide nothing."""
    if client.trusts is not None and isinstance(client.trusts.content, Known):
        with suppress(SpecError):
            return not chain(certificates, client.trusts.content.value.pem)
    return False
