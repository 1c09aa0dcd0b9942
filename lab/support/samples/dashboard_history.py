"""The dashboard's history after 30 days, with every tier and the events at their limit."""

from __future__ import annotations

import math
import random
import sqlite3
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from etcdpilot.features.dashboard import history
from etcdpilot.features.dashboard.history import MeasuredValues
from etcdpilot.features.dashboard.noticed_changes import Happening


def reading_at(at: float, member: str, chance: random.Random) -> MeasuredValues:
    load = 1.2 + math.sin(at / history.DAY * 2 * math.pi)
    size = 2e7 + 8 * (at % history.KEPT_SECONDS)
    return MeasuredValues(
        at,
        member,
        fsync=0.001 * chance.lognormvariate(1, 0.4),
        backend_commit=0.002 * chance.lognormvariate(1, 0.4),
        read=0.001 * chance.lognormvariate(0, 0.3),
        requests=200 * load * chance.uniform(0.9, 1.1),
        writes=40 * load,
        cpu=0.1 * load * chance.uniform(0.9, 1.1),
        memory=4e7 + size * chance.uniform(1.4, 1.5),
        size=size,
        used=0.7 * size,
        revision=1,
    )


def fill_history(
    path: Path, members: Sequence[str], now: float, events: int = history.MOST_EVENTS
) -> None:
    chance = random.Random(1)
    rows = [
        (step, *reading_at(at, member, chance))
        for step, kept in history.TIERS
        for at in range(int(now - kept) // step * step, int(now), step)
        for member in members
    ]
    times = sorted(chance.uniform(now - history.KEPT_SECONDS, now) for _ in range(events))
    made = [
        Happening(at, "leader", f"{name} is the leader", members=(name,))
        for at in times
        for name in [chance.choice(members)]
    ]
    history.StoredHistory(path).add(*made)
    with closing(sqlite3.connect(path)) as db, db:
        places = ", ".join("?" * len(rows[0]))
        db.executemany(f"INSERT OR REPLACE INTO readings VALUES ({places})", rows)
