"""Writes the files of client certificates, and keeps their authorities up to date."""

import os
import stat
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from msgspec import Struct

from etcdpilot.files.atomic_writes import Owner, acl_of, staged, write_private
from etcdpilot.files.permissions import Weakness, find_weakness, make_directory, opened_directory
from etcdpilot.files.secret_files import keep_out_of_git
from etcdpilot.libs.durable_files import sync
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.observing.certificates.issued_client_files import (
    LARGEST,
    look_at_client,
    read_regular,
)
from etcdpilot.rendering.consumer_trust import certificates_of_others, known_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.issued_certificates import issued_clients
from etcdpilot.state.records import CLIENT_CA
from etcdpilot.state.rotation_authorities import all_authorities


class NewFile(Struct, frozen=True):
    """A file for a client. `mode`: if no existing file is replaced."""

    name: str
    data: bytes
    mode: int


def write_files(
    directory: Path, files: Sequence[NewFile], owner: Owner | None, recorded: Owner | None
) -> None:
    """Write files for a client. Existing files keep their mode and ACL, and their owner unless
    another is given. If other users could have created them, the `recorded` owner counts.

    OSError if the path contains a link of another user. After any error the former files are in
    place: a new key beside the old certificate would lock the client out.
    """
    with opened_directory(directory) as place, ExitStack() as undoing, ExitStack() as drafts:
        renames = {}
        for file in files:
            path = directory / file.name
            if not file.mode & stat.S_IROTH:
                keep_out_of_git(path, place)
            kept, mode, acl = permissions_for(path, file.mode, recorded)
            draft = staged(path, file.data, mode, owner or kept, place, acl)
            renames[path] = drafts.enter_context(draft)
        for path, rename in renames.items():
            undo = way_back(path, place)
            rename()
            undoing.callback(undo)
        undoing.pop_all()


def way_back(path: Path, place: int) -> Callable[[], None]:
    """Return a function that writes a regular file again as it is now. No link is followed."""
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
    with suppress(OSError), os.fdopen(os.open(path.name, flags, dir_fd=place), "rb") as file:
        status = os.fstat(file.fileno())
        if stat.S_ISREG(status.st_mode):
            mode, owner = status.st_mode & 0o777, Owner(status.st_uid, status.st_gid)
            return partial(
                write_private, path, file.read(LARGEST), mode, owner, place, acl_of(path)
            )
    return lambda: None


def has_links(client: IssuedClient) -> bool:
    """Tell whether its certificate or key has another name, which would keep the former content."""
    for path in client.paths[:2]:
        with suppress(OSError):
            status = os.lstat(path)
            if stat.S_ISLNK(status.st_mode) or status.st_nlink > 1:
                return True
    return False


def permissions_for(
    path: Path, mode: int, recorded: Owner | None
) -> tuple[Owner | None, int, bytes]:
    """Choose owner, mode and ACL. A private file (0600) never becomes readable by every user."""
    try:
        before = path.lstat()
        weakness = weakness_of(path.parent, recorded)
    except FileNotFoundError:
        return recorded, mode, b""
    if weakness is not None or not stat.S_ISREG(before.st_mode):
        return recorded, mode, b""
    kept = stat.S_IMODE(before.st_mode)
    if not mode & stat.S_IROTH:
        kept &= ~stat.S_IRWXO
    return Owner(before.st_uid, before.st_gid), kept, acl_of(path)


def weakness_of(directory: Path, recorded: Owner | None) -> Weakness | None:
    users = frozenset((recorded.user,)) if recorded else frozenset[int]()
    return find_weakness(directory, also=users)


def key_mode(client: IssuedClient) -> int:
    return 0o640 if client.shares_key else 0o600


