"""Describes old data that no member uses: what we set aside, and what people renamed."""

from collections.abc import Mapping
from dataclasses import field
from datetime import datetime

from etcdpilot.libs.values import dataclass


def kept_name(member: str, path: str) -> str:
    """Return the name that commands take for a kept copy. A file of the controller has its path."""
    return f"{member}:{path}" if member else path


@dataclass(frozen=True, slots=True)
class KeptCopy:
    """One kept copy. None and "" mean not known."""

    member: str  # beside whose data it lies; empty for a file in the state directory
    path: str  # of the directory or file, or the name of a volume claim
    host: str = ""
    time: datetime | None = None  # when it was set aside
    reason: str = ""
    revision: int | None = None
    size: int | None = None  # the bytes that its deletion would free
    cluster_id: str = ""
    problem: str = ""  # why it could not be read

    @property
    def name(self) -> str:
        return kept_name(self.member, self.path)


@dataclass(frozen=True, slots=True)
class KeptCopies:
    """The kept copies of a cluster, newest first, and the places that could not be searched."""

    copies: tuple[KeptCopy, ...] = ()
    unexamined: Mapping[str, str] = field(default_factory=dict)  # the reason, by member
