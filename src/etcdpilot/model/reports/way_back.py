"""Describes data that a command has replaced, and the commands that lead back to it."""

from collections.abc import Iterable, Sequence
from copy import replace

from msgspec import Struct

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.reports.unused_data import short_name
from etcdpilot.model.state.restore_record import GivenUpCopy, Restore
from etcdpilot.model.steps.restore_steps import RESCUED


class WayBack(Struct, frozen=True):
    """Leads back to the writes of one side."""

    copy: GivenUpCopy
    restore: Command
    before: Remedy | None = None  # what the user must do before `restore`
    endpoints: str = ""  # if the user has selected no cluster
    undo: Command | None = None  # does the same; only `destroy` has none

    @property
    def missing_keys(self) -> Command | None:
        """Objects of Kubernetes refer to each other, and must not be written past its API."""
        undo = Command("kv undo {} --backup {} --only-missing", "", self.copy.name)
        return None if self.copy.is_of_kubernetes else undo.option("--endpoints", self.endpoints)

    @property
    def compare(self) -> Command | None:
        diff = Command("backup diff {}", self.copy.name).option("--endpoints", self.endpoints)
        return diff if self.copy.is_of_kubernetes else None

    @property
    def for_keys(self) -> Remedy:
        if self.compare:
            what = "To see which objects differ, so that you can create them again with kubectl:"
            return Remedy(what, self.compare)
        what = "To bring back only the missing keys, also those that were deleted on purpose:"
        return Remedy(what, self.missing_keys)

    @property
    def remedy(self) -> Remedy:
        return Remedy(
            f"The replaced data is kept in {self.copy.name}",
            "To return to the data as it was:",
            self.before,
            self.restore,
            self.for_keys,
        )


def advice_for(ways: Sequence[WayBack]) -> Remedy:
    """Word the ways back of one change, with one line for each history that it has replaced."""
    lines: list[Advice] = []
    for way in ways:
        if way.undo is None:
            lines.append(way.remedy)
        elif len(ways) == 1:
            lines.append("To undo this: " + way.undo)
        else:
            lines.append(f"To go back to the data of {way.copy.member}: " + way.undo)
    return Remedy(*lines)


def best_of_each_side(copies: Iterable[GivenUpCopy]) -> list[GivenUpCopy]:
    """Choose among the copies that are set aside."""
    best: list[GivenUpCopy] = []
    for copy in sorted(copies, key=lambda each: each.rank, reverse=True):
        if copy.name and not any(map(copy.shares_side, best)):
            best.append(copy)
    return best


def sides_to_go_back_to(copies: Iterable[GivenUpCopy]) -> list[GivenUpCopy]:
    """Return the best copy of each history. After a choice between them, not of the chosen one."""
    best = best_of_each_side(copies)
    return [each for each in best if not each.is_continued] or best


def as_events(copies: Sequence[GivenUpCopy]) -> list[GivenUpCopy]:
    """Give each copy that is set aside the short name of the best one of its history."""
    heads, named = best_of_each_side(copies), []
    for copy in (each for each in copies if each.name):
        head = copy if copy in heads else next(filter(copy.shares_side, heads))
        named.append(replace(copy, event=short_name(head.name)))
    return named


def can_be_cancelled(restore: Restore) -> bool:
    """Tell whether the record of a restore shows an old cluster whose data is still in place."""
    has_moved = restore.moves_data or any(not path.endswith(RESCUED) for _, path in restore.kept)
    return restore.replaced is not None and not has_moved


def way_to_cancel(restore: Restore) -> Remedy:
    """Offer the way back from an interrupted restore: to cancel it, or else to undo it."""
    if can_be_cancelled(restore):
        return Remedy("To cancel it, and keep the old data:", Command("restore --cancel"))
    if restore.replaced is not None and restore.verb == "restore":
        return Remedy("To go back to the old data:", Command("undo"))
    return Remedy()


def by_restore(copy: GivenUpCopy, lost: Sequence[str] = ()) -> WayBack:
    """Go back with a cluster file. `lost`: its members whose machines are still gone."""
    restore = Command("restore {}", copy.name).option("--lost", *lost)
    return WayBack(copy, restore, undo=Command("undo {}", short_name(copy.name)))


def by_repair(copy: GivenUpCopy) -> WayBack:
    """Go back without a cluster file."""
    return replace(by_restore(copy), restore=Command("repair --rebuild --backup {}", copy.name))
