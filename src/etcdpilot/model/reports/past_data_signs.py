"""What shows whether a cluster still has the data that it had: its backups, and older copies."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import TYPE_CHECKING

from msgspec import Struct

if TYPE_CHECKING:
    from etcdpilot.libs.wal.origin import LogOrigin
    from etcdpilot.model.reports.copies import DataCopy
    from etcdpilot.model.spec.backup_settings import BackupComparison


class Descent(Enum):
    """Says how a kept copy relates to the data in use, if one was copied from the other."""

    SAME = auto()  # nothing shows a write that the data in use lacks
    AHEAD = auto()
    FORKED = auto()  # it has other writes at the same revision


class DataStart(Struct, frozen=True):
    """How the present data of a member began, and what lies beside it."""

    member: str
    problem: str = ""  # why its host did not tell
    is_closed: bool = False  # this user may not read its data directory
    restored_at: int | None = None  # from a snapshot, by whatever tool
    has_rejoined: bool = False
    is_accepted: bool = False  # a person has chosen to go on with it
    origin: LogOrigin | None = None  # only read if something needs it
    created: int = 0  # the ctime of its directory, which tells it from data that is put back
    copies: tuple[DataCopy, ...] = ()
    descents: Mapping[str, Descent] = {}  # by the names of those with the same origin
    elsewhere: tuple[str, ...] = ()  # paths out of reach of the search for kept copies
    of_unknown_owner: str = ""  # unused data that may be its own
    lost_mount: str = ""  # had its data at an earlier look, and it has started empty since

    @property
    def began(self) -> int:
        """Return when its cluster started empty, or 0 if its WAL does not show that."""
        return int(self.origin.began) if self.origin else 0

    def key_of(self, copy: DataCopy) -> str:
        return f"{copy.name} {self.created}"


class PastData(Struct, frozen=True):
    backups: BackupComparison
    starts: tuple[DataStart, ...] = ()
    has_file: bool = False  # so the backups are known to be of this cluster
    noted: tuple[str, ...] = ()  # the keys of the copies that earlier looks have reported
    built_at: float | None = None  # by etcdpilot, on somebody's request
