"""Chooses the copy from which a cluster is rebuilt, and says which known writes it lacks."""

from collections.abc import Iterator, Mapping, Sequence
from copy import replace

from etcdpilot.model.lost_writes import Loss, LossKind, lacking
from etcdpilot.model.reports.copies import DataCopy, compare
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.survivors import Survivor, loses_least, only_seems_ahead
from etcdpilot.model.state.old_logs import LogEnd


def best_source(members: Sequence[Survivor], backups: Sequence[Survivor]) -> Survivor | None:
    """Return the best member, or a backup that continues it.

    A member without a write counts last: it may have begun again, in a later term.
    """
    written = [each for each in members if not each.copy.has_no_write]
    member = loses_least(written or members) if members else None
    better = (each for each in backups if member is None or continues(each, member))
    return max(better, key=lambda each: each.source.revision, default=member)


def continues(backup: Survivor, member: Survivor) -> bool:
    if compare(backup.copy, replace(member.copy, revision=None)) is Relation.DIFFERS:
        return False
    ahead = backup.source.revision - member.revisions_kept
    has_more = not member.is_exact or compare(member.copy, backup.copy) is Relation.DIFFERS
    return ahead > 0 or (ahead == 0 and has_more) or only_seems_ahead(member, backup)


def rivals_of(
    chosen: Survivor, members: Sequence[Survivor], logs: Mapping[str, LogEnd]
) -> list[Survivor]:
    """Return the members with another history. A log that merely goes further is a loss."""
    others = (each for each in members if each is not chosen)
    lacking = (each for each in others if compare(chosen.copy, each.copy) is Relation.DIFFERS)
    return [
        each
        for each in lacking
        if not chosen.copy.may_share_lineage(each.copy)
        or not logs.get(each.name, LogEnd()).goes_beyond(chosen)
    ]


def stored_losses(
    chosen: Survivor, members: Sequence[Survivor], stored: Sequence[DataCopy]
) -> Iterator[Loss]:
    """Yield what is lost besides the logs. `stored`: of its lineage, the highest revision first."""
    revision = chosen.source.revision
    further = (each for each in stored if compare(chosen.copy, each) is Relation.DIFFERS)
    if other := next(further, None):
        sentence = (
            f"The data of {chosen.name} ends at revision {revision}, and lacks writes of "
            f"{other.name}, up to revision {other.revision}."
        )
        yield lacking(chosen.name, revision, other.name, other.revision, sentence)
    if chosen.copy.kind.has_log:
        return
    best = best_source(members, ())
    if best is None or best.copy.has_no_write:
        sentence = f"Writes after revision {revision} of {chosen.name} are lost."
        yield lacking(chosen.name, revision, "", None, sentence)
    elif best.writes and compare(chosen.copy, best.copy) is Relation.UNKNOWN:
        yield hidden_by_compaction(chosen, best)


def hidden_by_compaction(chosen: Survivor, other: Survivor) -> Loss:
    """Return that the chosen copy may lack the writes of one with a lower revision."""
    sentence = (
        f"A compaction hides whether {chosen.name} has the writes of {other.name}, up to revision "
        f"{other.source.revision}. They are missing if the members once had separate histories."
    )
    return Loss(LossKind.UNPROVEN, chosen.name, other.name, ((0, other.source.revision),), sentence)
