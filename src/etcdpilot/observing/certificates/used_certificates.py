"""Collects the certificates in files of others."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import CERTIFICATE_EXPIRY, UNTRUSTED_CERTIFICATE
from etcdpilot.model.errors import SpecError
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.model.state.client_addresses import ClientAddresses
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.observing.certificates.verdicts import Collected, CollectedCertificate
from etcdpilot.pki.certificate_parser import chain, read_certificates
from etcdpilot.pki.checks import CertificateContext
from etcdpilot.pki.remedies import IssuedBy


def collect_used(
    place: str,
    files: Sequence[UsedCertificate],
    *,
    issuer: IssuedBy = IssuedBy.OTHER,
    rules: tuple[str, ...] = (CERTIFICATE_EXPIRY,),
    shown: Sequence[CertificateFacts] = (),
    remedy: Advice | Fix = "",
) -> Iterator[Collected]:
    """Collect each leaf, and each CA above them or above those that members have `shown`.

    A leaf is checked against the CAs that must accept it. Beyond that, only `rules` apply: whether
    it fits its use is up to its owner. `remedy` is for leaves too, because a CA needs more.
    """

    def collect(
        file: UsedCertificate, facts: CertificateFacts, purpose: Purpose | None
    ) -> CollectedCertificate:
        use = CertificateContext(f"{place} {file.path}", issuer, purpose)
        use = replace(use, key_mode=file.key_mode, key_is_installed=True)
        label = purpose.value if purpose else "authority"
        return CollectedCertificate(
            place, file.path, label, file.used_by, facts, use=use, is_vital=file.is_vital
        )

    chains, bundles = [], []
    for file in files:
        inside = facts_in(file)
        if isinstance(inside, Unknown):
            yield place, f"{file.path}: {inside.why}"
        elif file.purpose is None:
            bundles.append((file, inside))
        else:
            chains.append((file, inside))
            leaf = with_trust(collect(file, inside[0], file.purpose), file)
            is_shown = any(each.fingerprint == inside[0].fingerprint for each in shown) or None
            yield replace(
                leaf, shown=is_shown, rules=(*rules, UNTRUSTED_CERTIFICATE), remedy=remedy
            )
    signed = (*shown, *(each for _, way_up in chains for each in way_up))
    authorities = [(file, each) for file, way_up in chains for each in way_up[1:]]
    authorities += [(file, each) for file, bundle in bundles for each in signers(bundle, signed)]
    for file, facts in {each[1].fingerprint: each for each in reversed(authorities)}.values():
        if facts.is_of_auto_tls or (facts in shown and not facts.is_ca):
            continue  # a member's own certificate, which is trusted without a CA
        title = " ".join(filter(None, ("The CA certificate", facts.common_name, "in", file.path)))
        yield replace(collect(file, facts, None), title=title)


def with_trust(leaf: CollectedCertificate, file: UsedCertificate) -> CollectedCertificate:
    """Add whether the CAs accept it, and whose it is. The dates of CAs have rows of their own."""
    leaf = replace(leaf, consumer=file.used_by if file.is_of_consumer else "")
    if not (file.authorities and leaf.use):
        return leaf
    if is_refused(file):
        return replace(leaf, use=replace(leaf.use, chain=()))
    return replace(leaf, trusted=True)


def is_refused(file: UsedCertificate) -> bool:
    """Tell whether one of its files of CAs has no signer of it. Damaged files decide nothing."""
    if isinstance(file.content, Known):
        with suppress(SpecError):
            return not all(chain(file.content.value.pem, each) for each in file.authorities)
    return False


def collect_consumers(
    place: str,
    files: Iterable[UsedCertificate],
    addresses: ClientAddresses,
    *,
    remedy: Advice | Fix = "",
    rules: tuple[str, ...] = (CERTIFICATE_EXPIRY,),
) -> Iterator[Collected]:
    """Collect the certificates of the programs on one machine whose endpoints are this cluster's.

    Another endpoint may be an unknown way to it, such as a local proxy. So if the cluster would
    accept that program too, its dates are warnings.
    """
    for file in files:
        if not file.endpoints or addresses.are_among(file.endpoints):
            yield from collect_used(place, (file,), rules=rules, remedy=remedy)
        elif file.authorities and isinstance(file.content, Known) and not is_refused(file):
            for each in collect_used(place, (replace(file, is_of_consumer=False),), remedy=remedy):
                yield (
                    replace(each, amend=as_hint) if isinstance(each, CollectedCertificate) else each
                )


def as_hint(finding: Finding) -> Finding:
    why = "The endpoints of its program are not those of a member, so it may use another cluster."
    return replace(finding, severity=Severity.WARNING, why=why)


def facts_in(file: UsedCertificate) -> tuple[CertificateFacts, ...] | Unknown:
    if isinstance(file.content, Unknown):
        return file.content
    try:
        return read_certificates(file.content.value.pem)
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
