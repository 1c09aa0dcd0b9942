"""What a row of the tables of mistakes is, and how it says what a diagnosis must name."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from random import Random

from lab.generators.broken.installation import Design, Member

FIRST, LATER = "first", "later"  # before the first start, or when the cluster has keys


@dataclass(frozen=True)
class Clue:
    """Two patterns that a diagnosis must match: the thing, and what is wrong with it. The second
    is for things that a vague finding would mention too, such as the data directory."""

    thing: str
    defect: str = ""


@dataclass(frozen=True)
class Scene:
    """Where a mistake is planted."""

    member: Member  # what is installed with the mistake
    sound: Member  # the same without mistakes
    neighbour: Member  # the next member, without mistakes
    earlier: list[Member]  # what ran before
    moment: str
    random: Random  # draws the same for each member


Plant = Callable[[Scene, str], Clue]
Subjects = Callable[[Design], Iterable[str]]


@dataclass(frozen=True)
class Row:
    """One way to go wrong, such as `option/missing`, and the subjects to which it can happen."""

    name: str
    subjects: Subjects
    plant: Plant
    moments: tuple[str, ...] = (FIRST, LATER)
    needs_neighbour: bool = False
    spoils_data: bool = False  # no correction of a file brings the member's data back
    spoils_membership: bool = False  # the keys are there, but the member list must be rewritten

    @property
    def kind(self) -> str:
        return self.name.partition("/")[0]


class Table(list[Row]):
    def row(self, name: str, subjects: Subjects | Iterable[str], **traits: object):
        """Add the decorated function as a row."""

        def add(plant: Plant) -> Plant:
            listed = subjects if callable(subjects) else lambda _: subjects
            self.append(Row(name, listed, plant, **traits))
            return plant

        return add


def literal(*texts: str) -> str:
    """Match any of these texts, but not as a part of a longer name, path or number."""
    return "|".join(rf"(?<![\w]){re.escape(each)}(?![\w-]|\.\w)" for each in texts)


def option(*names: str) -> str:
    """Match any of these options as a flag, a variable or a key. One that is also a plain word,
    such as `name`, must be marked as an option."""

    def pattern(name: str) -> str:
        if name.isalpha():
            return rf"(?:(?<!\w)-|ETCD_|`){name}(?![\w-])|(?<![\w-])(?<!\w ){name}[:=]"
        return rf"(?<![\w-])(?:--?|ETCD_)?{re.sub('[-_]', '[-_]', name)}(?![\w-])"

    return "|".join(map(pattern, names))


def either(*patterns: str) -> str:
    return "|".join(filter(None, patterns))
