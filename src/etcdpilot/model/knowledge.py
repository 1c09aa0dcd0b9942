"""A fact is known, absent or unknown.

"Could not be asked" never counts as "not there": every use has to handle all three cases.
"""

from __future__ import annotations

from typing import Generic, TypeVar

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice
from etcdpilot.model.unreachable import NoAnswer

T_co = TypeVar("T_co", covariant=True)


@dataclass(frozen=True, slots=True)
class Known(Generic[T_co]):
    """The value was read."""

    value: T_co


@dataclass(frozen=True, slots=True)
class Absent:
    """There is no such thing."""


@dataclass(frozen=True, slots=True)
class Unknown:
    """It could not be read. `why` and `remedy` are texts for the user."""

    why: str
    remedy: Advice = ""
    kind: NoAnswer | None = None  # if a member did not answer
