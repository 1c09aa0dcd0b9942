"""Draws an installation on hosts or in containers, with at most one fault."""

from __future__ import annotations

from copy import replace
from dataclasses import dataclass
from random import Random

from lab.generators.broken import cases
from lab.generators.broken.cases import Case, Mistake, Wishes, possible
from lab.generators.broken.containers import cases as container_cases
from lab.generators.broken.containers.installation import Service, sound_services
from lab.generators.broken.disturbed.faults import IN_CONTAINERS, ON_HOSTS, SOUND, TABLE, Fault
from lab.generators.broken.installation import sound_members
from lab.generators.broken.table import Row
from lab.support.programs import LabError

KINDS = {"none": 6, "outage": 1, "start": 4, "clients": 3, "empty": 2, "restart": 4}
IN_CONTAINERS_SHARE, FIELD_SHARE = 0.25, 0.7  # the second is of those on hosts


@dataclass(frozen=True)
class DisturbedCase(Case):
    fault: Fault = SOUND

    def __str__(self) -> str:
        return f"{super().__str__()} ({self.fault.name})"

    @property
    def kind(self) -> str:
        return self.fault.name.partition("/")[0]

    @property
    def in_containers(self) -> bool:
        return isinstance(self.sound[0], Service)


def draw(seed: int, wishes: Wishes, *, only_containers: bool = False) -> DisturbedCase:
    random = Random(f"disturbed {seed}")
    (name,) = wishes.mistakes or random.choices(list(KINDS), list(KINDS.values()))
    only_hosts = wishes.from_the_field or wishes.design.keys() - {"size", "release"}
    for _ in range(500):
        if only_containers or (not only_hosts and random.random() < IN_CONTAINERS_SHARE):
            design = replace(container_cases.draw_design(random), **wishes.design)
            faults, table, members = IN_CONTAINERS, container_cases.TABLE, sound_services
        else:
            from_the_field = wishes.from_the_field or random.random() < FIELD_SHARE
            design = cases.draw_design(random, replace(wishes, from_the_field=from_the_field))
            faults, table, members = ON_HOSTS, cases.ROWS, sound_members
        fitting = [x for x in (SOUND, *faults) if x.name.startswith(name) and x.fits(design)]
        if not fitting:
            continue
        fault = random.choice(fitting)
        copies = (members(design) for _ in range(3))
        case = DisturbedCase(seed, design, fault.moment, *copies, [], fault)
        if fault is SOUND:
            return case
        if rows := possible(fault.mistake, design, fault.moment, (*table, *TABLE)):
            row, subjects = random.choice(rows)
            on = wishes.on if wishes.on in fault.on else random.choice(fault.on)
            places = range(design.size) if on == "all" else [random.randrange(design.size)]
            case.mistakes.append(plant(case, row, random.choice(subjects), list(places)))
            return case
    raise LabError(f"no such installation can have {name}: see --disturb --list")


def plant(case: DisturbedCase, row: Row, subject: str, places: list[int]) -> Mistake:
    if not case.in_containers:
        return cases.plant(case, row, subject, places)
    services = [case.members[each] for each in places]
    return Mistake(row, subject, {each.name: row.plant(each, subject) for each in services})
