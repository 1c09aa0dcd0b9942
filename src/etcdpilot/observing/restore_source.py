"""Checks the snapshot of a restore before anything is changed."""

import asyncio
import os
from collections.abc import Collection
from pathlib import Path

from google_crc32c import extend
from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt, Leaf
from etcdpilot.libs.snapshot.cluster_identity import is_of_cluster
from etcdpilot.libs.snapshot.hashes import hash_of_keys
from etcdpilot.libs.snapshot.key_records import REVISION
from etcdpilot.libs.snapshot.live_records import LiveRecords
from etcdpilot.libs.snapshot.mvcc import newest_record
from etcdpilot.libs.snapshot.sizes import sizes_by_prefix
from etcdpilot.libs.snapshot.snapshot_values import Expected, FaultKind, KeysHash, Manifest, Verdict
from etcdpilot.libs.snapshot.table_values import AlarmKind, StoredAlarm, Tables
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.snapshot.trailer import DIGEST, read_trailer
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import RESTORE_SNAPSHOT_GONE
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.etcd.answers import Access, Permission
from etcdpilot.model.etcd.revisions import BUMP, RevisionFloor
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.reports.progress import metering
from etcdpilot.model.spec.users import AuthObservation, RoleSpec
from etcdpilot.model.state.restore_record import REGISTRY_PREFIX, Programs, RestoreSource
from etcdpilot.observing.members.etcd_users import grant_of
from etcdpilot.state.store import FETCHED

QUICK_TO_HASH = 8 << 20
RECORD_OVERHEAD = 33  # bytes: the revision that names a record, and its entry in the page
PAGE_FILL = 0.8
OTHER_TABLES = 32 << 10  # bytes
# The SHA-256 of each large snapshot that this process has verified, by `identity_of_file`.
VERIFIED: dict[tuple[int | bytes, ...], str] = {}


class Terms(Struct, frozen=True):
    """Says what a snapshot is checked against, and which checks the user has waived.

    `clusters` has all IDs that the cluster has or had, in hex. It is empty if none is known.
    """

    clusters: tuple[str, ...] = ()
    manifest: Manifest | None = None
    without_checksum: bool = False  # confirmed: it is a copied member/snap/db
    of_another: bool = False  # confirmed: it may be of another cluster
    moment: PastMoment | None = None  # options of the command select it, and not its name
    unchecked: str = ""  # what the SHA-256 of the file does not vouch for


async def verify_source(path: Path, name: str, terms: Terms, floor: RevisionFloor) -> RestoreSource:
    """Verify a snapshot file in a thread, and return it as the source of a restore.

    Raise Refused if it is not an intact snapshot of this cluster, and SpecError if it is missing.
    """
    if not path.is_file():
        raise SpecError(
            f"The snapshot {name} does not exist.",
            remedy=Remedy("To see all backups:", Command("backup list")),
        )
    return await asyncio.to_thread(verify_source_blocking, path, name, terms, floor)


