"""Chooses the event and the kept copy that an undo goes back to, on a terminal or on a page."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from pathlib import Path

from etcdpilot.backups.plain_snapshot import UNCHECKED_VALUES, BackupInput, reading
from etcdpilot.console.recovery.store_selection import Finder
from etcdpilot.console.recovery.undo_event_output import History, age_of, summary_of
from etcdpilot.console.text import clean
from etcdpilot.libs.salvage.common_records import compare_records, differing_entries
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import DIFFERENT_DATA, NO_WAY_BACK
from etcdpilot.model.errors import EtcdpilotError, Refused, SpecError
from etcdpilot.model.record_conflicts import RecordConflict
from etcdpilot.model.reports.undo_events import EventKind, UndoEvent

UndoCommand = Callable[[str], Command]  # returns `undo` with this word, for advice


def event_named(name: str, history: History, undo_with: UndoCommand) -> UndoEvent:
    """Return the event with this name. Raise SpecError if there is none."""
    for event in history.events:
        if event.is_named(name):
            return event
    raise SpecError(
        f"There is no event {clean(name)}.",
        why=unsearched_text(history),
        remedy=Remedy("To see all events:", undo_with("--list")),
    )


def copy_to_go_back_to(
    event: UndoEvent, history: History, undo_with: UndoCommand, tell: Callable[[str], None]
) -> str:
    """Tell the event, and name the copy with its data. Raise Refused if there is no way back."""
    heading = f"{event.name}, {age_of(event)} ago: {summary_of(event)}."
    if event.kind is not EventKind.REPLACED:
        raise nothing_replaced(heading, event, history, undo_with)
    tell(heading)
    source = event.source
    if source is None:
        copies = [
            f"{x.name}: {x.storage.problem or f'revision {x.revision}'}" for x in event.copies
        ]
        choices = [undo_with(x.name) for x in event.copies if not x.storage.problem]
        raise Refused(
            f"No copy with all writes of that data was found. The best was {event.missing}.",
            why="\n".join([*copies, unsearched_text(history)]).strip(),
            remedy=Remedy("To go back with fewer writes:" if choices else None, *choices[:1]),
            code=NO_WAY_BACK,
        )
    if event.missing:
        other = source.kept.member or source.name
        tell(f"! {event.missing} was not found. {other} has the same writes.")
    for copy in event.copies:
        if copy.storage.problem and not event.recorded:
            tell(f"! {copy.name} may have more writes, but {copy.storage.problem}.")
    for later in history.events:
        if not later.is_open and any(event.has_copy(x.successor or "") for x in later.recorded):
            tell(f"! The cluster has gone back to this data before, {age_of(later)} ago.")
            break
    return source.name


def rivals_of(copy: str, event: UndoEvent) -> list[str]:
    """Name the other members' copies of an event, with which the chosen one is compared."""
    names = [
        x.name for x in event.copies if x.kept.member and not x.storage.problem and x.revision != 1
    ]
    return [name for name in names if name != copy] if copy in names else []


def nothing_replaced(
    heading: str, event: UndoEvent, history: History, undo_with: UndoCommand
) -> Refused:
    """Say what a rejoin or a correction has kept, and where. Neither is undone."""
    kept = [f"    {copy.kept.member}: {copy.kept.path}" for copy in event.copies]
    why = "The cluster kept its data, so there is nothing to go back to. The old files are here:"
    compare = None
    if event.kind is EventKind.CORRECTED:
        why = "No data was replaced. To take the correction back, copy these old files into place:"
    elif event.source and (event.source.revision or 1) > 1:
        compare = Remedy(
            "To compare them with the cluster:", Command("backup diff {}", event.source.name)
        )
    others = (each for each in history.events if each.kind is EventKind.REPLACED)
    earlier = None
    if last := next(others, None):
        earlier = Remedy(f"To undo the last {last.command}:", undo_with(last.name))
    remedy = Remedy(compare, earlier)
    return Refused(heading, why="\n".join([why, *kept]), remedy=remedy, code=NO_WAY_BACK)


def unsearched_text(history: History) -> str:
    """Name the places that could not be searched for kept copies."""
    return "\n".join(f"Not searched: {x}. {why}" for x, why in history.kept.unexamined.items())


# Compares the kept copy that an undo has chosen with the other copies of its event.
#
# A data directory has no checksum, so only another member's copy can show a changed value.


async def compared_copy(
    finder: Finder,
    name: str,
    others: Sequence[str],
    folder: Path,
    naming: Callable[[str], Command],
    tell: Callable[[str], None],
) -> BackupInput | None:
    """Fetch a kept copy into `folder`, and compare it with the `others` until one confirms it.

    Return None if it cannot be read: the command that goes back says why, or salvages it. Raise
    Refused if a copy contradicts it, and none confirms it. `naming` gives a command to choose.
    """
    chosen = None
    with suppress(EtcdpilotError):
        async with finder.snapshot(name, quiet=True) as found:
            with reading(name):
                chosen = replace(found, path=found.path.move(folder / "snapshot.db"))
    if chosen is None or not chosen.unchecked:
        return chosen

    conflicts = []
    for other in others:
        try:
            async with finder.snapshot(other, quiet=True) as second:
                with reading(other):
                    conflict, is_whole = await asyncio.to_thread(compare, chosen, second, folder)
        except EtcdpilotError as error:
            tell(f"! {other} was not compared. {error.summary}")
            continue
        if conflict is not None:
            conflicts.append(conflict)
        elif is_whole:
            notes = [note for note in chosen.notes if note != UNCHECKED_VALUES]
            notes += (
                f"! {x.other} differs in {x.keys_text}, but {other} agrees." for x in conflicts
            )
            return replace(chosen, notes=tuple(notes), unchecked="")
    if conflicts:
        raise choice_refusal(conflicts, naming)
    return chosen


def compare(
    chosen: BackupInput, other: BackupInput, scratch: Path
) -> tuple[RecordConflict | None, bool]:
    """Return the records in which two copies differ, and whether `other` has all revisions."""
    with BoltFile.open(chosen.path) as first, BoltFile.open(other.path) as second:
        own, theirs = read_revisions(first).current, read_revisions(second).current
    found = compare_records(
        chosen.path, other.path, upto=min(own, theirs), must_be_complete=True, scratch=scratch
    )
    entries = differing_entries(chosen.path, other.path)
    if not (found.count or entries):
        return None, theirs == own
    keys = dict.fromkeys(key for keys in found.keys.values() for key in keys if key)
    count = found.count + len(entries)
    conflict = RecordConflict(chosen.name, other.name, count, tuple(keys), entries=entries)
    return conflict, theirs == own


def choice_refusal(
    conflicts: Sequence[RecordConflict], naming: Callable[[str], Command]
) -> Refused:
    """Build the refusal that names the keys which differ, and the commands to choose a copy."""
    first = conflicts[0]
    names = (*(each.other for each in conflicts), first.member)
    return Refused(
        "The kept copies of this event have different values. Nothing was changed.",
        why="\n".join(each.sentence for each in conflicts),
        remedy=Remedy(
            "To see the difference:",
            Command("backup diff {} {}", first.member, first.other),
            "Then name the copy to go back to:",
            *map(naming, names),
        ),
        code=DIFFERENT_DATA,
    )
