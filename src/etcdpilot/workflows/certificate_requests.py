"""Creates certificate requests for another authority to sign, and imports the certificates."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.spec.certificates import CertificateSpec, Purpose
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.given import GivenFiles
from etcdpilot.observing.given_certificates import PairUse, authority_findings, look_at_pair, uses
from etcdpilot.rendering.certificate_files import wanted_requests
from etcdpilot.state.certificate_requests import RequestFolder
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.workflows import opening

if TYPE_CHECKING:
    from cryptography import x509

    from etcdpilot.workflows.selected import SelectedCluster


@dataclass(frozen=True, slots=True)
class SigningRequest:
    """A request in the state directory. `why`: the reason if it is new, or empty."""

    name: str
    path: Path
    spec: CertificateSpec
    why: str


def require_requested(wanted: ClusterSpec) -> GivenFiles:
    """The paths for imported certificates. SpecError unless the cluster file contains
    `certificates: requested`."""
    given = wanted.tls.issuer.provided_files if wanted.encrypted else None
    if given is None or not given.imported:
        raise SpecError(
            f"etcdpilot does not create certificate requests for {wanted.name}.",
            why="The tls section of the cluster file does not contain `certificates: requested`.",
            remedy="If an outside authority signs the certificates, add it:\n    tls: {certificates: requested}",
        )
    return given


def make_requests(
    wanted: ClusterSpec, state: LockedState, owners: tuple[str, ...]
) -> tuple[SigningRequest, ...]:
    """All open requests. Creates those that are missing, or that do not match the cluster file.

    With `owners` (members, or `operator`), their requests are created again, with new keys.
    """
    require_requested(wanted)
    all_of_them = tuple(wanted_requests(wanted))
    if unknown := sorted(set(owners) - {owner for owner, _, _ in all_of_them}):
        known = ", ".join(dict.fromkeys(owner for owner, _, _ in all_of_them))
        raise SpecError(f"{', '.join(unknown)} is not a member.", remedy=f"Use one of {known}.")
    folder = RequestFolder(state)
    chosen = (each for each in all_of_them if not owners or each[0] in owners)
    return tuple(
        made for _, name, spec in chosen if (made := make(name, spec, folder, asked=bool(owners)))
    )


def make(
    name: str, spec: CertificateSpec, folder: RequestFolder, *, asked: bool
) -> SigningRequest | None:
    from etcdpilot.pki.authority import make_request
    from etcdpilot.pki.keys import load_key

    waiting, there = folder.request(name), folder.pair(name)
    if waiting is not None and asks_for(waiting[0], spec):
        return SigningRequest(name, folder.path(name), spec, "")
    key = None
    if waiting is not None:
        why = "the cluster file has changed"
        key = load_key(waiting[1], source=f"{name}.key")
    elif there is None:
        why = "it was missing"
    elif asked:
        why = "you asked for a new one"
    else:
        why = lacks(there[0], spec)
        if not why:
            return None
    folder.write_request(name, *make_request(spec, key))
    return SigningRequest(name, folder.path(name), spec, why)


def asks_for(request: bytes, spec: CertificateSpec) -> bool:
    """Whether the request and its key match the specification."""
    from etcdpilot.pki.reading import request_facts

    found = request_facts(request)
    return (found.common_name, set(found.hosts), found.key) == (
        spec.common_name,
        set(spec.hosts),
        spec.key,
    )


def lacks(certificate: bytes, spec: CertificateSpec) -> str:
    """The names that are missing in an installed certificate, as a text; empty if it is
    complete."""
    from etcdpilot.pki.reading import read_certificate

    missing = sorted(set(spec.hosts) - set(read_certificate(certificate).hosts))
    return f"its certificate does not cover {', '.join(missing)}" if missing else ""


@dataclass(frozen=True, slots=True)
class ImportedCertificates:
    """The imported certificates, warnings, and those that are still missing."""

    names: tuple[str, ...]
    authorities: tuple[str, ...]
    warnings: tuple[Finding, ...]
    missing: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SignedLeaf:
    """A signed certificate with its request and its key."""

    name: str
    file: str
    certificate: x509.Certificate
    key: bytes


Files = list[tuple[str, bytes]]


def import_certificates(
    wanted: ClusterSpec,
    state: LockedState,
    files: Files,
    client_ca: bytes | None,
    peer_ca: bytes | None,
    now: datetime,
) -> ImportedCertificates:
    """Check all certificates, then write them. SpecError with all problems if one cannot be used.

    `files` contain signed certificates and intermediates, in any order.
    """
    given, folder = require_requested(wanted), RequestFolder(state)
    trusted = {"client_ca": client_ca, "peer_ca": peer_ca or client_ca}
    authorities = {
        role: text or folder.authority(role.replace("_", "-")) for role, text in trusted.items()
    }
    leaves, between = sorted_out(files)
    found = newest([match(file, leaf, wanted, folder) for file, leaf in leaves])
    texts = texts_in_use(wanted, folder) | {
        given.of(role): text for role, text in authorities.items()
    }
    pairs = list(uses(wanted, given))
    for each in found:
        for path, text in handed_in(each, pairs, authorities, between):
            texts[path] = text
    warnings = judged(given, pairs, texts, state.root, now)
    for each in found:
        folder.write_pair(each.name, texts[f"imported/{each.name}.crt"] or b"", each.key)
    taken = tuple(role.replace("_", "-") for role, text in trusted.items() if text)
    for role in taken:
        folder.write_authority(role, authorities[role.replace("-", "_")] or b"")
    missing = tuple(name for _, name, _ in wanted_requests(wanted) if folder.pair(name) is None)
    return ImportedCertificates(tuple(each.name for each in found), taken, warnings, missing)


def newest(found: list[SignedLeaf]) -> list[SignedLeaf]:
    """One for each name: the files may also contain the certificate that is in use."""
    found = sorted(found, key=lambda each: each.certificate.not_valid_before_utc)
    return list({each.name: each for each in found}.values())


def sorted_out(files: Files) -> tuple[list[tuple[str, x509.Certificate]], list[x509.Certificate]]:
    """The leaves with the names of their files, and the CA certificates."""
    from etcdpilot.pki.reading import facts, load_certificates

    try:
        loaded = [(name, each) for name, text in files for each in load_certificates(text)]
    except SpecError as error:
        bad = next(name for name, text in files if not holds_certificates(text))
        raise SpecError(
            f"{bad} does not contain a certificate.", why=error.why or error.what
        ) from None
    leaves = [(name, each) for name, each in loaded if not facts(each).is_ca]
    return leaves, [each for _, each in loaded if facts(each).is_ca]


def holds_certificates(text: bytes) -> bool:
    from etcdpilot.pki.reading import load_certificates

    try:
        return bool(load_certificates(text))
    except SpecError:
        return False


def match(
    file: str, leaf: x509.Certificate, wanted: ClusterSpec, folder: RequestFolder
) -> SignedLeaf:
    """The request of a signed certificate; SpecError if it does not belong to one."""
    from etcdpilot.pki.keys import load_key, public_key_digest
    from etcdpilot.pki.reading import facts

    digest = public_key_digest(leaf.public_key())
    for _, name, _ in wanted_requests(wanted):
        for pair in (folder.request(name), folder.pair(name)):
            if (
                pair is not None
                and public_key_digest(load_key(pair[1], source=name).public_key()) == digest
            ):
                return SignedLeaf(name, file, leaf, pair[1])
    raise SpecError(
        f"{file} does not belong to a certificate request of {wanted.name}.",
        why=f"Its common name is {facts(leaf).common_name or 'empty'}, and its key was not created here.",
        remedy=Remedy("To see the open requests:", Command("pki request")),
    )


def handed_in(
    found: SignedLeaf,
    pairs: list[PairUse],
    authorities: dict[str, bytes | None],
    between: list[x509.Certificate],
) -> Iterator[tuple[str, bytes]]:
    """The files for the state directory: the certificate with its intermediates, and its key."""
    from etcdpilot.pki.reading import climb, load_certificates, pem

    certificate, key = f"imported/{found.name}.crt", f"imported/{found.name}.key"
    role = (
        "peer_ca"
        if {use.purpose for use in pairs if use.certificate == certificate} == {Purpose.PEER}
        else "client_ca"
    )
    trusted = authorities[role]
    if trusted is None:
        raise SpecError(
            "The authority that signed these certificates is unknown.",
            remedy="Pass its certificate: --ca CA.crt",
        )
    anchors = load_certificates(trusted)
    path = climb(found.certificate, anchors, between) or [found.certificate]
    yield certificate, b"".join(pem(each) for each in path if each not in anchors)
    yield key, found.key


def texts_in_use(wanted: ClusterSpec, folder: RequestFolder) -> dict[str, bytes | None]:
    texts: dict[str, bytes | None] = {}
    for _, name, _ in wanted_requests(wanted):
        certificate, key = folder.pair(name) or (None, None)
        texts |= {f"imported/{name}.crt": certificate, f"imported/{name}.key": key}
    return texts


def judged(
    given: GivenFiles,
    pairs: Iterable[PairUse],
    texts: dict[str, bytes | None],
    root: Path,
    now: datetime,
) -> tuple[Finding, ...]:
    """Warnings; SpecError if a certificate cannot be used."""
    known = {path: text for path, text in texts.items() if text is not None}
    found = [finding for finding in authority_findings(given, texts, now) if finding.where in known]
    for use in pairs:
        if use.certificate in known:
            found += look_at_pair(use, texts, root, now).findings
    wrong = [finding for finding in found if finding.stops]
    if wrong:
        remedy = Remedy(
            "Have the requests signed again. The authority must not change anything in them. To see them:",
            Command("pki request"),
        )
        if all(each.rule == "TLS-010" for each in wrong):
            remedy = Remedy(
                "If an intermediate authority signed them, import its certificate too. If another authority "
                "signed them, name it:",
                Command("pki import --ca CA.crt FILES…"),
            )
        raise SpecError(
            "These certificates cannot be used. Nothing was imported.",
            why="\n".join(f"{Path(each.where).stem} {each.what}. {each.why}" for each in wrong),
            remedy=remedy,
        )
    return tuple(finding for finding in found if finding.severity is not Severity.INFO)


async def request_certificates(
    chosen: SelectedCluster, owners: tuple[str, ...]
) -> tuple[SigningRequest, ...]:
    with locked(StateFolder(chosen.state), "pki request", datetime.now(UTC)) as state:
        return make_requests(await with_present_addresses(chosen, state), state, owners)


async def import_signed(
    chosen: SelectedCluster, files: list[tuple[str, bytes]], ca: bytes | None, peer_ca: bytes | None
) -> ImportedCertificates:
    now = datetime.now(UTC)
    with locked(StateFolder(chosen.state), "pki import", now) as state:
        wanted = await with_present_addresses(chosen, state)
        return import_certificates(wanted, state, files, ca, peer_ca, now)


async def with_present_addresses(chosen: SelectedCluster, state: LockedState) -> ClusterSpec:
    """The cluster with the present addresses of its members, which are recorded."""
    async with opening.open_cluster(chosen.wanted, state, chosen.warnings) as context:
        state.keep_assumed()
        return context.wanted
