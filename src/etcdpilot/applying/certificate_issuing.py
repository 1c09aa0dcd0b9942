"""Creates authorities, and issues the certificates that are written to hosts. CA keys never leave
the state directory."""

import asyncio
import hashlib
from collections.abc import Iterable
from copy import replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, assert_never

from etcdpilot.applying import ca_signer
from etcdpilot.applying.client_files import follow_trust
from etcdpilot.applying.own_certificate import replace_operator
from etcdpilot.files.user_files import UnreadableFile, clean_pem, read_bytes
from etcdpilot.model.errors import SpecError, StalePlanError
from etcdpilot.model.inputs import PEM_FILE
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec, KeyKind
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Profile
from etcdpilot.model.spec.host_files import (
    AuthorityBundle,
    Content,
    FileSpec,
    FileToWrite,
    InstalledFile,
    LeafCertificate,
    LeafKey,
    ProvidedFile,
    Text,
)
from etcdpilot.model.spec.issuers import KEY_IS_OUTSIDE, GivenFiles
from etcdpilot.model.spec.revocations import RevocationList
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.serials import OPERATOR_OWNER, KeyOwner, OwnedCertificate
from etcdpilot.model.steps.certificate_steps import CreateAuthorities
from etcdpilot.model.steps.steps import WriteFiles
from etcdpilot.observing.certificates.issued_client_files import unrecorded_certificates
from etcdpilot.observing.state_reading import authority as kept_authority
from etcdpilot.observing.state_reading import trusted
from etcdpilot.rendering.certificate_files import client_authority
from etcdpilot.state.directory import KeptPair, LockedState, StateFolder
from etcdpilot.state.issued_certificates import note_serials
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import AUTHORITIES, ISSUED, REVOKED, damaged

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext
    from etcdpilot.pki.authority import Authority, Issued

ISSUED_KEPT = 1000


async def make_authorities(step: CreateAuthorities, context: StepContext) -> None:
    if provided := context.wanted.tls.issuer.provided_files:
        await take_operator(provided, context)
        return await context.reconnect()
    await asyncio.to_thread(
        make_missing, step.names, context.wanted, context.state, context.clock.now()
    )
    state = context.state
    kept = tuple(ca for name in state.authorities() if (ca := kept_authority(state, name)))
    context.recorded = replace(context.recorded, authorities=kept, has_operator=True)
    await context.reconnect()


def make_missing(
    names: Iterable[str], wanted: ClusterSpec, state: LockedState, now: datetime
) -> None:
    for name in names:
        if wanted.tls.issuer.signer_of(name) or state.authority(name) is None:
            state.write_pair(AUTHORITIES.pair(name), new_authority(name, wanted, now))
        else:
            ca_signer.seal(name, wanted, state)
    write_operator(wanted, state, now)


def new_authority(name: str, wanted: ClusterSpec, now: datetime) -> KeptPair:
    """Take the signer that the cluster file names, or else create a CA."""
    from etcdpilot.pki.authority import make_authority

    if signer := wanted.tls.issuer.signer_of(name):
        return ca_signer.signer_pair(signer, wanted)
    made = make_authority(authority_spec(name, wanted), now)
    return KeptPair(
        made.certificate_pem.decode(), ca_signer.kept_key(made.key_pem().decode(), wanted)
    )


def write_operator(wanted: ClusterSpec, state: LockedState, now: datetime) -> None:
    """Issue the client certificate of etcdpilot, and write the authorities that it trusts."""
    pair, authorities = new_operator(wanted, state, now)
    record_issued(OPERATOR_OWNER, [pair.certificate.encode()], state, now)
    state.write_operator(pair, authorities)
    follow_trust(state)


