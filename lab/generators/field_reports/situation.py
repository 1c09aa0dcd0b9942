"""What a situation consists of, and when a finding names its cause."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from lab.generators.field_reports.cluster import Cluster
from lab.generators.field_reports.machine import Machine

# A function that breaks a cluster returns how the user runs `doctor`: without options on the
# machine of a member, or with these options.
Asking = Machine | tuple[str, ...]
Recreate = Callable[[Cluster], Awaitable[Asking]]


@dataclass(frozen=True)
class Cause:
    """A finding names the cause if it has one of the `codes`, or if `words` match what it states.

    The remedy does not count, because a list of things to check is no diagnosis. Neither does the
    error that the user has already seen.
    """

    codes: tuple[str, ...] = ()
    words: str = ""  # a regular expression
    member: str = ""  # that the finding must name too

    def is_named_by(self, finding: Mapping[str, Any]) -> bool:
        stated = f"{finding['what']} {finding['why']}"
        has_words = bool(self.words and re.search(self.words, stated, re.IGNORECASE | re.DOTALL))
        has_member = self.member in f"{finding['where']} {finding['what']}"
        return (finding["rule"] in self.codes or has_words) and has_member


@dataclass(frozen=True)
class Situation:
    name: str
    source: str
    cause: Cause
    recreate: Recreate


def reported(source: str, cause: Cause) -> Callable[[Recreate], Situation]:
    """Turns a function into a situation with its name."""
    return lambda recreate: Situation(recreate.__name__.replace("_", "-"), source, cause, recreate)
