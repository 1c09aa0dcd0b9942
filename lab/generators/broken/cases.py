"""Draws a case from a seed: a design, its mistakes, and the truth about them.

It draws a kind, then a row of that kind, then a subject. The weights follow how many ways to go
wrong each kind has. They must never follow what etcdpilot can find or repair.
"""

from __future__ import annotations

from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from random import Random

from lab.generators.broken import host_mistakes, option_mistakes
from lab.generators.broken.installation import (
    DIRECTORIES,
    FIELD_LAYOUTS,
    PLAIN_LAYOUTS,
    RELEASES,
    ROUTES,
    Design,
    Member,
    sound_members,
)
from lab.generators.broken.table import FIRST, LATER, Clue, Row, Scene
from lab.hosts.etcd_binaries import DEBIAN_RELEASE
from lab.support.programs import LabError

ROWS = (*option_mistakes.TABLE, *host_mistakes.TABLE)
KINDS = {
    "option": 40,
    "file": 15,
    "address": 13,
    "port": 8,
    "data": 8,
    "unit": 7,
    "limit": 5,
    "binary": 4,
}
SOUND = "none"


@dataclass(frozen=True)
class Wishes:
    """What is not left to the seed. `mistakes` has the beginning of the name of each."""

    mistakes: tuple[str, ...] = ()
    design: dict[str, object] = field(default_factory=dict)
    moment: str | None = None
    on: str | None = None
    from_the_field: bool = False


@dataclass(frozen=True)
class Mistake:
    row: Row
    subject: str
    clues: dict[str, Clue]  # by the names of the members that have it

    def __str__(self) -> str:
        return f"{self.row.name}/{self.subject} on {','.join(self.clues)}"


@dataclass(frozen=True)
class Case:
    seed: int
    design: Design
    moment: str
    sound: list[Member]
    earlier: list[Member]  # runs and gets keys first, if the moment is LATER
    members: list[Member]  # with the mistakes
    mistakes: list[Mistake]

    def __str__(self) -> str:
        return f"{self.design}, {self.moment}: {' + '.join(map(str, self.mistakes)) or 'sound'}"

    @property
    def kind(self) -> str:
        if len(self.mistakes) == 1:
            return self.mistakes[0].row.kind
        return "two" if self.mistakes else SOUND

    @property
    def affected(self) -> set[str]:
        return {name for each in self.mistakes for name in each.clues}

    @property
    def without_data(self) -> set[str]:
        return {name for each in self.mistakes if each.row.spoils_data for name in each.clues}

    @property
    def may_rejoin(self) -> set[str]:
        """List the members for which it may not be enough to correct the mistake. A first start
        can write wrong options into the data."""
        if self.moment == FIRST:
            return self.affected
        strayed = {name for x in self.mistakes if x.row.spoils_membership for name in x.clues}
        return strayed | self.without_data


def draw(seed: int, wishes: Wishes) -> Case:
    """Draw a case. Every twentieth seed is sound, and a fifth of the others has two mistakes."""
    random = Random(seed)
    count = 0 if seed % 20 == 0 else random.choices((1, 2), (4, 1))[0]
    kinds = random.choices(list(KINDS), list(KINDS.values()), k=count)
    names = [each for each in wishes.mistakes or kinds if each != SOUND]
    for _ in range(200):
        design = draw_design(random, wishes)
        moment = wishes.moment or random.choices((FIRST, LATER), (2, 3))[0]
        choices = [possible(name, design, moment) for name in names]
        if all(choices):
            break
    else:
        raise LabError(f"no such installation can have {' and '.join(names)}: see --list")
    case = Case(seed, design, moment, *(sound_members(design) for _ in range(3)), [])
    for rows in choices:
        row, subjects = random.choice(rows)
        subject = random.choice(subjects)
        on = wishes.on or random.choices(("one", "all"), (2, 1))[0]
        places = range(design.size) if on == "all" else [random.randrange(design.size)]
        # A second mistake in one subject could undo the first.
        if all(each.subject != subject for each in case.mistakes):
            case.mistakes.append(plant(case, row, subject, list(places)))
    return case


def draw_design(random: Random, wishes: Wishes) -> Design:
    design = Design(
        layout=random.choice(FIELD_LAYOUTS if wishes.from_the_field else PLAIN_LAYOUTS),
        size=random.choice((1, 3, 3)),
        tls=random.random() < 0.5,
        release=random.choice(RELEASES),
        listens_everywhere=random.random() < 0.3,
        tuned=random.random() < 0.3,
        service_type=random.choice(("notify", "notify", "simple")),
        restart=random.choice(("on-failure", "on-failure", "always", "no")),
    )
    if wishes.from_the_field:
        (directory,) = random.choices(DIRECTORIES, (3, 2, 1, 1))
        (route,) = random.choices(ROUTES, (5, 2, 1))
        design = replace(design, directory=directory, route=route)
    design = replace(design, **wishes.design)
    if design.layout == "package" and "release" not in wishes.design:
        return replace(design, release=DEBIAN_RELEASE)
    return design


def possible(
    name: str, design: Design, moment: str, table: Sequence[Row] = ROWS
) -> list[tuple[Row, list[str]]]:
    """List the rows and subjects with this name that the installation can have."""
    rows = []
    beginning = "/".join(name.split("/")[:2])
    for row in (each for each in table if fnmatchcase(f"{each.name}/", f"{beginning}/*")):
        if moment not in row.moments or (row.needs_neighbour and design.size == 1):
            continue
        subjects = [x for x in row.subjects(design) if fnmatchcase(f"{row.name}/{x}/", f"{name}/*")]
        if subjects:
            rows.append((row, subjects))
    return rows


def plant(case: Case, row: Row, subject: str, places: list[int]) -> Mistake:
    clues = {}
    for place in places:
        member = case.members[place]
        neighbour = case.sound[(place + 1) % case.design.size]
        scene = Scene(
            member, case.sound[place], neighbour, case.earlier, case.moment, Random(f"{case.seed}")
        )
        clues[member.name] = row.plant(scene, subject)
    return Mistake(row, subject, clues)
