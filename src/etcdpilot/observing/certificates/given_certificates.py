"""Reads and checks certificates that etcdpilot did not issue, before anything is planned."""

import hashlib
import stat
from collections.abc import Callable, Iterator
from contextlib import suppress
from copy import replace
from datetime import datetime
from itertools import product
from pathlib import Path

from msgspec import Struct

from etcdpilot.files.permissions import require_trusted
from etcdpilot.files.user_files import UnreadableFile, clean_pem, read_bytes, read_pem
from etcdpilot.libs import pem
from etcdpilot.libs.pem_text import PemError, is_plain_key
from etcdpilot.model.addresses import host_part, is_address
from etcdpilot.model.code_names import UNUSABLE_GIVEN_CERTIFICATE
from etcdpilot.model.errors import SpecError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.inputs import PEM_FILE
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import FileObservation, ProvidedFile
from etcdpilot.model.spec.issuers import (
    IMPORTED,
    OPERATOR_PAIR,
    GivenFiles,
    GivenObservation,
    GivenPair,
    Signer,
    SignerObservation,
    secret_of,
    source_name,
)
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.pki.certificate_parser import chain, read_certificates, rejects
from etcdpilot.pki.private_keys import load_key, public_key_digest
from etcdpilot.pki.remedies import IssuedBy
from etcdpilot.pki.usage_checks import CertificateContext, check_authority, check_certificate
from etcdpilot.rendering.certificate_files import client_authority, is_wildcard, peer_authority
from etcdpilot.rendering.security import tls_options
from etcdpilot.state.passphrases import is_sealed

MISSING = "The file does not exist, or cannot be read."

# Each kind of certificate, with the authorities that check it, and whose it is.
CHECKED = (
    ("peer_cert", "peer_ca", "peers'"),
    ("server_cert", "client_ca", "servers'"),
    ("operator_cert", "client_ca", "etcdpilot's own"),
)


def with_given(
    recorded: RecordedState, wanted: ClusterSpec, root: Path, now: datetime
) -> RecordedState:
    """`recorded`, with what is known about given certificates or a given signer. `root` is the
    state directory."""
    given, signer = wanted.tls.issuer.provided_files, wanted.tls.issuer.provided_authority
    if signer is not None and wanted.encrypted:
        return replace(recorded, given=GivenObservation(signers=look_at_signers(wanted, now)))
    if given is None or not wanted.encrypted:
        return recorded
    observed = look_at_given(wanted, given, root, now)
    has_operator = all(
        is_copy(root / name, ProvidedFile(given.of(role), role), observed)
        for name, role in copies(given)
    )
    return replace(recorded, given=observed, has_operator=has_operator)


def copies(given: GivenFiles) -> Iterator[tuple[str, str]]:
    """The files in the state directory that are rendered from given ones, and their roles."""
    yield from (("client.crt", "operator_cert"), ("client.key", "operator_key"))
    yield "ca.crt", "client_ca"
    if given.imported:
        yield from ((given.of(role), role) for role in ("client_ca", "peer_ca"))


def is_copy(path: Path, file: ProvidedFile, observed: GivenObservation) -> bool:
    data = read(path)
    if data is None:
        return not observed.sha256(file)
    text = data.decode(errors="replace")
    return observed.is_installed(
        file, FileObservation(str(path), 0, "", len(data), digest(data), text)
    )


def look_at_given(
    wanted: ClusterSpec, given: GivenFiles, root: Path, now: datetime
) -> GivenObservation:
    paths = (
        path for use in uses(wanted, given) for path in (use.certificate, use.key, use.authority)
    )
    texts = {path: read(root / path) for path in dict.fromkeys(paths)}
    own_files = (path for path in texts if not (is_imported(path) or secret_of(path)))
    return replace(
        digests_of(texts),
        missing=tuple(path for path in own_files if texts[path] is None),
        pairs=tuple(look_at_pair(use, texts, root, now) for use in uses(wanted, given)),
        authorities=tuple(authority_findings(given, texts, now)),
    )


def digests_of(texts: Texts) -> GivenObservation:
    found = {path: text for path, text in texts.items() if text is not None}
    return GivenObservation(
        hashes=tuple(clean_digests(found, pem.certificates)),
        key_hashes=tuple(clean_digests(found, pem.private_key)),
        saved_keys=tuple(
            (path, digest(text)) for path, text in found.items() if is_plain_key(text)
        ),
    )


def clean_digests(
    texts: dict[str, bytes], render: Callable[[bytes], bytes]
) -> Iterator[tuple[str, str]]:
    for path, text in texts.items():
        with suppress(PemError):  # a finding says why, if the file is needed for this
            yield path, digest(render(text))


class PairUse(Struct, frozen=True):
    """One use of a certificate: its files, and the file of the CAs that must accept it."""

    owner: str
    purpose: Purpose
    certificate: str
    key: str
    authority: str
    context: CertificateContext