def new_operator(wanted: ClusterSpec, state: StateFolder, now: datetime) -> tuple[KeptPair, str]:
    name = client_authority(wanted)
    authorities = "".join(each.certificate for each in trusted(state, name))
    try:
        operator = issuer_of(name, wanted, state)(operator_spec(wanted), now)
    except ca_signer.SignerChanged:  # in the first phase of the rotation to another one
        if state.rotation() is None or (present := state.operator()) is None:
            raise
        return present, authorities
    return KeptPair(operator.certificate_pem.decode(), operator.key_pem.decode()), authorities


def authority_spec(name: str, wanted: ClusterSpec) -> AuthoritySpec:
    return AuthoritySpec(
        name=name,
        common_name=wanted.tls.authority_name
        if wanted.tls.single_authority
        else f"{wanted.name} {name}"[:64],
        lifetime=wanted.tls.authority_lifetime,
        key=KeyKind(wanted.tls.authority_key),
    )


def operator_spec(wanted: ClusterSpec) -> CertificateSpec:
    return CertificateSpec.of_client(
        ROOT,
        authority=client_authority(wanted),
        lifetime=wanted.tls.leaf_lifetime,
        key=KeyKind(wanted.tls.key),
    )


def issuer_of(name: str, wanted: ClusterSpec, state: StateFolder) -> ca_signer.Issue:
    """Raises SpecError if the CA is missing or damaged, or if nothing signs for it."""
    from etcdpilot.pki.authority import issue

    authority, pair = load(name, state), state.authority(name)
    assert pair is not None
    return partial(issue, authority) if authority else ca_signer.issuing(name, pair, wanted)


def load(name: str, state: StateFolder) -> Authority | None:
    """Return the CA with its key, or None if an outside signer has that. May raise SpecError."""
    from etcdpilot.pki.authority import load_authority

    pair = state.authority(name)
    if pair is None:
        raise SpecError(f"The CA {name} is not in {state.places.whole}.", remedy=USE_REPAIR)
    if pair.key == KEY_IS_OUTSIDE:
        return None
    passphrase = ca_signer.opened(pair)
    try:
        return load_authority(pair.certificate.encode(), pair.key.encode(), passphrase)
    except SpecError as error:
        if passphrase is not None:
            raise
        where = state.places.of(state.signing_place(name).key.name)
        raise damaged(where, error.what) from error


def materialise(step: WriteFiles, context: StepContext) -> dict[str, list[FileToWrite]]:
    """The contents of all files, by member. A certificate that all members share is issued once."""
    shared: dict[CertificateSpec, Issued] = {}
    contents = {}
    for member, files in step.files:
        owner = KeyOwner.of_member(context.wanted.machine(member))
        contents[member] = files_of(owner, files, context, shared)
    return contents


def files_of(
    owner: KeyOwner,
    files: tuple[FileSpec, ...],
    context: StepContext,
    shared: dict[CertificateSpec, Issued],
) -> list[FileToWrite]:
    issued: dict[str, Issued] = {}
    for file in files:
        if isinstance(file.content, LeafCertificate):
            leaf = shared.get(file.content.spec) or issue_leaf(file.content.spec, context)
            issued[file.path] = leaf
            if context.wanted.tls.profile is Profile.SHARED:
                shared[file.content.spec] = leaf
    if issued:
        certificates = (each.certificate_pem for each in issued.values())
        record_issued(owner, certificates, context.state, context.clock.now())
        # Recorded before the files are written to the host, to detect a pair that does not match.
        hashes = (*context.state.read(ISSUED), *map(fingerprint_and_hash, issued.values()))
        context.state.write(ISSUED, hashes[-ISSUED_KEPT:])
    ordered = sorted(files, key=lambda file: not goes_first(file.content))
    return [
        FileToWrite(file.path, file.mode, file.owner, content(file, issued, context))
        for file in ordered
    ]


def issue_leaf(spec: CertificateSpec, context: StepContext) -> Issued:
    return issuer_of(spec.authority, context.wanted, context.state)(spec, context.clock.now())


