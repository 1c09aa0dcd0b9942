"""Checks the snapshot of a restore before anything is changed."""

import asyncio
import os
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from google_crc32c import extend

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.cluster_identity import is_of_cluster
from etcdpilot.libs.snapshot.hashes import hash_of_keys
from etcdpilot.libs.snapshot.live_records import LiveRecords
from etcdpilot.libs.snapshot.mvcc import newest_record
from etcdpilot.libs.snapshot.records import REVISION
from etcdpilot.libs.snapshot.table_values import AlarmKind, StoredAlarm, Tables
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.snapshot.trailer import DIGEST, read_trailer
from etcdpilot.libs.snapshot.values import Expected, FaultKind, KeysHash, Manifest, Verdict
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.etcd.answers import Access, Permission
from etcdpilot.model.etcd.revisions import BUMP, RevisionFloor
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.spec.users import AuthObservation, RoleSpec
from etcdpilot.model.state.restore_record import REGISTRY_PREFIX, Programs, RestoreSource
from etcdpilot.observing.members.users import grant_of
from etcdpilot.state.places import FETCHED

QUICK_TO_HASH = 8 << 20
# The SHA-256 of each large snapshot that this process has verified, by `identity_of_file`.
VERIFIED: dict[tuple[int | bytes, ...], str] = {}


@dataclass(frozen=True, slots=True)
class Terms:
    """What a snapshot is checked against. `clusters`: all IDs that the cluster has or had, in hex;
    empty if none is known."""

    clusters: tuple[str, ...] = ()
    manifest: Manifest | None = None
    without_checksum: bool = False  # confirmed: it is a copied member/snap/db
    of_another: bool = False  # confirmed: it may be of another cluster
    moment: PastMoment | None = None  # options of the command select it, and not its name


async def judged_source(path: Path, name: str, terms: Terms, floor: RevisionFloor) -> RestoreSource:
    """Refused if it is not an intact snapshot of this cluster. SpecError if the file is missing."""
    if not path.is_file():
        raise SpecError(
            f"The snapshot {name} does not exist.",
            remedy=Remedy("To see all backups:", Command("backup list")),
        )
    return await asyncio.to_thread(judge, path, name, terms, floor)


def judge(path: Path, name: str, terms: Terms, floor: RevisionFloor) -> RestoreSource:
    identity = identity_of_file(path)
    live = LiveRecords(REGISTRY_PREFIX, PATRONI)
    verdict = verify(path, Expected(manifest=terms.manifest), on_keys=live.add)
    require_sound(verdict, name, terms)
    live.finish()
    if identity and verdict.sound and verdict.size > QUICK_TO_HASH:
        VERIFIED[identity] = verdict.sha256
    assert verdict.snapshot is not None
    try:
        with BoltFile.open(path) as database:
            tables = read_tables(database)
            of_another = is_of_another_cluster(tables, terms)
            seen = floor.highest(verdict.snapshot.current_revision, of_another=of_another)
            bump = seen + BUMP - newest_record(database) if floor.raises else 0
            keys = keys_after_restore(database, live, bump, by_etcd=floor.by_etcd)
    except Corrupt as wrong:
        raise damaged(name, str(wrong)) from None
    if of_another and not terms.of_another:
        raise of_another_cluster(tables, name, terms)
    progress = tables.progress
    return RestoreSource(
        path=str(path.absolute()),
        name=name,
        size=verdict.size,
        sha256=verdict.sha256,
        revision=verdict.snapshot.current_revision,
        keys_hash=keys,
        has_checksum=not any(fault.kind is FaultKind.NO_CHECKSUM for fault in verdict.faults),
        alarms=tuple(dict.fromkeys(in_words(alarm) for alarm in tables.alarms)),
        auth_enabled=tables.auth_enabled,
        etcd=progress.storage_version or progress.cluster_version,
        programs=Programs(patroni=patroni_scopes(live.with_suffix), kubernetes=live.has_prefix),
        seen=seen,
        bump=bump,
        auth=stored_auth(tables),
        moment=terms.moment,
        auth_was_enabled=tables.auth_enabled,
        v2_keys=terms.manifest.v2.keys if terms.manifest and terms.manifest.v2 else 0,
    )


def stored_auth(tables: Tables) -> AuthObservation:
    roles = (
        RoleSpec(
            role.name,
            tuple(
                grant_of(Permission(Access(each.kind), each.key, each.range_end))
                for each in role.permissions
            ),
        )
        for role in tables.roles
    )
    users = ((user.name, user.roles) for user in tables.users)
    return AuthObservation(tables.auth_enabled, tuple(roles), tuple(users))


def in_words(alarm: StoredAlarm) -> str:
    return alarm.kind.name if isinstance(alarm.kind, AlarmKind) else f"number {alarm.kind}"


def require_sound(verdict: Verdict, name: str, terms: Terms) -> None:
    waived = {FaultKind.NO_CHECKSUM} if terms.without_checksum else set()
    faults = [fault for fault in verdict.faults if fault.kind not in waived]
    if not faults:
        return
    if all(fault.kind is FaultKind.NO_CHECKSUM for fault in faults):
        raise Refused(
            f"{name} has no checksum. Nothing was changed.",
            why=str(faults[0]),
            remedy=Remedy(
                with_its_wal(Path(name)),
                "If it is a copy of member/snap/db, the last writes may be missing. To use it anyway:",
                Command("restore {} --without-checksum", name, again=True),
            ),
            code="REF-038",
        )
    raise damaged(name, "\n".join(str(fault) for fault in faults))


