"""Finds out whether there was a quorum at each moment of a run. It does not use what etcdpilot
observes.

There is a quorum while a majority of the voters runs and is connected. The processes of the hosts
show which members run. The members themselves report which of them vote (`recorder.py`).
"""

from __future__ import annotations

import json
import threading
import time
from bisect import bisect_right
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from lab.generators.faults.faults import Scene

EVERY = 0.25  # seconds


@dataclass
class ProcessObserver(threading.Thread):
    """Records four times a second which hosts run an etcd that can reach the other members. `seen`
    has the times and the addresses of these hosts."""

    scene: Scene
    seen: list[tuple[float, frozenset[str]]] = field(default_factory=list)

    def __post_init__(self) -> None:
        super().__init__(daemon=True)
        self.over = threading.Event()

    def __hash__(self) -> int:
        return id(self)

    def run(self) -> None:
        hosts = self.scene.site.lab.hosts
        while not self.over.wait(EVERY):
            alive = frozenset(host.address for host in hosts if host.runs("etcd")) - self.scene.cut
            self.seen.append((time.monotonic(), alive))

    def stop(self) -> None:
        self.over.set()
        self.join()


@dataclass(frozen=True, slots=True)
class Told:
    """Which members voted, by time."""

    times: tuple[float, ...]
    voters: tuple[frozenset[str], ...]

    @classmethod
    def read(cls, file: Path, also: dict[str, str]) -> Told:
        """`also` maps second addresses of hosts to their first ones."""
        lines = [json.loads(line) for line in file.read_text().splitlines() if line.endswith("}")]
        voters = (
            frozenset(also.get(address, address) for address in line["voters"]) for line in lines
        )
        return cls(tuple(line["at"] for line in lines), tuple(voters))

    @staticmethod
    def last(file: Path) -> dict[str, Any]:
        """The newest record: the present voters and leader."""
        lines = [line for line in file.read_text().splitlines() if line.endswith("}")]
        return json.loads(lines[-1]) if lines else {"voters": [], "leader": ""}

    def at(self, when: float) -> frozenset[str]:
        """The voters by the last record before this time. Before the first record: those of the
        first one."""
        return (
            self.voters[max(0, bisect_right(self.times, when) - 1)] if self.voters else frozenset()
        )


def quorum_holds(alive: frozenset[str], voters: frozenset[str]) -> bool:
    return bool(voters) and len(alive & voters) >= len(voters) // 2 + 1


def longest_stop(pauses: Iterable[tuple[float, float]], eyes: ProcessObserver, told: Told) -> float:
    """The longest time without an acknowledged write while there was a quorum, in seconds."""
    return max((stop_within(first, last, eyes, told) for first, last in pauses), default=0.0)


def stop_within(first: float, last: float, eyes: ProcessObserver, told: Told) -> float:
    longest, since = 0.0, first
    for when, alive in eyes.seen:
        if first < when < last and not quorum_holds(alive, told.at(when)):
            longest, since = max(longest, when - EVERY - since), when
    return max(longest, last - since)