def require_same_readers(client: IssuedClient) -> None:
    """Raise SpecError if a user who can read the present key could not read a renewed one."""
    key, recorded = Path(client.paths[1]), owner_of(client)
    try:
        before = key.stat()
    except OSError:
        return
    owner, mode, _ = permissions_for(key, key_mode(client), recorded)
    lost = before.st_mode & ~mode & (stat.S_IRGRP | stat.S_IROTH)
    if not lost and before.st_uid in (0, owner.user if owner else os.geteuid()):
        return
    why, narrowing = "The key is a link, which a renewal replaces.", Remedy()
    if lost & stat.S_IROTH:
        why = "Every user can read the present key, and a new one never gets that mode."
        narrowing = Remedy(
            "Or give the key to the client's group, and run:", Command.shell("chmod o= {}", key)
        )
    elif weakness := weakness_of(key.parent, recorded):
        why = f"{weakness.why} So the owner and the mode of the present key are not kept."
        if before.st_uid == os.geteuid():
            narrowing = Remedy("Or let renewals keep them.", weakness.remedy)
    raise SpecError(
        f"The certificate of {client.name} is not renewed, because the client might be unable to read the new key.",
        why=why,
        remedy=Remedy(
            "Name the client's user. Only root can do that, and renew such files:",
            client.renewal.plus("--owner USER"),
            narrowing,
        ),
    )


def make_directory_for(path: Path, owner: Owner | None) -> None:
    """Create it for its owner. New parents belong to the user who runs this, so that `owner` cannot
    replace `path` by a link."""
    if path.is_dir():
        return
    make_directory(path.parent, 0o755 if owner else 0o700)
    with opened_directory(path.parent) as parent:
        os.mkdir(path.name, 0o700, dir_fd=parent)
        if owner is not None:
            os.chown(path.name, owner.user, owner.group, dir_fd=parent, follow_symlinks=False)
        sync(Path(), parent)


def follow_trust(state: StateFolder) -> None:
    """Update the `ca.crt` of clients whose files are unchanged on this machine. The user has to
    copy it to other clients."""
    trusted = state.pem(CLIENT_CA).encode()
    known = authorities_ever(state)
    for client in issued_clients(state):
        path = Path(client.directory) / "ca.crt"
        try:
            there = read_regular(path)
            issued = look_at_client(client, state).facts is not None
            if there != trusted and issued and set(blocks(there)) <= known:
                file = NewFile(path.name, trusted, 0o644)
                write_files(path.parent, [file], None, owner_of(client))
        except OSError:
            continue  # clients_to_follow names it


def clients_to_follow(state: StateFolder) -> tuple[IssuedClient, ...]:
    """Clients whose `ca.crt` is outdated, or not on this machine."""
    return tuple(
        client
        for client in issued_clients(state)
        if not has_present_authorities(Path(client.directory) / "ca.crt", state)
    )


def other_authorities(path: Path, state: StateFolder) -> str:
    """The CAs in a client's file that were never those of this cluster."""
    ever = known_of(text for _, text in all_authorities(state))
    return certificates_of_others(trust_text(path), ever)


def has_present_authorities(path: Path, state: StateFolder) -> bool:
    """Whether a client's file has the present CAs of this cluster, and no former one."""
    wanted = known_of((state.pem(CLIENT_CA), other_authorities(path, state)))
    return known_of((trust_text(path),)) == wanted


def trust_text(path: Path) -> str:
    """Empty if it cannot be read."""
    try:
        return read_regular(path).decode(errors="surrogateescape")
    except OSError:
        return ""


def authorities_ever(state: StateFolder) -> set[bytes]:
    """All authorities that this cluster has or had. A file with others does not belong to it."""
    texts = (state.pem(CLIENT_CA), *(text for _, text in all_authorities(state)))
    return {block for text in texts for block in blocks(text.encode())}


def blocks(certificates: bytes) -> tuple[bytes, ...]:
    """The certificates of a PEM file, one by one."""
    return tuple(
        each.strip() for each in certificates.split(b"-----END CERTIFICATE-----") if each.strip()
    )


def owner_of(client: IssuedClient | None) -> Owner | None:
    """The recorded owner of its files; None for the user who issued them."""
    return Owner(*client.owner) if client is not None and client.owner else None
