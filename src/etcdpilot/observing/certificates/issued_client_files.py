"""Compares the records of `pki client` with the files on this machine."""

import errno
import os
import stat
from copy import replace
from pathlib import Path

from msgspec import Struct

from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.model.state.serials import KeyOwner, OwnedCertificate, Serials
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.issued_certificates import issued_clients
from etcdpilot.state.records import CLIENT_CA, SERIALS

LARGEST = 1 << 20


class SeenClient(Struct, frozen=True):
    record: IssuedClient  # corrected by what its files show
    facts: CertificateFacts | None  # None: its certificate is not where it was written
    other: CertificateFacts | None = None  # what lies there in its place


def look_at_clients(state: StateFolder) -> tuple[SeenClient, ...]:
    return tuple(look_at_client(each, state) for each in issued_clients(state))


def unrecorded_certificates(state: StateFolder) -> list[OwnedCertificate]:
    """Return the clients' certificates that are missing in the record of serial numbers.

    Only those whose files are still here have their serial number.
    """
    certificates = (state.read(SERIALS) or Serials(())).certificates
    known = {each.fingerprint for each in certificates if each.serial}
    unrecorded = []
    for seen in look_at_clients(state):
        owner = KeyOwner.of_client(seen.record.name)
        for copy in seen.record.copies:
            authority = copy.authority_key_id
            certificate = OwnedCertificate(owner, "", copy.fingerprint, authority, copy.not_after)
            if seen.facts and seen.facts.fingerprint == copy.fingerprint:
                certificate = OwnedCertificate.of(owner, seen.facts)
            if copy.fingerprint not in known:
                unrecorded.append(certificate)
    return unrecorded


def look_at_client(client: IssuedClient, state: StateFolder) -> SeenClient:
    """Read its certificate, which is newer than the record after an interrupted renewal, or if the
    state comes from an older copy."""
    from etcdpilot.pki.certificate_parser import read_certificate

    try:
        text = read_regular(Path(client.paths[0]))
        facts = read_certificate(text)
    except OSError, SpecError:
        return SeenClient(client, None)
    if facts.fingerprint == client.fingerprint:
        return SeenClient(client.with_certificate(facts), facts)
    if [(x.fingerprint, x.is_estimate) for x in client.former] == [(facts.fingerprint, True)]:
        # The renewal was recorded, but its files were never written.
        return SeenClient(client.with_certificate(facts).after(()), facts)
    if not is_same_client(facts, text, client, state):
        return SeenClient(client, None, other=facts)
    is_watched = client.is_written and not client.in_place
    former = [x for x in client.copies if is_watched and x.fingerprint != facts.fingerprint]
    announced = client.announced and facts.authority_key_id == client.authority_key_id
    renewed = replace(client.with_certificate(facts), announced=announced)
    return SeenClient(renewed.after(former), facts)


def is_same_client(
    facts: CertificateFacts, text: bytes, client: IssuedClient, state: StateFolder
) -> bool:
    """Tell whether our CA has issued it for the same user, and its key lies beside it.

    Certificates are public, and the client's program may be able to replace its files. It must not
    get the name of another user by a renewal.
    """
    from etcdpilot.pki.certificate_parser import chain_or_nothing, key_matches

    if facts.common_name != client.common_name or facts.hosts:
        return False
    try:
        has_key = key_matches(read_regular(Path(client.paths[1])), text)
    except OSError, SpecError:
        return False
    return has_key and bool(chain_or_nothing(text, state.read(CLIENT_CA) or b""))


def read_regular(path: Path) -> bytes:
    """Read a small file. OSError for a pipe or a device, which might never end."""
    handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    with os.fdopen(handle, "rb") as file:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise OSError(errno.EINVAL, "This is not a regular file", str(path))
        return file.read(LARGEST)
