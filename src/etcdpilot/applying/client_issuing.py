"""Issues client certificates, and records them without their keys."""

import asyncio
import errno
import socket
from copy import replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.applying.ca_signer import Issue
from etcdpilot.applying.certificate_issuing import issuer_of, keep_client_serials, record_issued
from etcdpilot.applying.client_files import (
    NewFile,
    has_links,
    key_mode,
    make_directory_for,
    other_authorities,
    owner_of,
    require_same_readers,
    write_files,
)
from etcdpilot.files.atomic_writes import NO_ROOM
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.certificates import CertificateFacts, CertificateSpec, KeyKind
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.model.state.serials import KeyOwner
from etcdpilot.model.steps.consumer_steps import RenewClients
from etcdpilot.observing.certificates.issued_client_files import (
    SeenClient,
    look_at_client,
    look_at_clients,
)
from etcdpilot.pki.client_options import ClientOptions
from etcdpilot.rendering.certificate_files import client_authority
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.issued_certificates import issued_to, note_client, reserve_place
from etcdpilot.state.records import CLIENT_CA

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext


def issue_client(
    wanted: ClusterSpec, state: LockedState, options: ClientOptions, now: datetime
) -> IssuedClient:
    """Write three files, and then record the certificate. The one that it replaces stays on record
    until the new one is delivered."""
    from etcdpilot.pki.certificate_parser import read_certificate

    record = issued_to(state, options.name, options.directory)
    before = look_at_client(record, state) if record else None
    require_free(options, before)
    options = with_kept_subject(options, before)
    others = kept_authorities(options, state, renews=before is not None)
    issued = signer(wanted, state)(specification(wanted, options), now)
    client = record_of(read_certificate(issued.certificate_pem), options, before)
    if before and before.record.in_place and client.in_place and not options.owner:
        require_same_readers(client)
    if before and before.facts and client.in_place and has_links(client):
        client = replace(client, in_place=False).after(before.record.copies)
    keep_client_serials(state, now)
    record_issued(KeyOwner.of_client(options.name), [issued.certificate_pem], state, now)
    if record is None or not record.is_written:
        reserve_place(state, client)
    files = (
        NewFile(options.key.name, issued.key_pem, key_mode(client)),
        NewFile(options.trusted.name, state.pem(CLIENT_CA).encode() + others, 0o644),
        NewFile(options.certificate.name, issued.certificate_pem, 0o644),
    )
    try:
        make_directory_for(options.directory, options.owner)
        write_files(options.directory, files, options.owner, owner_of(client))
    except OSError as error:
        raise not_written(client, error) from error
    return note_client(state, client)


def record_of(
    facts: CertificateFacts, options: ClientOptions, before: SeenClient | None
) -> IssuedClient:
    """Make the record of a new certificate. Files that were moved away were not used in place."""
    owner = options.owner or owner_of(before.record if before else None)
    in_place = options.in_place
    if in_place is None:
        in_place = before is not None and before.record.in_place and before.facts is not None
    client = IssuedClient(
        name=options.name,
        common_name=facts.common_name,
        organisation=options.organisation,
        fingerprint=facts.fingerprint,
        authority_key_id=facts.authority_key_id or "",
        not_before=facts.not_before.isoformat(),
        not_after=facts.not_after.isoformat(),
        directory=str(options.directory.absolute()),
        owner=(owner.user, owner.group) if owner else None,
        announced=options.announced,
        machine=socket.gethostname(),
        in_place=in_place,
        shares_key=options.shares_key or bool(before and before.facts and before.record.shares_key),
    )
    if before is None or not before.record.is_written or options.in_place:
        return client
    return client.after(before.record.former if in_place else before.record.copies)


def not_written(client: IssuedClient, error: OSError) -> SpecError:
    remedy = Remedy("Make the directory writable, and issue the certificate:", client.renewal)
    if error.errno == errno.EPERM:
        remedy = Remedy(
            "Only root can write files for another user. Run this as root, or choose your own user with --owner:",
            client.renewal,
        )
    elif error.errno in NO_ROOM:
        remedy = Remedy("Free some space on its disk, and issue the certificate:", client.renewal)
    elif error.errno == errno.EBUSY:
        remedy = Remedy("One of the files is a mount point. Unmount it, and run:", client.renewal)
    elif error.errno == errno.EROFS:
        remedy = Remedy(
            "A timer can write only to directories that it knew when it was installed. Install it again:",
            Command("upkeep install"),
            "If the file system itself is read-only, correct that, and run:",
            client.renewal,
        )
    what = f"The files of {client.name} cannot be written to {client.directory}."
    return SpecError(what, why=f"{error.strerror}.", remedy=remedy)


