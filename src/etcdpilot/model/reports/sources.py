"""Chooses the copy from which a cluster is rebuilt, and says which known writes it lacks."""

from collections.abc import Iterable, Iterator, Mapping

from etcdpilot.model.lost_writes import Loss, LossKind, lacking
from etcdpilot.model.reports.copies import Copies, DataCopy
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.salvaged_copies import loses_least, only_seems_ahead
from etcdpilot.model.state.restore_record import LogEnd


def best_source(members: Copies, backups: Iterable[DataCopy] = ()) -> DataCopy | None:
    """Return the best member, or a backup that continues it. `members` has the relations of both.

    A member without a write counts last: it may have begun again, in a later term.
    """
    written = [each for each in members if not each.has_no_write]
    member = loses_least(written or members) if members else None
    better = (each for each in backups if member is None or continues(members, each, member))
    return max(better, key=lambda each: each.salvaged.revision, default=member)


def continues(copies: Copies, backup: DataCopy, member: DataCopy) -> bool:
    if copies.compare(backup, member.with_content(revision=None)) is Relation.DIFFERS:
        return False
    own, saved = member.salvaged, backup.salvaged
    ahead = saved.revision - own.revisions_kept
    has_more = not own.is_exact or copies.compare(member, backup) is Relation.DIFFERS
    return ahead > 0 or (ahead == 0 and has_more) or only_seems_ahead(own, saved)


def rivals_of(chosen: DataCopy, members: Copies, logs: Mapping[str, LogEnd]) -> list[DataCopy]:
    """Return the members with another history. A log that merely goes further is a loss."""
    others = (each for each in members if each is not chosen)
    lacking = (each for each in others if members.compare(chosen, each) is Relation.DIFFERS)
    return [
        each
        for each in lacking
        if not chosen.may_share_lineage(each)
        or not logs.get(each.name, LogEnd()).goes_beyond(chosen.salvaged)
    ]


def stored_losses(chosen: DataCopy, members: Copies, stored: Iterable[DataCopy]) -> Iterator[Loss]:
    """Yield what is lost besides the logs. `stored`: of its lineage, the highest revision first."""
    revision = chosen.salvaged.revision
    further = (each for each in stored if members.compare(chosen, each) is Relation.DIFFERS)
    if other := next(further, None):
        sentence = (
            f"The data of {chosen.name} ends at revision {revision}, and lacks writes of "
            f"{other.name}, up to revision {other.revision}."
        )
        yield lacking(chosen.name, revision, other.name, other.revision, sentence)
    if chosen.kind.has_log:
        return
    best = best_source(members)
    if best is None or best.has_no_write:
        sentence = f"Writes after revision {revision} of {chosen.name} are lost."
        yield lacking(chosen.name, revision, "", None, sentence)
    elif best.salvaged.writes and members.compare(chosen, best) is Relation.UNKNOWN:
        yield hidden_by_compaction(chosen, best)


def hidden_by_compaction(chosen: DataCopy, other: DataCopy) -> Loss:
    """Return that the chosen copy may lack the writes of one with a lower revision."""
    revision = other.salvaged.revision
    sentence = (
        f"A compaction hides whether {chosen.name} has the writes of {other.name}, up to revision "
        f"{revision}. They are missing if the members once had separate histories."
    )
    return Loss(LossKind.UNPROVEN, chosen.name, other.name, ((0, revision),), sentence)