def context_of(wanted: ClusterSpec, member: MemberSpec, purpose: Purpose) -> CertificateContext:
    """Describe the names that a member's certificate needs."""
    is_peer = purpose is Purpose.PEER
    advertised = member.advertise_peer_urls if is_peer else member.advertise_client_urls
    listening = member.listen_peer_urls if is_peer else member.listen_client_urls
    extra = (*wanted.tls.extra_names, *member.extra_names)
    addresses = tuple(dict.fromkeys((*map(host_part, advertised), *extra)))
    bound = dict.fromkeys(host_part(url) for url in listening if url.startswith("https://"))
    nearby = tuple(host for host in bound if host not in addresses and not is_wildcard(host))
    context = CertificateContext("", IssuedBy.USER, purpose, addresses, nearby)
    if not is_peer:
        return context
    common_name = tls_options(wanted, member).get("peer-cert-allowed-cn", "")
    return replace(context, common_name=common_name, sources=tuple(filter(is_address, addresses)))


def uses(wanted: ClusterSpec, given: GivenFiles) -> Iterator[PairUse]:
    """One for each use of a certificate, even if the same file has two uses."""
    for member in wanted.members:
        for purpose, role, authority in (
            (Purpose.SERVER, "server", "client_ca"),
            (Purpose.PEER, "peer", "peer_ca"),
        ):
            files = (
                given.of(f"{role}_cert", member.name),
                given.of(f"{role}_key", member.name),
                given.of(authority),
            )
            yield PairUse(member.name, purpose, *files, context_of(wanted, member, purpose))
    operator = (given.of("operator_cert"), given.of("operator_key"), given.of("client_ca"))
    context = CertificateContext("", IssuedBy.USER, Purpose.CLIENT)
    yield PairUse(OPERATOR_PAIR, Purpose.CLIENT, *operator, context)


Texts = dict[str, bytes | None]


def look_at_pair(use: PairUse, texts: Texts, root: Path, now: datetime) -> GivenPair:
    def pair(facts: CertificateFacts | None, *findings: Finding) -> GivenPair:
        hosts = use.context.addresses
        return GivenPair(use.owner, use.purpose, use.certificate, facts, findings, hosts)

    text, trusted = texts[use.certificate], texts[use.authority]
    if text is None:
        return pair(None, unreadable(use.certificate, None))
    try:
        text = clean_pem(text, use.certificate)
        facts = read_certificates(text)[0]
    except SpecError as error:
        return pair(None, unreadable(use.certificate, error.why or error.what))
    way_up = None
    with suppress(SpecError):  # `authority_findings` names that file
        way_up = chain(text, trusted) if trusted is not None else None
    public_key, key_findings = look_at_key(use.key, texts[use.key])
    context = replace(use.context, where=use.certificate, chain=way_up)
    context = replace(context, key=public_key, key_mode=mode_of(root / use.key))
    return pair(facts, *key_findings, *check_certificate(facts, context, now))


def look_at_key(path: str, text: bytes | None) -> tuple[str | None, tuple[Finding, ...]]:
    """The digest of its public key, or findings."""
    if text is None:
        return None, (unreadable(path, None),)
    try:
        return public_key_digest(load_key(text, source=path).public_key()), ()
    except SpecError as error:
        return None, (unreadable(path, " ".join(filter(None, (error.what, error.why)))),)


def authority_findings(given: GivenFiles, texts: Texts, now: datetime) -> Iterator[Finding]:
    for path in dict.fromkeys((given.of("client_ca"), given.of("peer_ca"))):
        yield from look_at_authorities(path, texts[path], now).findings


def look_at_authorities(path: str, text: bytes | None, now: datetime) -> SignerObservation:
    """Return the first CA of a file, and what is wrong with any of them."""
    if text is None:
        return SignerObservation(None, (unreadable(path, None),))
    try:
        authorities = read_certificates(text)
    except SpecError as error:
        return SignerObservation(None, (unreadable(path, error.why or error.what),))
    findings: list[Finding] = []
    for authority in authorities:
        findings += check_authority(authority, path, IssuedBy.USER, now)
    return SignerObservation(authorities[0], tuple(findings))


def unreadable(path: str, why: str | None) -> Finding:
    """Report a file that cannot be used. `why` is None if it is missing."""
    what = "is missing" if why is None else "cannot be used"
    remedy = "Replace the file, or correct its path in the cluster file."
    if secret_of(path):
        remedy = (
            "Create a Certificate of cert-manager with this secretName, or correct tls.secrets."
        )
    elif is_imported(path):
        what, why = "has not been imported" if why is None else what, ""
    elif why is None:
        why = MISSING
    finding = Finding.error(UNUSABLE_GIVEN_CERTIFICATE, source_name(path), what, why or "", remedy)
    return replace(finding, stops=True)


def is_imported(path: str) -> bool:
    return path.startswith(f"{IMPORTED}/")


def read(path: Path) -> bytes | None:
    """None if it cannot be read. Refused if other users can change it: it decides who may
    connect."""
    try:
        require_trusted(path, "The certificate file", there=True)
        return read_bytes(path, PEM_FILE)
    except OSError, UnreadableFile:
        return None


def digest(text: bytes) -> str:
    return hashlib.sha256(text).hexdigest()


