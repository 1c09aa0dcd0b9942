"""Compares the data of each survivor with every other copy that a rebuild has read, in all records.

etcd's pages have no checksums, so a salvage cannot see a changed value, a changed key or a missing
old record. Another copy can. If a checksum vouches for that copy, its records are taken.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.files.atomic_writes import writing
from etcdpilot.libs.salvage.common_records import (
    RecordDifferences,
    compare_records,
    differing_entries,
    write_corrected,
)
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.key_records import key_value, revision_of
from etcdpilot.libs.snapshot.mvcc import live_count, read_revisions, records
from etcdpilot.libs.snapshot.samples import (
    counterparts_in,
    has_last_change,
    has_other_past,
    have_diverged,
    newest_writes,
)
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.varint import varint
from etcdpilot.libs.wal.entries import WalEntries
from etcdpilot.model.record_conflicts import RecordConflict
from etcdpilot.model.reports.copies import NO_COPIES, CopyKind, DataCopy
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.state.restore_record import RestoreSource


@dataclass
class CrossCheck:
    """Holds the `members`' snapshots by name. `run` corrects them, and notes the `conflicts`.

    `stored` are the other copies that were read. One of another cluster ID may be the snapshot
    from which the cluster was restored. `verify` reads the corrected snapshot of a member.
    """

    members: dict[str, DataCopy]
    stored: Sequence[DataCopy]
    wals: Mapping[str, WalEntries | None]
    folder: Path
    verify: Callable[[str, Path], RestoreSource]
    origin: str = ""  # the SHA-256 of the snapshot that was restored last, if that is known
    conflicts: list[RecordConflict] = field(default_factory=list)
    confirmed: dict[str, int] = field(default_factory=dict)  # the revision, by member

    def run(self) -> None:
        """Compare each pair once: first those in which only one copy is checked, then the others.

        So two members that a backup has corrected no longer differ. Afterwards the source of each
        member says which of its values remain unchecked.
        """
        pairs = list(self.pairs())
        for name, other in sorted(pairs, key=lambda pair: not self.has_better_evidence(*pair)):
            self.compare(self.members[name], self.present(other))
        for name, member in self.members.items():
            self.members[name] = with_unchecked_values(member, self.confirmed.get(name, 1))

    def pairs(self) -> Iterator[tuple[str, DataCopy]]:
        """Yield each member with each other copy. Of two members, an unchecked one comes first."""
        members = sorted(self.members.values(), key=lambda each: each.salvaged.are_values_checked)
        for place, member in enumerate(members):
            for other in self.stored:
                if member.may_share_lineage(other) or not member.salvaged.are_values_checked:
                    yield member.name, other
            for other in members[place + 1 :]:
                if member.may_share_lineage(other):
                    yield member.name, other

    def present(self, copy: DataCopy) -> DataCopy:
        """Return a copy with the corrections that it has got so far."""
        return self.members[copy.name] if copy.kind.has_log else copy

    def has_better_evidence(self, name: str, other: DataCopy) -> bool:
        """Tell whether a checksum vouches for the values of `other`, but not for the member's."""
        member = self.members[name]
        are_exact = member.salvaged.is_exact and other.salvaged.is_exact
        return (
            are_exact
            and other.salvaged.are_values_checked
            and not member.salvaged.are_values_checked
        )

    def compare(self, member: DataCopy, other: DataCopy) -> None:
        """Compare one pair, correct the member if its data is damaged, and note the result.

        Entries without a commit mark are left out: a later leader may have replaced them.
        """
        is_related = member.may_share_lineage(other)
        are_exact = member.salvaged.is_exact and other.salvaged.is_exact
        if member.salvaged.source.sha256 == other.salvaged.source.sha256 and not (
            member.salvaged.base or other.salvaged.base
        ):
            self.confirmed |= dict.fromkeys((member.name, other.name), member.salvaged.revision)
            return
        if is_related and are_exact:
            self.compare_tables(member, other)
        found = compare_records(
            Path(member.salvaged.source.path),
            Path(other.salvaged.source.path),
            upto=min(member.salvaged.committed_revision, other.salvaged.committed_revision),
            must_be_complete=is_related and are_exact,
            scratch=self.folder,
        )
        if not found.count:
            if is_related and are_exact:
                self.confirm(member, other, found.upto)
                self.confirm(other, member, found.upto)
            return
        is_damage = self.looks_damaged(member, other, found)
        if not (is_related or is_damage):  # it is simply the data of another cluster
            return
        keys = dict.fromkeys(key for keys in found.keys.values() for key in keys if key)
        conflict = RecordConflict(member.name, other.name, found.count, tuple(keys))
        is_proven = (
            is_related or found.agree_afterwards or other.salvaged.source.sha256 == self.origin
        )
        if is_damage and is_proven and self.has_better_evidence(member.name, other):
            self.members[member.name] = self.corrected(member, other, found)
            has_newer_writes = member.salvaged.revision > other.salvaged.revision
            is_sure = is_related and found.agree_afterwards and not has_newer_writes
            conflict = replace(conflict, is_corrected=True, needs_consent=not is_sure)
            if is_related:
                self.confirm(member, other, found.upto)
        self.conflicts.append(conflict)

    def compare_tables(self, member: DataCopy, other: DataCopy) -> None:
        """Note a conflict of users, roles or leases. No order of them shows which side is right."""
        if entries := differing_entries(
            Path(member.salvaged.source.path), Path(other.salvaged.source.path)
        ):
            conflict = RecordConflict(member.name, other.name, len(entries), (), entries=entries)
            self.conflicts.append(conflict)

    def confirm(self, copy: DataCopy, other: DataCopy, upto: int) -> None:
        """Note that `other` confirms the keys up to this revision, unless it has compacted it.

        Without a checksum it confirms nothing if one of the two may be made from the other.
        """
        if (copy.salvaged.base or other.salvaged.base) and not other.salvaged.are_values_checked:
            return
        with BoltFile.open(Path(other.salvaged.source.path)) as database:
            has_all = read_revisions(database).compacted <= upto
        if has_all:
            self.confirmed[copy.name] = max(upto, self.confirmed.get(copy.name, 0))

    def looks_damaged(self, member: DataCopy, other: DataCopy, found: RecordDifferences) -> bool:
        """Tell whether the member's records can be damaged ones, and not writes of its own."""
        is_related = member.may_share_lineage(other)
        if not found.may_be_damage or (is_related and NO_COPIES.differ_both_ways(member, other)):
            return False
        if found.has_lone and not found.agree_afterwards:
            return False
        return not has_put_of(self.wals.get(member.name), member, found)

    def corrected(self, member: DataCopy, right: DataCopy, found: RecordDifferences) -> DataCopy:
        """Write the member's snapshot again, with the records of the `right` copy."""
        out = self.folder / f"{member.name}-corrected-{len(self.conflicts)}.db"
        out.unlink(missing_ok=True)
        with writing(out):
            write_corrected(
                Path(member.salvaged.source.path), Path(right.salvaged.source.path), found.keys, out
            )
        with BoltFile.open(out) as database:
            writes = (
                newest_writes(database)
                if not member.salvaged.uncommitted
                else member.salvaged.writes
            )
            certain = (
                live_count(database) - member.salvaged.doubtful
                if found.has_lone
                else member.salvaged.certain
            )
        source = self.verify(member.name, out)
        return member.with_snapshot(
            source=source, writes=writes, certain=certain, corrected_by=right.name
        )


