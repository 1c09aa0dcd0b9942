"""Judges a survivor's data: whose it is, what it lacks, and whether it has another's writes."""

from __future__ import annotations

from pathlib import Path

from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.salvage.results import Salvage
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.samples import (
    counterparts_in,
    has_last_change,
    has_other_past,
    have_diverged,
)
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.raft_logs import Relation


class OldCluster(Struct, frozen=True):
    """Identifies the cluster that is recovered, by its IDs in hex and the names of its voters."""

    id: str = ""
    member_ids: frozenset[str] = frozenset()
    voters: frozenset[str] = frozenset()

    def may_own(self, result: Salvage) -> bool:
        """Tell whether salvaged data may be of this cluster. In doubt, it may.

        Without the beginning of its WAL, only the member list tells whose data it is.
        """
        if result.cluster_id and self.id:
            return as_hex(result.cluster_id) == self.id
        listed = {as_hex(each.id) for each in result.members}
        return not (listed and self.member_ids) or bool(listed & self.member_ids)


def lost_revisions(result: Salvage) -> tuple[tuple[int, int], ...]:
    """Return the ranges of revisions that salvaged data lacks, up to its own last revision.

    Later losses show in the comparison with the logs.
    """
    ranges = []
    for gap in result.lost:
        if gap.first <= result.revision:
            ranges.append((gap.first, min(gap.last or result.revision, result.revision)))
    return tuple(ranges)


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