def with_its_wal(database: Path) -> Remedy:
    """The command for the whole data directory, if this file is still in one."""
    member = (database if database.parts[2:] else database.absolute()).parent.parent
    if database.name != "db" or not any(member.glob("wal/*.wal")):
        return Remedy()
    return Remedy(
        "Its WAL has the last writes. To apply it, restore the whole data directory:",
        Command("restore {}", member.parent if member.name == "member" else member, again=True),
    )


def damaged(name: str, why: str) -> Refused:
    salvaging = Remedy(
        "If there is none, save what is intact in this one:",
        Command("recover data {} --out salvaged.db", name, selects=False),
    )
    return Refused(
        f"{name} is not an intact snapshot. Nothing was changed.",
        why=why,
        remedy=Remedy(
            "Use another backup:",
            Command("backup list"),
            salvaging if Path(name).exists() else "",
        ),
        code="REF-038",
    )


def is_of_another_cluster(tables: Tables, terms: Terms) -> bool:
    """A snapshot from before an earlier restore also belongs to this cluster. If the file does not
    contain enough to decide, it is accepted."""
    if not terms.clusters:
        return False
    written = terms.manifest.cluster_id if terms.manifest else None
    if written is not None and as_hex(written) in terms.clusters:
        return False
    return all(is_of_cluster(tables, int(each, 16)) is False for each in terms.clusters)


def of_another_cluster(tables: Tables, name: str, terms: Terms) -> Refused:
    members = ", ".join(each.name or as_hex(each.id) for each in tables.members)
    return Refused(
        f"{name} is a snapshot of another cluster. Nothing was changed.",
        why=f"Its member list ({members}) does not belong to this cluster, whose ID is or was "
        f"{', '.join(terms.clusters)}.",
        remedy=Remedy(
            "To restore it anyway:",
            Command("restore {} --of-another-cluster", [] if terms.moment else [name], again=True),
        ),
        code="REF-039",
    )


def identity_of_file(path: Path) -> tuple[int | bytes, ...]:
    """Return its inode, size, times and checksum; nothing if it cannot be read.

    A write within the same tick of the clock keeps the times. But then either the checksum is
    another one, or it does not fit any more, and etcd's tool refuses the file.
    """
    try:
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
            file.seek(-DIGEST, os.SEEK_END)
            times = status.st_mtime_ns, status.st_ctime_ns
            return status.st_dev, status.st_ino, status.st_size, *times, file.read()
    except OSError:
        return ()


async def require_unchanged(source: RestoreSource) -> None:
    """Refused if the snapshot of an interrupted restore is missing or has changed."""
    path = Path(source.path)
    if VERIFIED.get(identity_of_file(path)) == source.sha256:
        return
    try:
        sha256 = (await asyncio.to_thread(read_trailer, path)).whole.hex()
    except OSError as error:
        fetching = Remedy(
            "If another machine has begun it, fetch the same backup here:",
            Command("restore {}", source.name),
        )
        raise Refused(
            f"The snapshot of the unfinished restore cannot be read: {source.path}.",
            why=f"{error.strerror}.",
            remedy=Remedy(
                fetching if path.name == FETCHED and source.moment is None else "",
                "Bring the file back, or start again with another snapshot:",
                Command("restore FILE"),
            ),
            code="REF-040",
        ) from None
    if sha256 != source.sha256:
        raise Refused(
            f"{source.path} has changed since the unfinished restore began.",
            why=f"Its SHA-256 is now {sha256}, and was {source.sha256}.",
            remedy=Remedy(
                "To start again with the present file:", Command("restore {}", source.path)
            ),
            code="REF-040",
        )


PATRONI = (b"/initialize", b"/config")  # written when a Patroni cluster is created, and kept


def patroni_scopes(live: Collection[bytes]) -> tuple[str, ...]:
    """Find the prefixes of Patroni's clusters among these live keys."""
    first, *others = PATRONI
    prefixes = [key.removesuffix(first) for key in live if key.endswith(first)]
    patroni = sorted(
        prefix for prefix in prefixes if prefix and all(prefix + each in live for each in others)
    )
    return tuple(prefix.decode(errors="replace") for prefix in patroni)


def keys_after_restore(
    database: BoltFile, live: LiveRecords, bump: int, *, by_etcd: bool = True
) -> KeysHash | None:
    """The hash that a restored member will return, computed from the snapshot. None if unknown.

    To bump the revision, etcd's tool adds one empty record with the new revision, and marks that
    revision as compacted. So the restored member keeps only the newest record of each live key, and
    the empty one. If not `by_etcd`, `libs.snapshot.continuation` does it.
    """
    if not bump:
        return hash_of_keys(database)
    newest = newest_record(database)
    if not newest:
        return None
    name = REVISION.pack(newest + bump, b"_", 0)
    compacted = newest + bump if by_etcd else newest + bump - 1
    return KeysHash(extend(live.hash_in(database), name), newest + bump, compacted)
