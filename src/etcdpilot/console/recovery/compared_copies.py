"""Compares the kept copy that an undo has chosen with the other copies of its event.

A data directory has no checksum, so only another member's copy can show a changed value.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from pathlib import Path

from etcdpilot.backups.plain_snapshot import UNCHECKED_VALUES, BackupInput, reading
from etcdpilot.console.recovery.backup_stores import Finder
from etcdpilot.libs.salvage.common_records import compare_records
from etcdpilot.libs.salvage.common_tables import differing_entries
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import DIFFERENT_DATA
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.record_conflicts import RecordConflict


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