def mode_of(path: Path) -> int | None:
    try:
        return stat.S_IMODE(path.stat().st_mode)
    except OSError:
        return None


def look_at_signers(
    wanted: ClusterSpec, now: datetime
) -> tuple[tuple[str, SignerObservation], ...]:
    names = dict.fromkeys((client_authority(wanted), peer_authority(wanted)))
    signers = ((name, wanted.tls.issuer.signer_of(name)) for name in names)
    return tuple((name, look_at_signer(each, now)) for name, each in signers if each)


def look_at_signer(signer: Signer, now: datetime) -> SignerObservation:
    """Check its certificate and its key. An encrypted key is checked when it signs."""
    observed = look_at_authorities(signer.certificate, read(Path(signer.certificate)), now)
    if observed.facts is None or not signer.key:
        return observed
    of_key = key_findings(signer, observed.facts, read(Path(signer.key)))
    return replace(observed, findings=(*of_key, *observed.findings))


def key_findings(signer: Signer, own: CertificateFacts, text: bytes | None) -> tuple[Finding, ...]:
    try:
        if text is not None and is_sealed(clean_pem(text, signer.key, is_key=True).decode()):
            return ()
    except SpecError as error:
        return (unreadable(signer.key, error.summary),)
    public_key, findings = look_at_key(signer.key, text)
    if public_key in (None, own.public_key):
        return findings
    what = f"does not belong to the key {signer.key}"
    why = "Certificates that it signs would be rejected."
    return (Finding("TLS-009", Severity.ERROR, signer.certificate, what, why, stops=True),)


# Checks whether members keep trusting each other while given certificates are replaced.
#
# Until the last restart some members have the old files and some the new ones. So every authority,
# old or new, must accept every certificate, old or new.


class Side(Struct, frozen=True):
    """One file that is in use, or will be."""

    whose: str
    text: bytes
    is_new: bool

    def __str__(self) -> str:
        return f"the {'new' if self.is_new else 'present'} file of {self.whose}"


def with_trust(
    recorded: RecordedState, wanted: ClusterSpec, root: Path, observed: Observation
) -> RecordedState:
    """`recorded`, with the certificates that would be rejected during the change."""
    given = wanted.tls.issuer.provided_files
    running = [host for host in observed.reachable.values() if host.process is not None]
    if given is None or not recorded.formed or not running:
        return recorded  # members that start read all files again
    breaks = tuple(breaks_of(wanted, given, root, observed))
    return replace(recorded, given=replace(recorded.given, breaks=breaks))


def breaks_of(
    wanted: ClusterSpec, given: GivenFiles, root: Path, observed: Observation
) -> Iterator[Finding]:
    """At most one for each kind of certificate."""
    for certificate, authority, whose in CHECKED:
        leaves = tuple(sides(certificate, wanted, given, root, observed))
        bundles = tuple(sides(authority, wanted, given, root, observed))
        if not changes(leaves) and not changes(bundles):
            continue
        refused = [
            (leaf, bundle)
            for leaf, bundle in distinct(leaves, bundles)
            if rejects(bundle.text, leaf.text)
        ]
        if refused:
            leaf, bundle = refused[0]
            yield Finding(
                "TLS-010",
                Severity.ERROR,
                f"{whose} certificates",
                f"would be rejected by some members: {leaf} was not signed by a CA in {bundle}",
                "While members are restarted one by one, some have the old files and some the new.",
                stops=True,
            )


def sides(
    role: str, wanted: ClusterSpec, given: GivenFiles, root: Path, observed: Observation
) -> Iterator[Side]:
    """The present files of all running members, and the new ones of all members."""
    if role == "operator_cert":
        for path, is_new in ((root / given.of(role), True), (root / "client.crt", False)):
            if path.is_file():
                yield Side("etcdpilot", as_it_would_be_written(path), is_new)
        return
    for member in wanted.members:
        path = root / given.of(role, member.name)
        if path.is_file():
            yield Side(member.name, as_it_would_be_written(path), is_new=True)
        host = observed.reachable.get(member.name)
        place = getattr(wanted.certificate_paths(member), role, "")
        if host is None or host.process is None or not place:
            continue
        there = host.file(place)
        if there is not None and there.text:
            yield Side(member.name, there.text.encode(), is_new=False)


def as_it_would_be_written(path: Path) -> bytes:
    try:
        return read_pem(path)
    except SpecError:
        return b""  # `pki.usage_checks` reports damaged files


def changes(files: tuple[Side, ...]) -> bool:
    """Whether a running member would get another file."""
    new = {each.whose: each.text for each in files if each.is_new}
    return any(new.get(each.whose, each.text) != each.text for each in files if not each.is_new)


def distinct(leaves: tuple[Side, ...], bundles: tuple[Side, ...]) -> Iterator[tuple[Side, Side]]:
    """Every certificate with every set of authorities, without repetitions."""
    by_leaf = {each.text: each for each in reversed(leaves)}
    by_bundle = {each.text: each for each in reversed(bundles)}
    return product(by_leaf.values(), by_bundle.values())
