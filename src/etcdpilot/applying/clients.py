"""Issues client certificates, and records them without their keys."""

from __future__ import annotations

import asyncio
import errno
import socket
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.applying.certificates import issuer_of
from etcdpilot.applying.client_files import (
    NewFile,
    issued_certificate,
    make_directory_for,
    other_authorities,
    owner_of,
    write_files,
)
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.certificates import CertificateFacts, CertificateSpec, KeyKind
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.pki.client_options import ClientOptions
from etcdpilot.rendering.certificate_files import client_authority
from etcdpilot.state.clients import issued_clients, issued_to, note_client
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import CLIENT_CA

if TYPE_CHECKING:
    from etcdpilot.applying.ca_signer import Issue
    from etcdpilot.applying.context import StepContext
    from etcdpilot.model.steps.consumer_steps import RenewClients


def issue_client(
    wanted: ClusterSpec, state: LockedState, options: ClientOptions, now: datetime
) -> IssuedClient:
    """Record the certificate, then write three files, the key first."""
    from etcdpilot.pki.certificate_parser import read_certificate

    before = issued_to(state, options.name, options.directory)
    require_free(options, before)
    options = with_kept_subject(options, before)
    owner = options.owner or owner_of(before)
    replaced = issued_certificate(before, options.certificate)
    others = kept_authorities(options, state, renews=before is not None)
    issued = signer(wanted, state)(specification(wanted, options), now)
    facts = read_certificate(issued.certificate_pem)
    client = IssuedClient(
        name=options.name,
        common_name=facts.common_name,
        fingerprint=facts.fingerprint,
        authority_key_id=facts.authority_key_id or "",
        not_before=facts.not_before.isoformat(),
        not_after=facts.not_after.isoformat(),
        directory=str(options.directory.absolute()),
        owner=(owner.user, owner.group) if owner else None,
        replaces=replaced.fingerprint if replaced else "",
        announced=options.announced,
        machine=socket.gethostname(),
    )
    note_client(state, client)
    try:
        make_directory_for(options.directory, options.owner)
        files = (
            NewFile(options.key.name, issued.key_pem, 0o600),
            NewFile(options.trusted.name, state.pem(CLIENT_CA).encode() + others, 0o644),
            NewFile(options.certificate.name, issued.certificate_pem, 0o644),
        )
        write_files(options.directory, files, options.owner, owner)
    except OSError as error:
        remedy = ""
        if error.errno == errno.EPERM:
            remedy = "Only root can write files for another user. Run this as root, or choose your own user with --owner."
        raise SpecError(
            f"{error.filename} cannot be written.", why=f"{error.strerror}.", remedy=remedy
        ) from error
    return client


def clients_here(state: StateFolder) -> tuple[tuple[IssuedClient, CertificateFacts], ...]:
    """Clients whose certificates are still where they were written, with what is in them."""
    found = []
    for client in issued_clients(state):
        facts = issued_certificate(client, Path(client.directory) / f"{client.name}.crt")
        if facts is not None:
            found.append((client, facts))
    return tuple(found)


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
    for client, facts in clients_here(context.state):
        if (client.name, client.directory) not in step.clients:
            continue
        lifetime = facts.not_after - facts.not_before - CLOCK_TOLERANCE
        options = ClientOptions(
            client.name,
            facts.common_name,
            Path(client.directory),
            organisation=tuple(part for part in facts.subject if part[0] != "CN"),
            lifetime=None if facts.not_after in ends_of_authorities else lifetime,
            names_user=bool(facts.common_name),
            announced=client.announced and facts.authority_key_id == signing,
        )
        now = context.clock.now()
        await asyncio.to_thread(issue_client, context.wanted, context.state, options, now)


def with_kept_subject(options: ClientOptions, before: IssuedClient | None) -> ClientOptions:
    """Add the common name: that of the certificate that is renewed, or else the name of the
    files."""
    if options.common_name:
        return options
    if not options.names_user:
        return replace(options, organisation=options.organisation or (("O", options.name),))
    facts = issued_certificate(before, options.certificate)
    if facts is None:
        return replace(options, common_name=options.name)
    organisation = options.organisation or tuple(part for part in facts.subject if part[0] != "CN")
    return replace(options, common_name=facts.common_name, organisation=organisation)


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


def require_free(options: ClientOptions, before: IssuedClient | None) -> None:
    """Only files that etcdpilot has issued are overwritten, which renews them."""
    if before is not None and not options.certificate.exists():
        return  # an interrupted run has written only the key
    there = [path for path in (options.certificate, options.key) if path.exists()]
    if not there or options.force or issued_certificate(before, options.certificate):
        return
    raise Refused(
        f"{there[0]} already exists.",
        why="It was not issued by this command, so it is not overwritten.",
        remedy="Choose another name or directory, or pass --force.",
        code="REF-046",
    )
