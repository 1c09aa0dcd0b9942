"""Describes old data that no member uses: what we set aside, and what people renamed."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Mapping
from dataclasses import field
from datetime import datetime
from typing import TYPE_CHECKING

from etcdpilot.libs.values import dataclass

if TYPE_CHECKING:
    from etcdpilot.libs.wal.summary import EntryMark

CLAIM_PREFIX = "pvc/"
SETTING_ASIDE = ("apply", "member", "recover", "repair", "restore", "up", "upkeep")  # commands
# The member may have a host, also an IPv6 address. Then a path, or a claim.
NAME = re.compile(r"([^/]+):(/(?!/).*|pvc/.+|[a-z][a-z0-9.-]*-data-\d+)")


def kept_name(member: str, path: str) -> str:
    """Return the name that commands take for a kept copy. A file of the controller has its path."""
    return f"{member}:{path}" if member else path


def split_name(name: str) -> tuple[str, str] | None:
    """Return the member and the path, or None if this does not name a copy on a host or volume."""
    if (match := NAME.fullmatch(name)) is None:
        return None
    member, path = match.groups()
    return member, posixpath.normpath(path) if "/" in path else CLAIM_PREFIX + path


@dataclass(frozen=True, slots=True)
class KeptCopy:
    """One kept copy. None and "" mean not known."""

    member: str  # beside whose data it lies; empty for a file in the state directory
    path: str  # of the directory or file, or pvc/NAME for a volume claim
    host: str = ""
    time: datetime | None = None  # when it was set aside
    reason: str = ""
    revision: int | None = None
    size: int | None = None  # the bytes that its deletion would free
    cluster_id: str = ""
    problem: str = ""  # why it could not be read
    is_estimate: bool = False  # the revision depends on keys that were not read
    wal: str = ""  # its WAL directory, if that is not below `path`
    parts: tuple[str, ...] = ()  # its folders or files, without links; `path` may have other things
    auth_revision: int | None = None
    last_request: tuple[int, EntryMark] | None = None  # with its index; only beside an estimate

    @property
    def name(self) -> str:
        return kept_name(self.member, self.path)

    @property
    def note(self) -> str:
        """Describe it for a question, in which the bare name of a command would read as advice."""
        is_command = self.reason.partition(" ")[0] in SETTING_ASIDE
        return self.problem or (f"set aside by {self.reason}" if is_command else self.reason)


@dataclass(frozen=True, slots=True)
class KeptCopies:
    """The kept copies of a cluster, newest first, and the places that could not be searched."""

    copies: tuple[KeptCopy, ...] = ()
    unexamined: Mapping[str, str] = field(default_factory=dict)  # the reason, by member

    def plus(self, copies: Iterable[KeptCopy], unexamined: Mapping[str, str]) -> KeptCopies:
        both = sorted((*self.copies, *copies), key=lambda each: each.name)
        both.sort(key=lambda each: -each.time.timestamp() if each.time else 0)
        return KeptCopies(tuple(both), dict(sorted({**self.unexamined, **unexamined}.items())))
