"""Checks when the certificates in files of others expire."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime

from etcdpilot.model.advice import Advice
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.certificate_rows import LIFETIME, CertificateRow, UnseenCertificate
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.pki.certificate_parser import read_certificates
from etcdpilot.pki.checks import CertificateContext, check_authority, check_certificate
from etcdpilot.pki.remedies import IssuedBy

Seen = CertificateRow | UnseenCertificate


def used_rows(
    place: str,
    files: Sequence[UsedCertificate],
    now: datetime,
    *,
    issuer: IssuedBy = IssuedBy.OTHER,
    rules: tuple[str, ...] = (LIFETIME,),
    shown: Sequence[CertificateFacts] = (),
) -> Iterator[Seen]:
    """A row for each leaf, and for each CA above them or above those that members have `shown`.

    Only `rules` are applied to leaves: whether they fit their use is up to their owner.
    """
    chains, bundles = [], []
    for file in files:
        found = facts_in(file)
        if isinstance(found, Unknown):
            yield place, f"{file.path}: {found.why}"
        elif file.purpose is None:
            bundles.append((file, found))
        else:
            chains.append((file, found))
            use = CertificateContext(f"{place} {file.path}", issuer, file.purpose)
            findings = tuple(
                replace(finding, stops=finding.stops and file.is_vital)
                for finding in check_certificate(found[0], use, now)
                if finding.rule in rules
            )
            purpose = file.purpose.value
            is_shown = any(each.fingerprint == found[0].fingerprint for each in shown) or None
            yield CertificateRow(
                place, file.path, purpose, file.used_by, found[0], shown=is_shown, findings=findings
            )
    signed = (*shown, *(each for _, chain in chains for each in chain))
    authorities = [(file, each) for file, chain in chains for each in chain[1:]]
    authorities += [(file, each) for file, bundle in bundles for each in signers(bundle, signed)]
    for file, facts in {each[1].fingerprint: each for each in reversed(authorities)}.values():
        yield authority_row(place, file, facts, issuer, now)


def facts_in(file: UsedCertificate) -> tuple[CertificateFacts, ...] | Unknown:
    if isinstance(file.content, Unknown):
        return file.content
    try:
        return read_certificates(file.content.value)
    except SpecError as error:
        return Unknown(f"{error.what} {error.why}")


def signers(
    bundle: Sequence[CertificateFacts], signed: Sequence[CertificateFacts]
) -> list[CertificateFacts]:
    """Bundles keep CAs that sign nothing any more, and old certificates of renewed CAs. If none is
    known to sign, the one that lasts longest stands for all."""
    by_age = sorted(bundle, key=lambda each: each.not_after)
    newest = {(each.subject, each.public_key): each for each in by_age}
    signing = [
        authority
        for authority in newest.values()
        if any(
            each.issuer == authority.subject
            and each.authority_key_id in (None, authority.subject_key_id)
            for each in signed
        )
    ]
    return signing or by_age[-1:]


def authority_row(
    place: str, file: UsedCertificate, facts: CertificateFacts, issuer: IssuedBy, now: datetime
) -> CertificateRow:
    findings = tuple(
        replace(finding, stops=finding.stops and file.is_vital)
        for finding in check_authority(facts, f"{place} {file.path}", issuer, now)
    )
    title = " ".join(filter(None, ("The CA certificate", facts.common_name, "in", file.path)))
    return CertificateRow(
        place, file.path, "authority", file.used_by, facts, findings=findings, title=title
    )


def with_remedy(seen: Seen, remedy: Advice) -> Seen:
    """For what is wrong with a leaf. A CA needs more."""
    if not isinstance(seen, CertificateRow) or seen.purpose == "authority":
        return seen
    return replace(seen, findings=tuple(replace(each, remedy=remedy) for each in seen.findings))
