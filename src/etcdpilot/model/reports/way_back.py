"""Describes data whose writes a command has given up, and the commands that bring them back."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.state.restore_record import GivenUpCopy


@dataclass(frozen=True, slots=True)
class WayBack:
    """Leads back to the writes of one side."""

    copy: GivenUpCopy
    restore: Command
    before: Remedy | None = None  # what the user must do before `restore`
    endpoints: str = ""  # if the user has selected no cluster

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


def best_of_each_side(copies: Iterable[GivenUpCopy]) -> list[GivenUpCopy]:
    """Choose among the copies that are set aside."""
    best: list[GivenUpCopy] = []
    for copy in sorted(copies, key=lambda each: each.rank, reverse=True):
        if copy.name and not any(map(copy.shares_side, best)):
            best.append(copy)
    return best


def by_restore(copy: GivenUpCopy, lost: Sequence[str] = ()) -> WayBack:
    """Go back with a cluster file. `lost`: its members whose machines are still gone."""
    return WayBack(copy, Command("restore {}", copy.name).option("--lost", *lost))


def by_repair(copy: GivenUpCopy) -> WayBack:
    return WayBack(copy, Command("repair --rebuild --backup {}", copy.name))