def verify_source_blocking(
    path: Path, name: str, terms: Terms, floor: RevisionFloor
) -> RestoreSource:
    """Check that a snapshot is intact and of this cluster, and return what a restore must know.

    That includes how far to raise its revision above `floor`, and the hash that the restored
    members must have. Raise Refused if a check fails.
    """
    identity = identity_of_file(path)
    live = LiveRecords(REGISTRY_PREFIX, (*PATRONI, PATRONI_LEADER))
    verdict = verify_with_progress(path, name, terms, live)
    require_sound(verdict, name, terms)
    live.finish()
    if identity and verdict.sound and verdict.size > QUICK_TO_HASH:
        VERIFIED[identity] = verdict.sha256
    assert verdict.snapshot is not None
    try:
        with BoltFile.open(path) as database:
            tables = read_tables(database)
            of_another = is_of_another_cluster(tables, terms)
            highest = floor.highest(verdict.snapshot.current_revision, of_another=of_another)
            bump = highest + BUMP - newest_record(database) if floor.raises else 0
            keys_hash = hash_after_restore(database, live, bump, by_etcd=floor.by_etcd)
            programs = programs_in(database, live)
            is_full = any(alarm.kind is AlarmKind.NOSPACE for alarm in tables.alarms)
            compacted_size = size_without_history(database) if is_full else 0
    except Corrupt as error:
        raise damage_refusal(name, str(error)) from None
    if of_another and not terms.of_another:
        raise other_cluster_refusal(tables, name, terms)
    progress = tables.progress
    return RestoreSource(
        path=str(path.absolute()),
        name=name,
        size=verdict.size,
        sha256=verdict.sha256,
        revision=verdict.snapshot.current_revision,
        keys_hash=keys_hash,
        has_checksum=not any(fault.kind is FaultKind.NO_CHECKSUM for fault in verdict.faults),
        alarms=tuple(dict.fromkeys(alarm_name(alarm) for alarm in tables.alarms)),
        auth_enabled=tables.auth_enabled,
        etcd=progress.storage_version or progress.cluster_version,
        programs=programs,
        seen=highest,
        bump=bump,
        auth=stored_auth(tables),
        moment=terms.moment,
        unchecked=terms.unchecked,
        auth_was_enabled=tables.auth_enabled,
        v2_keys=terms.manifest.v2.keys if terms.manifest and terms.manifest.v2 else 0,
        compacted_size=compacted_size,
    )


def size_without_history(database: BoltFile) -> int:
    """Estimate the size of a database after a compaction and a defragmentation."""
    sizes = sizes_by_prefix(database, depth=0)
    records = sum(each.live_bytes + each.keys * RECORD_OVERHEAD for each in sizes)
    return int(records / PAGE_FILL) + OTHER_TABLES


def verify_with_progress(path: Path, name: str, terms: Terms, live: LiveRecords) -> Verdict:
    """Verify a snapshot, give its keys to `live`, and report how much of it has been read."""
    try:
        size = path.stat().st_size
    except OSError:  # the verdict will say why
        size = 0
    with metering(Path(name).name) as meter:
        count = meter.begin("verifying", size)

        def take(leaf: Leaf) -> None:
            live.add(leaf)
            count(len(leaf.data))

        return verify(path, Expected(manifest=terms.manifest), on_keys=take)


def stored_auth(tables: Tables) -> AuthObservation:
    """Return the roles and users in a snapshot, and whether authentication is enabled in it."""
    roles = []
    for role in tables.roles:
        grants = []
        for stored in role.permissions:
            grants.append(grant_of(Permission(Access(stored.kind), stored.key, stored.range_end)))
        roles.append(RoleSpec(role.name, tuple(grants)))
    users = tuple((user.name, user.roles) for user in tables.users)
    return AuthObservation(tables.auth_enabled, tuple(roles), users)


def alarm_name(alarm: StoredAlarm) -> str:
    """Return the name of an alarm, such as NOSPACE, or its number if the kind is unknown."""
    return alarm.kind.name if isinstance(alarm.kind, AlarmKind) else f"number {alarm.kind}"


def require_sound(verdict: Verdict, name: str, terms: Terms) -> None:
    """Raise Refused if the verification has found a fault that the user has not waived."""
    waived = {FaultKind.NO_CHECKSUM} if terms.without_checksum else set()
    faults = [fault for fault in verdict.faults if fault.kind not in waived]
    if not faults:
        return
    if all(fault.kind is FaultKind.NO_CHECKSUM for fault in faults):
        raise no_checksum_refusal(name, str(faults[0]))
    raise damage_refusal(name, "\n".join(str(fault) for fault in faults))


def no_checksum_refusal(name: str, why: str) -> Refused:
    """Return the refusal of a copied database, with the option that accepts it."""
    return Refused(
        f"{name} has no checksum. Nothing was changed.",
        why=why,
        remedy=Remedy(
            data_directory_advice(Path(name)),
            "If it is a copy of member/snap/db, the last writes may be missing. To use it anyway:",
            Command("restore {} --without-checksum", name, again=True),
        ),
        code="REF-038",
    )


