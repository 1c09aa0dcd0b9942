"""Versions of etcd. A version is text that was parsed once: 3.10 is not 3.1."""

from __future__ import annotations

import re
from functools import total_ordering
from typing import Final

PATTERN = re.compile(r"v?(\d{1,4})\.(\d{1,4})\.(\d{1,4})(?:[-+~].*)?")


@total_ordering
class Version:
    """A release of etcd, such as 3.5.30. It is no dataclass, so that JSON gets it as a text."""

    __slots__ = ("major", "minor", "patch")

    def __init__(self, major: int, minor: int, patch: int) -> None:
        self.major: Final = major
        self.minor: Final = minor
        self.patch: Final = patch

    @classmethod
    def parse(cls, text: str) -> Version:
        """Read `3.5.30`, `v3.5.30` or `3.5.30-rc.0`; ValueError for anything else."""
        found = PATTERN.fullmatch(text.strip())
        if found is None:
            raise ValueError(f"{text!r} is not a version of etcd; write it as 3.5.30")
        return cls(*(int(part) for part in found.groups()))

    @property
    def line(self) -> tuple[int, int]:
        """The minor release it belongs to: (3, 5)."""
        return self.major, self.minor

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Version) and (self.line, self.patch) == (other.line, other.patch)

    def __lt__(self, other: Version) -> bool:
        return (self.line, self.patch) < (other.line, other.patch)

    def __hash__(self) -> int:
        return hash((self.major, self.minor, self.patch))

    def __repr__(self) -> str:
        return f"Version(major={self.major}, minor={self.minor}, patch={self.patch})"

    def __str__(self) -> str:
        return f"{self.major}.{self.minor}.{self.patch}"