def fingerprint_and_hash(leaf: Issued) -> tuple[str, str]:
    from etcdpilot.pki.certificate_parser import read_certificates

    fingerprint = read_certificates(leaf.certificate_pem)[0].fingerprint
    return fingerprint, hashlib.sha256(leaf.key_pem).hexdigest()


def content(file: FileSpec, issued: dict[str, Issued], context: StepContext) -> bytes:
    match file.content:
        case Text(text):
            return text.encode()
        case LeafCertificate():
            return issued[file.path].certificate_pem
        case LeafKey(certificate_path):
            return issued[certificate_path].key_pem
        case RevocationList() as revoked:
            from etcdpilot.pki.revocation_lists import list_der

            return list_der(revoked)
        case ProvidedFile() as given:
            return bytes_of(given, context.state)
        case InstalledFile():
            raise AssertionError(f"{file.path} is never written")
        case AuthorityBundle(authorities):
            return "".join(
                each.certificate for name in authorities for each in trusted(context.state, name)
            ).encode()
        case _:
            assert_never(file.content)


# Certificates that etcdpilot did not issue.


def goes_first(content: Content) -> bool:
    """Keys are written first, so that an interruption leaves a pair that does not match."""
    return isinstance(content, LeafKey) or (isinstance(content, ProvidedFile) and content.is_key)


def bytes_of(given: ProvidedFile, state: StateFolder) -> bytes:
    """The certificates or the key that were checked for the plan, as clean PEM. StalePlanError if
    the file has changed."""
    data = clean_pem(read(state.root / given.path), given.path, is_key=given.is_key)
    if hashlib.sha256(data).hexdigest() != given.sha256:
        raise StalePlanError(
            f"{given.path} has changed since the plan was made.",
            why="Only files that were checked are installed.",
            remedy="Run the same command again. It checks the new files.",
        )
    return data


async def take_operator(given: GivenFiles, context: StepContext) -> None:
    """Copy the client certificate of etcdpilot, and the authorities that it trusts, to the state
    directory."""

    def text_of(role: str) -> str:
        file = ProvidedFile(given.of(role), role)
        checked = replace(file, sha256=context.recorded.given.sha256(file))
        return bytes_of(checked, context.state).decode()

    pair = KeptPair(text_of("operator_cert"), text_of("operator_key"))
    await replace_operator(pair, text_of("client_ca"), context)
    if given.imported:  # an earlier release has kept these files as they were, also with a key
        for role in ("client_ca", "peer_ca"):
            context.state.write(file_record(given.of(role)), text_of(role).encode())
    context.recorded = replace(context.recorded, has_operator=True)


def read(path: Path) -> bytes:
    try:
        return read_bytes(path, PEM_FILE)
    except UnreadableFile as error:
        raise StalePlanError(
            f"{path} cannot be read any more.",
            why=error.why,
            remedy="Run the same command again. It checks the new files.",
        ) from None


def record_issued(
    owner: KeyOwner, certificates: Iterable[bytes], state: LockedState, now: datetime
) -> None:
    """Record these certificates, given as PEM. Raise SpecError if the members would refuse one."""
    from etcdpilot.pki.certificate_parser import read_certificate

    issued = [OwnedCertificate.of(owner, read_certificate(each)) for each in certificates]
    revoked = state.read(REVOKED)
    for each in issued:
        if revoked and each.serial in revoked.serials:
            raise SpecError(
                f"The new certificate of {owner.name} has the serial number of a revoked one: {each.serial}.",
                why="etcd would refuse it, whichever CA has signed it. It was not installed.",
                remedy="Let the signer use other serial numbers, best random ones. Then run the same command again.",
            )
    note_serials(state, issued, now)


def keep_client_serials(state: LockedState, now: datetime) -> None:
    """Record the clients of an earlier release, before their files or records are replaced."""
    if unrecorded := unrecorded_certificates(state):
        note_serials(state, unrecorded, now)
