"""A fact is known, absent or unknown.

"Could not be asked" never counts as "not there": every use has to handle all three cases.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from msgspec import Struct

from etcdpilot.model.advice import Advice
from etcdpilot.model.unreachable import NoAnswer


class Known[T_co](Struct, frozen=True):
    """The value was read."""

    value: T_co


class Absent(Struct, frozen=True):
    """There is no such thing."""


@dataclass(frozen=True, slots=True)
class Unknown:
    """It could not be read. `why` and `remedy` are texts for the user."""

    why: str
    remedy: Advice = ""
    kind: NoAnswer | None = None  # if a member did not answer
    is_api_failure: bool = False  # Kubernetes has failed, which says nothing about a node
    # The part of `why` that names no host, and so is equal for hosts with the same trouble.
    cause: str = field(default="", compare=False)


def known_values[Key, T_co](
    facts: Iterable[tuple[Key, Known[T_co] | Absent | Unknown]],
) -> dict[Key, T_co]:
    """Return a dictionary of those facts that are known, and drop the absent and unknown ones."""
    return {name: fact.value for name, fact in facts if isinstance(fact, Known)}
