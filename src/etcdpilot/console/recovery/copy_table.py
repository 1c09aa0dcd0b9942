"""Compares the copies from which a cluster can be rebuilt. Terminal and dashboard render it."""

from __future__ import annotations

from copy import replace
from dataclasses import dataclass
from typing import TYPE_CHECKING

from etcdpilot.model.losses import SHOWN_BACKUPS, CopyOrigin, LossCause, LossReport
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.salvaged_copies import has_majority, loses_least, losses
from etcdpilot.model.state.restore_record import LogEnd
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.source_choice import ChosenSource

USED = "used"


@dataclass(frozen=True)
class CopyRow:
    """Describes the data of a member, a backup or a kept copy. None and "" mean not known."""

    name: str
    state: str  # runs, no answer, stored or kept
    data: str  # sound, readable (its values are unchecked), damaged or not read
    revision: int | None
    verdict: str = ""  # how it compares with the copy that is used
    raft_index: int | None = None  # only members have this and the counts of keys
    certain_keys: int | None = None  # of a member: None if all are certain
    doubtful_keys: int | None = None
    age: str = ""
    is_summary: bool = False  # of several backups, with their highest revision

    @property
    def is_member(self) -> bool:
        return self.raft_index is not None


@dataclass(frozen=True)
class CopyTable:
    """Holds why a rebuild is needed, what each copy would give, and which writes may be lost."""

    causes: tuple[LossCause, ...]
    rows: tuple[CopyRow, ...]
    warnings: tuple[str, ...] = ()
    conclusion: str = ""  # about the writes that the used copy lacks
    has_uncounted_loss: bool = False  # too few WALs are left to show all acknowledged writes


def copy_table(chosen: ChosenSource, used: DataCopy | None) -> CopyTable:
    """Compare all copies with the one that the recovery uses, if that is chosen."""
    loss = chosen.loss
    members = sorted(chosen.read.members, key=lambda member: member.name)
    rows = [member_row(member, chosen, used) for member in members]
    rows += backup_rows(chosen, used)
    rows += kept_rows(loss, listed={row.name for row in rows})
    ages = {copy.name: loss.age_of(copy) for copy in loss.copies if copy.time and not copy.runs}
    return CopyTable(
        loss.causes,
        tuple(replace(row, age=ages.get(row.name, "")) for row in rows),
        tuple(warnings_about(members, chosen, used)),
        conclusion_about(used, chosen) if used else "",
        used is not None and lacks_majority(chosen),
    )


def member_row(member: DataCopy, chosen: ChosenSource, used: DataCopy | None) -> CopyRow:
    is_damaged = member.name in chosen.read.damage or member.salvaged.corrected_by
    return CopyRow(
        member.name,
        "runs" if member.runs else "no answer",
        "damaged" if is_damaged else soundness(member),
        member.salvaged.revision,
        "set aside" if member.name in chosen.saved_in else compared(member, used),
        member.salvaged.index,
        member.salvaged.certain,
        member.salvaged.doubtful,
    )


def soundness(copy: DataCopy) -> str:
    """Call a copy without known damage sound only if a checksum or another copy confirms it."""
    return "sound" if copy.salvaged.are_values_checked else "readable"


def compared(member: DataCopy, used: DataCopy | None) -> str:
    """Say how the data of a member differs from the copy that is used."""
    if used is None or member is used:
        return USED if used else ""
    both_have_logs = used.kind.has_log and member.kind.has_log
    if both_have_logs and not member.may_share_lineage(used):
        return "of another cluster"
    if not member.salvaged.is_exact:
        return "has gaps"
    behind = used.salvaged.revision - member.salvaged.revision
    if behind >= 0:
        return f"{plural(behind, 'revision')} behind"
    if loses_least((member, used)) is used:
        return "its newest writes were never acknowledged"
    return f"{plural(-behind, 'revision')} ahead"  # the user has chosen with --member


def backup_rows(chosen: ChosenSource, used: DataCopy | None) -> list[CopyRow]:
    """List the stored copies, the best first. Those at the end of a long list share a row."""
    stored = chosen.read.stores
    read = {backup.name: backup for backup in (*chosen.read.backups, *chosen.read.only_compared)}
    own = stored.ranked(used.cluster_id if used else chosen.read.terms.old.id)
    copies = [*own, *(copy for copy in stored.ranked() if copy not in own)]
    shown = [copy for at, copy in enumerate(copies) if at < SHOWN_BACKUPS or copy.name in read]
    rows = []
    for copy in shown:
        if copy not in own:
            verdict = "of another cluster ID"
        elif used is None or copy.name == used.name:
            verdict = USED if used else ""
        else:
            behind = used.salvaged.revision - (copy.revision or 0)
            verdict = f"{plural(abs(behind), 'revision')} {'behind' if behind >= 0 else 'ahead'}"
        data = soundness(read[copy.name]) if copy.name in read else "not read"
        rows.append(CopyRow(copy.name, "stored", data, copy.revision, verdict))
    if rest := [copy.revision or 0 for copy in copies if copy not in shown]:
        rows.append(CopyRow(f"{len(rest)} more", "stored", "not read", max(rest), is_summary=True))
    return rows


def kept_rows(loss: LossReport, listed: set[str]) -> list[CopyRow]:
    """List the copies that earlier commands have set aside, unless they are listed already."""
    return [
        CopyRow(copy.name, "kept", "not read", copy.revision or None, copy.note)
        for copy in loss.shown_copies
        if copy.origin is CopyOrigin.KEPT and copy.name not in listed
    ]


def warnings_about(
    members: list[DataCopy], chosen: ChosenSource, used: DataCopy | None
) -> list[str]:
    """Say which copies were mended, could not be read, or are given up."""
    notes = [
        f"{each.name}: its log was applied to {each.salvaged.base}."
        for each in members
        if each.salvaged.base
    ]
    notes += chosen.read.failure_lines
    notes += [f"Not examined: {name}. {why}" for name, why in chosen.read.stores.unexamined.items()]
    for name, path in chosen.saved_in.items():
        notes.append(f"{name}: its keys are not merged. They will be saved in {path}")
    if used is not None and used.salvaged.note:
        notes.append(f"{used.name}: {used.salvaged.note}")
    if (
        used is not None
        and used.salvaged.source.unchecked
        and used.salvaged.source.unchecked not in used.salvaged.note
    ):
        notes.append(used.salvaged.source.unchecked)
    return notes


def written_logs(chosen: ChosenSource) -> dict[str, LogEnd]:
    """Return the logs that count for the kept history, without those of members with no write."""
    empty = {member.name for member in chosen.read.members if member.has_no_write}
    return {name: log for name, log in chosen.logs.items() if name not in empty}


def lacks_majority(chosen: ChosenSource) -> bool:
    """Tell whether the cluster has run, and the readable WALs are no majority of its voters'."""
    logs = written_logs(chosen)
    return bool(chosen.read.terms.old.id) and not has_majority(logs, chosen.read.terms.old.voters)


def conclusion_about(used: DataCopy, chosen: ChosenSource) -> str:
    """Say that a copy has all writes, or that its loss cannot be counted. Otherwise return ""."""
    logs, voters = written_logs(chosen), chosen.read.terms.old.voters
    if has_majority(logs, voters):
        if any(losses(used, logs, voters)):
            return ""
        return f"The data of {used.name} has every write that is in the WALs of the members."
    if not chosen.read.terms.old.id:
        return ""
    return (
        f"Writes that were acknowledged but did not reach {used.name} are lost. "
        "It is not possible to find out how many."
    )
