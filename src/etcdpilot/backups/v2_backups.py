"""The keys of the v2 API in a backup. They are not in etcd's snapshot, so a key export is kept
beside it. The manifest has its digest."""

from __future__ import annotations

import asyncio
import hashlib
import posixpath
from collections.abc import Awaitable, Callable, Iterable, Iterator
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.backups.catalogue import stored_v2_size, v2_path
from etcdpilot.backups.export_lines import End, Head, LeaseLine, Line, Pair, V2Directory, write_line
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.store_interface import NotThere, SnapshotStore, read_all
from etcdpilot.libs.snapshot.snapshot_values import Fault, FaultKind, Manifest, V2Copy, Verdict
from etcdpilot.model.errors import ClusterFailed, SpecError
from etcdpilot.model.etcd.v2_api import REMOVED, V2Content, V2Logins, V2Node
from etcdpilot.model.etcd.v2_summary import gaps_of
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import ClusterSpec

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClusterConnection
    from etcdpilot.hosts.cluster_hosts import ClusterHosts


class V2Export(Struct, frozen=True):
    """Without a `copy`, the API is off, or the `warnings` say why the keys could not be read."""

    copy: V2Copy | None = None
    content: bytes = b""
    warnings: tuple[str, ...] = ()


# Takes the manifest of a new snapshot.
V2Exporter = Callable[[Manifest], Awaitable[V2Export]]


async def no_v2_export(manifest: Manifest) -> V2Export:
    return V2Export()


def v2_exporter(
    connection: ClusterConnection, wanted: ClusterSpec, hosts: ClusterHosts
) -> V2Exporter:
    """The members are asked, because they may run with other options than those in a cluster file.
    A failure is only a warning: the snapshot is worth having."""

    async def export(manifest: Manifest) -> V2Export:
        if Version.parse(manifest.etcd_version).line >= REMOVED:
            return V2Export()
        return await export_v2(connection, wanted, hosts, manifest.member)

    return export


async def export_v2(
    connection: ClusterConnection, wanted: ClusterSpec, hosts: ClusterHosts, member: str = ""
) -> V2Export:
    from etcdpilot.observing.keys import v2_store_reader

    try:
        found = await v2_store_reader.read_v2_store(
            connection, v2_store_reader.hidden_on_hosts(wanted, hosts), member
        )
    except ClusterFailed as error:
        hint = (
            f" Set {v2_store_reader.LOGIN} to root:PASSWORD."
            if isinstance(error, v2_store_reader.V2LoginNeeded)
            else ""
        )
        return V2Export(warnings=(f"The backup has no keys of the v2 API. {error.what}{hint}",))
    if found is None:
        return V2Export()
    content = export_bytes(found)
    digest = hashlib.sha256(content).hexdigest()
    copy = V2Copy(len(found.keys), len(content), digest, found.has_hidden, found.is_current)
    return V2Export(copy, content, gaps_of(found))


async def stored_v2_export(
    manifest: Manifest, place: SnapshotStore | Path, keyring: Keyring
) -> bytes:
    """`place`: the store of the backup, or its snapshot file. SpecError if the export is missing or
    was changed."""
    assert manifest.v2 is not None
    if not isinstance(place, Path) and place.pair:
        return await place.pair.from_either(lambda each: stored_v2_export(manifest, each, keyring))
    is_encrypted, most = manifest.encryption is not None, stored_v2_size(manifest)
    name = manifest.v2_name
    try:
        if isinstance(place, Path):
            name = str(v2_path(place, is_encrypted=is_encrypted))
            with Path(name).open("rb") as file:
                content = await asyncio.to_thread(file.read, most + 1)
        else:
            content = await read_all(place, name, most)
    except NotThere, FileNotFoundError:
        raise SpecError(f"{name}, the file with the v2 keys, is missing.") from None
    except OSError as error:
        raise SpecError(f"{name} cannot be read: {error.strerror}.") from None
    except SpecError:
        content = b""  # it is too long
    if is_encrypted:
        from etcdpilot.libs.envelope.sealed_streams import NotOpened, unsealed

        try:
            content = unsealed(content, keyring.identities(), manifest.v2.size)
        except NotOpened as why:
            raise SpecError(f"{name}, the file with the v2 keys, is unusable: {why}.") from None
    if hashlib.sha256(content).hexdigest() != manifest.v2.sha256:
        raise SpecError(f"{name}, the file with the v2 keys, differs from its manifest.")
    return content


async def with_v2_keys(
    verdict: Verdict, plain: BackupInput, place: SnapshotStore | Path
) -> Verdict:
    if plain.manifest is None or plain.manifest.v2 is None:
        return verdict
    try:
        await stored_v2_export(plain.manifest, place, plain.keyring)
    except SpecError as error:
        return replace(verdict, faults=(*verdict.faults, Fault(FaultKind.V2_KEYS, error.what)))
    return replace(verdict, v2_keys=plain.manifest.v2.keys)


# The v2 store as the lines of a key export, and back.
#
# v3 has neither directories nor TTLs. A key keeps its whole path, and gets a lease with the seconds
# that are left until it or one of its directories expires. The ID of that lease is this number.


def lines_of_v2(content: V2Content) -> Iterator[Line]:
    seconds = {"/": 0}
    for node in content.nodes:
        both = (node.ttl, seconds.get(posixpath.dirname(node.key), 0))
        seconds[node.key] = min(filter(None, both), default=0)
    index = max((node.index for node in content.nodes), default=0)
    yield Head(b"", index, len(content.keys), "v2")
    if content.logins is not None and content.logins != V2Logins():
        yield content.logins
    yield from (LeaseLine(each, each) for each in sorted(set(seconds.values()) - {0}))
    for node in content.nodes:
        key, lease = node.key.encode(), seconds[node.key]
        yield (
            V2Directory(key, lease) if node.value is None else Pair(key, node.value.encode(), lease)
        )
    yield End(len(content.keys))


def export_bytes(content: V2Content) -> bytes:
    return "".join(f"{write_line(line)}\n" for line in lines_of_v2(content)).encode()


def below(lines: Iterable[Line], prefix: bytes) -> list[Line]:
    """One export of the v2 store, with only the keys that begin with `prefix`."""
    head, *rest = lines
    assert isinstance(head, Head)
    kept = [
        line
        for line in rest[:-1]
        if not isinstance(line, Pair | V2Directory) or line.key.startswith(prefix)
    ]
    keys = sum(isinstance(line, Pair) for line in kept)
    return [Head(prefix, head.revision, keys, head.api), *kept, End(keys)]


def nodes_of(lines: Iterable[Line]) -> Iterator[V2Node]:
    """A key that expires with its directory gets no TTL of its own, so that it lives as long as
    somebody refreshes the directory. UnicodeDecodeError for bytes that v2 cannot store."""
    seconds: dict[int, int] = {}
    directories: dict[str, int] = {}
    for line in lines:
        if isinstance(line, LeaseLine):
            seconds[line.lease] = max(line.granted_ttl, 1)
        elif isinstance(line, Pair | V2Directory):
            key = line.key.decode()
            is_inherited = directories.get(posixpath.dirname(key)) == line.lease
            ttl = 0 if is_inherited else seconds.get(line.lease, 0)
            if isinstance(line, V2Directory):
                directories[key] = line.lease
            yield V2Node(key, line.value.decode() if isinstance(line, Pair) else None, ttl)
