"""Draws a team's cluster, and what happens to it in which hour."""

import random
from copy import replace
from dataclasses import dataclass
from typing import NamedTuple

from lab.generators.years.faults import FAULTS
from lab.generators.years.messages import DAY, HOUR, YEAR
from lab.generators.years.projects import PROJECTS

EVENTS = FAULTS | PROJECTS
OVERLAPPING = 0.35  # of the events follow another one within 30 hours


@dataclass(frozen=True)
class Setup:
    members: int = 3
    tls: str = "own"  # given: the company issues all certificates
    ca_years: int = 10
    leaf_days: int = 365
    client: str = "copied"  # moved: no file stays here; in place: it reads these very files
    auth: bool = False
    consumer: bool = False
    second_store: bool = False
    keeps_few: bool = True  # or else the retention is the one that `init` writes
    cron: bool = False


class DrawnEvent(NamedTuple):
    after: int  # seconds since the life began
    name: str
    pick: int  # chooses the member, the store or the kind of typo


@dataclass(frozen=True)
class Fate:
    seed: int
    setup: Setup
    seconds: float
    events: tuple[DrawnEvent, ...] = ()


def draw_setup(chance):
    setup = Setup(
        members=chance.choice((3,) * 7 + (5,)),
        ca_years=chance.choice((10, 10, 4, 3)),
        leaf_days=chance.choice((365, 365, 365, 365, 730, 180)),
        client=chance.choice(("copied", "copied", "moved", "in place")),
        auth=chance.random() < 0.3,
        consumer=chance.random() < 0.25,
        second_store=chance.random() < 0.25,
        keeps_few=chance.random() < 0.85,
        cron=chance.random() < 0.15,
    )
    if chance.random() < 0.15:
        return replace(setup, tls="given", client="", consumer=False)
    return setup


def draw(seed, years=5.0, names=()):
    """Draw up to six events, of which none begins in one drawn fifth of the life. With `names`,
    just these happen, from the third day on, and overlap."""
    chance, seconds = random.Random(f"years {seed}"), years * YEAR
    setup = draw_setup(chance)
    while not all(EVENTS[name].fits(setup) for name in names):
        setup = draw_setup(chance)
    if names:
        times = [2 * DAY + chance.randrange(30) * HOUR for _ in names]
    else:
        possible = [name for name, kind in EVENTS.items() if kind.fits(setup)]
        names = chance.choices(possible, k=chance.randint(2, 6))
        times = draw_times(chance, len(names), seconds)
    pairs = zip(sorted(times), names, strict=True)
    events = tuple(DrawnEvent(time, name, chance.randrange(60)) for time, name in pairs)
    return Fate(seed, setup, seconds, events)


def draw_times(chance, count, seconds):
    fifths, times = chance.sample(range(5), 4), []
    for _ in range(count):
        if times and chance.random() < OVERLAPPING:
            times.append(times[-1] + chance.randrange(30) * HOUR)
        else:
            times.append(int((chance.choice(fifths) + chance.random()) * seconds / 5))
    return times