def clients_here(state: StateFolder) -> tuple[tuple[IssuedClient, CertificateFacts], ...]:
    """Clients whose certificates are still where they were written, with what is in them."""
    return tuple((each.record, each.facts) for each in look_at_clients(state) if each.facts)


async def renew_clients(step: RenewClients, context: StepContext) -> None:
    """With the same subject and lifetime. Programs that were removed meanwhile are left out.

    A certificate that ends with its authority would have been valid longer, so the new one gets the
    usual lifetime.
    """
    from etcdpilot.pki.authority import CLOCK_TOLERANCE

    name = client_authority(context.wanted)
    signer = context.recorded.authority(name)
    signing = signer.facts.subject_key_id if signer else None
    ends_of_authorities = {each.facts.not_after for each in context.recorded.trusted(name)}
    failures = []
    for client, facts in clients_here(context.state):
        if (client.name, client.directory) not in step.clients:
            continue
        lifetime = facts.not_after - facts.not_before - CLOCK_TOLERANCE
        options = ClientOptions(
            client.name,
            facts.common_name,
            Path(client.directory),
            organisation=client.organisation,
            lifetime=None if facts.not_after in ends_of_authorities else lifetime,
            names_user=bool(facts.common_name),
            announced=client.announced and facts.authority_key_id == signing,
        )
        now = context.clock.now()
        try:
            await asyncio.to_thread(issue_client, context.wanted, context.state, options, now)
        except SpecError as error:  # one directory must not keep the others from being renewed
            failures.append(error)
    if failures:
        raise failures[0]


def with_kept_subject(options: ClientOptions, before: SeenClient | None) -> ClientOptions:
    """Complete the subject from the certificate that is renewed, or else from the name of the
    files. The record stands in for a certificate that was moved away."""
    is_renewal = before is not None and (before.facts or not options.certificate.exists())
    kept = before.record if before and is_renewal else None
    common_name, organisation = options.common_name, options.organisation
    if options.names_user and not common_name:
        common_name = kept.common_name if kept else options.name
    if kept and kept.common_name == common_name:
        organisation = organisation or kept.organisation
    if not common_name:
        organisation = organisation or (("O", options.name),)
    return replace(options, common_name=common_name, organisation=organisation)


def specification(wanted: ClusterSpec, options: ClientOptions) -> CertificateSpec:
    try:
        return CertificateSpec.of_client(
            options.common_name,
            organisation=options.organisation,
            authority=client_authority(wanted),
            lifetime=options.lifetime or wanted.tls.leaf_lifetime,
            key=KeyKind(wanted.tls.key),
        )
    except ValueError as error:
        raise SpecError(
            "This is not a valid subject for a certificate.", why=f"{error}."
        ) from error


def signer(wanted: ClusterSpec, state: StateFolder) -> Issue:
    if not wanted.encrypted:
        raise SpecError(f"{wanted.name} has no certificates: tls.mode is off.")
    if not wanted.tls.issuer.issues_here:
        raise SpecError(
            f"The certificates of {wanted.name} are not issued by etcdpilot.",
            remedy="Request a client certificate from the CA that signs them.",
        )
    if state.authority(client_authority(wanted)) is None:
        raise SpecError(
            f"No CA of {wanted.name} was found.",
            why=f"Its key is not in {state.places.whole}.",
            remedy="Create the cluster first ("
            + Command("apply")
            + "), or pass its state directory with --state DIR.",
        )
    return issuer_of(client_authority(wanted), wanted, state)


def kept_authorities(options: ClientOptions, state: StateFolder, *, renews: bool) -> bytes:
    """The CAs of others in the client's `ca.crt`, which a renewal keeps. Refused for a new client,
    because the file belongs to somebody else."""
    others = other_authorities(options.trusted, state)
    if renews:
        return others.encode()
    if others and not options.force:
        raise Refused(
            f"{options.trusted} already exists.",
            why="It has CAs that are not those of this cluster, so it is not overwritten.",
            remedy="Choose another directory, or pass --force.",
            code="REF-046",
        )
    return b""


def require_free(options: ClientOptions, before: SeenClient | None) -> None:
    """Only files that etcdpilot has issued are overwritten, which renews them."""
    if before is not None and not options.certificate.exists():
        return  # an interrupted run has written only the key
    there = [path for path in (options.certificate, options.key) if path.exists()]
    if not there or options.force or (before and before.facts):
        return
    raise Refused(
        f"{there[0]} already exists.",
        why="It was not issued by this command, so it is not overwritten.",
        remedy="Choose another name or directory, or pass --force.",
        code="REF-046",
    )