def data_directory_advice(database: Path) -> Remedy:
    """Advise to restore the whole data directory, if this database file is still beside its WAL."""
    has_two_parents = len(database.parts) > 2
    path = database if has_two_parents else database.absolute()
    member = path.parent.parent
    if database.name != "db" or not any(member.glob("wal/*.wal")):
        return Remedy()
    data_directory = member.parent if member.name == "member" else member
    return Remedy(
        "Its WAL has the last writes. To apply it, restore the whole data directory:",
        Command("restore {}", data_directory, again=True),
    )


def damage_refusal(name: str, why: str) -> Refused:
    """Return the refusal of a damaged snapshot, which suggests another backup or a salvage."""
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
    """Tell whether a snapshot provably belongs to none of the IDs that this cluster has had.

    If the file does not contain enough to decide, it is accepted.
    """
    if not terms.clusters:
        return False
    written = terms.manifest.cluster_id if terms.manifest else None
    if written is not None and as_hex(written) in terms.clusters:
        return False
    return all(is_of_cluster(tables, int(hex_id, 16)) is False for hex_id in terms.clusters)


def other_cluster_refusal(tables: Tables, name: str, terms: Terms) -> Refused:
    """Return the refusal of a snapshot of another cluster, with the option that accepts it."""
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
    """Return a snapshot's inode, size, times and checksum, to notice a change without reading it.

    Return nothing if it cannot be read. A write within the same tick of the clock keeps the times.
    But then either the checksum is another one, or it does not fit any more, and the file is
    refused while it is sent.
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
    """Raise Refused if the snapshot of a restore is missing, or has changed since its check."""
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
            code=RESTORE_SNAPSHOT_GONE,
        ) from None
    if sha256 != source.sha256:
        raise Refused(
            f"{source.path} has changed since the unfinished restore began.",
            why=f"Its SHA-256 is now {sha256}, and was {source.sha256}.",
            remedy=Remedy(
                "To start again with the present file:", Command("restore {}", source.path)
            ),
            code=RESTORE_SNAPSHOT_GONE,
        )


PATRONI = (b"/initialize", b"/config")  # written when a Patroni cluster is created, and kept
PATRONI_LEADER = b"/leader"


def programs_in(database: BoltFile, live: LiveRecords) -> Programs:
    """Find the keys of Kubernetes and Patroni in a snapshot, and the names in its leader keys."""
    scopes = patroni_scopes(live.with_suffix)
    leaders = []
    for scope in scopes:
        if leader := live.value_in(database, scope.encode() + PATRONI_LEADER):
            leaders.append((scope, leader.decode(errors="replace")))
    return Programs(scopes, live.has_prefix, tuple(leaders))


def patroni_scopes(live: Collection[bytes]) -> tuple[str, ...]:
    """Return the key prefix of each Patroni cluster that has its keys among the `live` ones."""
    first, *others = PATRONI
    prefixes = [key.removesuffix(first) for key in live if key.endswith(first)]
    scopes = []
    for prefix in sorted(prefixes):
        if prefix and all(prefix + suffix in live for suffix in others):
            scopes.append(prefix.decode(errors="replace"))
    return tuple(scopes)


def hash_after_restore(
    database: BoltFile, live: LiveRecords, bump: int, *, by_etcd: bool = True
) -> KeysHash | None:
    """Compute from the snapshot the hash of keys that a restored member will return, or None.

    If not `by_etcd`, the release is so old that the compaction must end before the new revision.
    """
    if not bump:
        return hash_of_keys(database)
    newest = newest_record(database)
    if not newest:
        return None
    revision = newest + bump
    return hash_at(database, live, revision, revision if by_etcd else revision - 1)


def hash_at(database: BoltFile, live: LiveRecords, revision: int, compacted: int) -> KeysHash:
    """Compute the hash of keys of a member whose restore has raised the snapshot to `revision`.

    A restore adds one empty record with that revision, and marks the earlier ones as compacted. So
    the member keeps only the newest record of each live key, and the empty one.
    """
    name = REVISION.pack(revision, b"_", 0)
    return KeysHash(extend(live.hash_in(database), name), revision, compacted)
