"""Computes the disk space that new data needs beside the old, which is kept, and says what can be
deleted from a disk that is short of space.

etcd allocates its WAL in segments of 64 MB, and always the next one in advance. With room for only
one it starts, and crashes when that is full. A clean stop frees the spare segment.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.units import size

SEGMENT = 64_000_000
NEW_WAL = 2 * SEGMENT
MARGIN = 8 << 20  # raft snapshots, directories, and the first writes

PRUNE = Command("backup prune")


class Filling(Enum):
    """Says how a member gets its new data."""

    UPLOAD = auto()  # a snapshot is sent, and another program unpacks a copy of it
    UNPACK = auto()  # the new data is written beside the old while the member runs
    ACTIVATE = auto()  # it is unpacked already
    SWAP = auto()  # its files are exchanged, and its directories stay
    JOIN = auto()  # it starts empty, and the leader sends its database or its log


@dataclass(frozen=True, slots=True)
class DiskSpace:
    host: str
    device: str
    mount: str = field(compare=False)
    free: int = field(compare=False)


class DiskUse(Struct, frozen=True):
    """Describes the disks of one member, and the bytes that its files take there."""

    data: DiskSpace
    snap: DiskSpace
    wal: DiskSpace
    database: int = 0
    log: int = 0
    spare: int = 0  # the segment that etcd has allocated in advance
    unpacked: int = 0  # by an earlier restore; the next one deletes it
    staged: int = 0  # likewise, by a rebuild
    is_young: bool = False  # it has no raft snapshot, so a new member replays the whole log
    is_wal_fixed: bool = False  # a mount point or a link, which cannot be renamed
    leftovers: tuple[tuple[str, int], ...] = ()  # of interrupted transfers and defragmentations


class RoomDemand(Struct, frozen=True):
    member: str
    filling: Filling
    size: int | None  # of the new database; None if it is like the old one
    stops_cleanly: bool = False


class Shortage(Struct, frozen=True):
    disk: DiskSpace
    needed: int
    members: tuple[str, ...]


def shortages(demands: Iterable[tuple[RoomDemand, DiskUse]]) -> list[Shortage]:
    """Return the disks that are too small at either peak. Members on one disk add up."""
    preparing: Counter[DiskSpace] = Counter()
    running: Counter[DiskSpace] = Counter()
    members: dict[DiskSpace, set[str]] = {}
    for demand, use in demands:
        preparing[use.data] += growth_while_preparing(demand, use)
        for disk, growth in growth_once_started(demand, use):
            running[disk] += growth
        for disk in (use.data, use.snap, use.wal):
            members.setdefault(disk, set()).add(demand.member)
    peaks = {disk: max(preparing[disk], running[disk]) for disk in members}
    return [
        Shortage(disk, peak + MARGIN, tuple(sorted(members[disk])))
        for disk, peak in peaks.items()
        if peak > 0 and peak + MARGIN > disk.free
    ]


def new_size(demand: RoomDemand, use: DiskUse) -> int:
    return use.database if demand.size is None else demand.size


def growth_while_preparing(demand: RoomDemand, use: DiskUse) -> int:
    """Count what the data directory's disk takes. etcdutl allocates both segments, too."""
    size = new_size(demand, use)
    match demand.filling:
        case Filling.UPLOAD:
            return 2 * size + NEW_WAL - use.unpacked
        case Filling.UNPACK:
            return size + NEW_WAL - use.unpacked
        case Filling.SWAP:
            old_files = ((use.snap, use.database), (use.wal, use.log))
            return size + sum(taken for disk, taken in old_files if disk != use.data) - use.staged
        case Filling.ACTIVATE | Filling.JOIN:
            return 0


def growth_once_started(demand: RoomDemand, use: DiskUse) -> Iterator[tuple[DiskSpace, int]]:
    """Old files whose directory cannot be renamed move to the disk of the data directory."""
    size = new_size(demand, use)
    moves_wal = demand.filling is Filling.SWAP or (
        demand.filling is Filling.JOIN and use.is_wal_fixed
    )
    yield use.wal, NEW_WAL
    if moves_wal or demand.stops_cleanly:
        yield use.wal, -use.spare
    if moves_wal:
        yield use.wal, -use.log
        yield use.data, use.log
    match demand.filling:
        case Filling.UPLOAD | Filling.UNPACK:
            yield use.data, size - use.unpacked
        case Filling.ACTIVATE:
            yield use.data, -SEGMENT  # the unpacked data has the first one
        case Filling.SWAP:
            yield use.snap, size - use.database
            yield use.data, use.database - use.staged
        case Filling.JOIN:
            yield use.snap, size - use.database
            yield use.data, use.database
            if use.is_young:
                yield use.wal, max(0, use.log - SEGMENT)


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
