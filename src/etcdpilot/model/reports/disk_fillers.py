"""Says what can be deleted from a disk that is short of space, and how."""

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.units import size

PRUNE = Command("backup prune")


def pruning(copies: tuple[DataCopy, ...], prune: Command = PRUNE) -> Command:
    return prune.plus("--kept-copies {}", [each.name for each in copies])


class DiskFillers(Struct, frozen=True):
    """Holds the files of etcd on one disk that no member needs."""

    host: str = ""
    copies: tuple[DataCopy, ...] = ()
    leftovers: tuple[tuple[str, int], ...] = ()  # path and size

    def ways_to_free(self, prune: Command = PRUNE) -> Remedy:
        """Return an empty remedy if there are none. What loses nothing comes first."""
        lines: list[str | Command] = []
        if self.leftovers:
            total = size(sum(taken for _, taken in self.leftovers))
            there = f" on {self.host}" if self.host else ""
            lines += (
                f"Temporary files take {total}. Unless etcd is receiving a snapshot or "
                f"defragmenting right now, delete them{there}:",
                Command.shell("rm -r -- {}", [path for path, _ in self.leftovers]),
            )
        if self.copies:
            total = size(sum(each.storage.size or 0 for each in self.copies))
            lines += (
                f"Kept copies of old data take {total}:",
                *(f"  {each.name} ({size(each.storage.size)})" for each in self.copies),
                "To see what only they contain, and then delete them:",
                pruning(self.copies, prune),
            )
        return Remedy(*lines)