def has_put_of(wal: WalEntries | None, member: DataCopy, found: RecordDifferences) -> bool:
    """Tell whether a member's WAL, which has checksums, has the put of one of these records."""
    if wal is None:
        return False
    requests = []
    with BoltFile.open(Path(member.salvaged.source.path)) as database:
        for position in found.keys:
            revision, _ = revision_of(position)
            for name, content in records(database, revision - 1, revision):
                if name == position:
                    put = key_value(content)
                    requests.append(put_request(put.key, put.value))
    entries = wal.between(0, wal.last)
    return any(request in entry.data for entry in entries for request in requests)


def put_request(key: bytes, value: bytes) -> bytes:
    """Return how etcd's PutRequest begins in a WAL, also inside a transaction."""
    start = b"\x0a" + varint(len(key)) + key
    return start + b"\x12" + varint(len(value)) + value if value else start


def with_unchecked_values(member: DataCopy, confirmed: int) -> DataCopy:
    """Return the member with a sentence about its values that nothing has confirmed, if any."""
    if member.salvaged.are_values_checked or confirmed >= member.salvaged.revision:
        return member.with_snapshot(are_values_checked=True)
    start = f"The values in the data of {member.name} have no checksum"
    unchecked = f"{start}, and no other copy could confirm all of them."
    if confirmed > 1:
        unchecked = f"{start}. Another copy confirms them only up to revision {confirmed}."
    return member.with_snapshot(source=replace(member.salvaged.source, unchecked=unchecked))


def compare_writes(kept: DataCopy, other: DataCopy) -> Relation:
    """Tell whether `kept` contains the newest writes of `other`, differs, or cannot show either.

    The result is UNKNOWN if `kept` is inexact or has gaps, because it cannot show that a write is
    missing. If a backup or a recording is involved, older users and roles in `kept` can differ too:
    they have no revision of the keys, and recorded changes may lack their last edits.
    """
    is_stored = not kept.kind.has_log
    if not (other.salvaged.writes or is_stored) or not kept.salvaged.is_exact or kept.salvaged.lost:
        return Relation.UNKNOWN
    has_last = None
    with (
        BoltFile.open(Path(kept.salvaged.source.path)) as kept_database,
        BoltFile.open(Path(other.salvaged.source.path)) as other_database,
    ):
        pairs = counterparts_in(kept_database, other.salvaged.writes, reads_all=is_stored)
        is_found = bool(pairs) and pairs[0][1] == other.salvaged.writes[0]
        if other.salvaged.is_exact and not other.salvaged.uncommitted:
            has_last = has_last_change(kept_database, other_database)
            if has_last is None and has_other_past(kept_database, other_database):
                return Relation.DIFFERS
            is_found = has_last is True
        kept_auth = max(1, read_tables(kept_database).auth_revision)
        other_auth = max(1, read_tables(other_database).auth_revision)
    lacks_users = kept_auth < other_auth and (is_stored or other.kind is CopyKind.BACKUP)
    if have_diverged(pairs) or has_last is False or lacks_users:
        return Relation.DIFFERS
    return Relation.CONTAINS if is_found else Relation.UNKNOWN
