"""Collects the certificates in files of others."""

from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import (
    BAD_TLS_FILE,
    CERTIFICATE_EXPIRY,
    CLIENT_KEY_USAGE_MISSING,
    UNTRUSTED_CERTIFICATE,
)
from etcdpilot.model.errors import SpecError
from etcdpilot.model.facts import Fix
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.observing.certificates.verdicts import Collected, CollectedCertificate
from etcdpilot.pki.certificate_parser import read_certificates, rejects
from etcdpilot.pki.remedies import IssuedBy

# Members check these themselves, but say only that they refuse a certificate.
OF_FILES = (CERTIFICATE_EXPIRY, UNTRUSTED_CERTIFICATE, CLIENT_KEY_USAGE_MISSING, BAD_TLS_FILE)


def collect_used(
    place: str,
    files: Sequence[UsedCertificate],
    *,
    issuer: IssuedBy = IssuedBy.OTHER,
    rules: tuple[str, ...] = OF_FILES,
    shown: Sequence[CertificateFacts] = (),
    remedy: Advice | Fix = "",
) -> Iterator[Collected]:
    """Collect each leaf, and each CA above them or above those that members have `shown`.

    Only `rules` apply to a leaf: whether it fits its use in other ways is up to its owner.
    `remedy` is for leaves too, because a CA needs more.
    """
    chains, bundles = [], []
    for file in files:
        inside = facts_in(file)
        if isinstance(inside, Unknown):
            yield place, f"{file.path}: {inside.why}"
        elif file.purpose is None:
            bundles.append((file, inside))
        else:
            chains.append((file, inside))
            leaf = collect_leaf(place, file, inside[0], issuer)
            yield replace(leaf, shown=inside[0] in shown or None, rules=rules, remedy=remedy)
    signed = (*shown, *(each for _, way_up in chains for each in way_up))
    authorities = [(file, each) for file, way_up in chains for each in way_up[1:]]
    authorities += [(file, each) for file, bundle in bundles for each in signers(bundle, signed)]
    for file, facts in {each[1].fingerprint: each for each in reversed(authorities)}.values():
        if facts.is_of_auto_tls or (facts in shown and not facts.is_ca):
            continue  # a member's own certificate, which is trusted without a CA
        title = " ".join(filter(None, ("The CA certificate", facts.common_name, "in", file.path)))
        authority = CollectedCertificate.at(place, file.path, file.used_by, facts, issuer)
        yield replace(authority, title=title, is_vital=file.is_vital)


def collect_leaf(
    place: str, file: UsedCertificate, facts: CertificateFacts, issuer: IssuedBy
) -> CollectedCertificate:
    """Check it against the CAs that must accept it. The dates of CAs have rows of their own."""
    leaf = CollectedCertificate.at(place, file.path, file.used_by, facts, issuer, file.purpose)
    leaf = leaf.knowing(
        key_mode=file.key_mode, key_is_installed=True, chain=() if is_refused(file) else None
    )
    consumer = file.used_by if file.is_of_consumer else ""
    trusted = True if file.authorities else None
    return replace(leaf, is_vital=file.is_vital, consumer=consumer, trusted=trusted)


def is_refused(file: UsedCertificate) -> bool:
    return any(rejects(each, file.pem) for each in file.authorities)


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
