"""Describes old data that no member uses: what we set aside, and what people renamed."""

import hashlib
import posixpath
import re

from msgspec import Struct

CLAIM_PREFIX = "pvc/"
SET_ASIDE = "set aside by etcdpilot"
SETTING_ASIDE = ("apply", "member", "recover", "repair", "restore", "up", "upkeep")  # commands
# The member may have a host, also an IPv6 address. Then a path, or a claim.
NAME = re.compile(r"([^/]+):(/(?!/).*|pvc/.+|[a-z][a-z0-9.-]*-data-\d+)")


def kept_name(member: str, path: str) -> str:
    """Return the name that commands take for a kept copy. A file of the controller has its path."""
    return f"{member}:{path}" if member else path


def short_name(name: str) -> str:
    """Return six digits that stand for a kept copy, on every machine and after it has moved."""
    member, path = split_name(name) or ("", name)
    own = f"{member.partition('@')[0]}:{posixpath.basename(path)}"
    return hashlib.sha256(own.encode(errors="replace")).hexdigest()[:6]


def is_kept_name(name: str) -> bool:
    """Tell whether this names renamed data of a member, also by its path on this machine."""
    return split_name(name) is not None or ".aside-" in posixpath.basename(name)


def label_of(name: str) -> str:
    """Return what a sentence calls a copy. The path of a kept one would fill a line."""
    return f"the kept copy {short_name(name)}" if split_name(name) else name


def split_name(name: str) -> tuple[str, str] | None:
    """Return the member and the path, or None if this does not name a copy on a host or volume."""
    if (match := NAME.fullmatch(name)) is None:
        return None
    member, path = match.groups()
    return member, posixpath.normpath(path) if "/" in path else CLAIM_PREFIX + path


class KeptPlace(Struct, frozen=True):
    """Says where a kept copy lies, and why it is there."""

    member: str  # beside whose data it lies; empty for a file in the state directory
    path: str  # of the directory or file, or pvc/NAME for a volume claim
    host: str = ""
    reason: str = ""
    wal: str = ""  # its WAL directory, if that is not below `path`
    parts: tuple[str, ...] = ()  # its folders or files, without links; `path` may have other things

    @property
    def name(self) -> str:
        return kept_name(self.member, self.path)

    @property
    def command(self) -> str:
        """Name the command that has set it aside, or return "" if no journal says that."""
        return self.reason if self.reason.partition(" ")[0] in SETTING_ASIDE else ""

    @property
    def is_set_aside(self) -> bool:
        """Tell whether etcdpilot has renamed this data of a member, and no person or `destroy`."""
        return bool(self.member and (self.command or self.reason == SET_ASIDE))

    @property
    def note(self) -> str:
        """Describe it for a question, in which the bare name of a command would read as advice."""
        return f"set aside by {self.command}" if self.command else self.reason


NOT_KEPT = KeptPlace("", "")
