"""Collects the certificates in files of others."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import CERTIFICATE_EXPIRY
from etcdpilot.model.errors import SpecError
from etcdpilot.model.facts import Fix
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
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

    Only `rules` apply to leaves: whether they fit their use is up to their owner. `remedy` is for
    leaves too, because a CA needs more.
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
            leaf = collect(file, inside[0], file.purpose)
            is_shown = any(each.fingerprint == inside[0].fingerprint for each in shown) or None
            yield replace(leaf, shown=is_shown, rules=rules, remedy=remedy)
    signed = (*shown, *(each for _, way_up in chains for each in way_up))
    authorities = [(file, each) for file, way_up in chains for each in way_up[1:]]
    authorities += [(file, each) for file, bundle in bundles for each in signers(bundle, signed)]
    for file, facts in {each[1].fingerprint: each for each in reversed(authorities)}.values():
        if facts.is_of_auto_tls or (facts in shown and not facts.is_ca):
            continue  # a member's own certificate, which is trusted without a CA
        title = " ".join(filter(None, ("The CA certificate", facts.common_name, "in", file.path)))
        yield replace(collect(file, facts, None), title=title)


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


def is_of_another_cluster(file: UsedCertificate, trusted: bytes) -> bool:
    """Tell whether another CA has signed it, so that its program uses another cluster."""
    if not isinstance(file.content, Known) or isinstance(facts_in(file), Unknown):
        return False
    return not (trusted and chain(file.content.value, trusted))
