"""Notices what happens to a cluster between two looks: new leaders, failed members, alarms."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from etcdpilot.model.state.standing import Standing

if TYPE_CHECKING:
    from etcdpilot.model.reports.status import Status

MOST = 500
CLAUSES = {
    each.word: each.clause
    for each in (Standing.NO_LEADER, Standing.STALLED, Standing.REFUSES_LOGIN)
}


@dataclass(frozen=True, slots=True)
class Happening:
    """`at` in seconds since 1970. `kind` is for people: leader, member, alarm, plan, …"""

    at: float
    kind: str
    what: str
    bad: bool = False
    page: str = ""  # where more about it is


@dataclass
class Watchbook:
    """What was noticed since the server was started; the oldest is dropped."""

    noticed: list[Happening] = field(default_factory=list)
    _before: Status | None = None

    def compare(self, now: Status, at: float) -> None:
        before, self._before = self._before, now
        if before is not None:
            self.noticed = [*self.noticed, *happened(before, now, at)][-MOST:]


def before_it(state: str) -> str:
    return f"its state was: {state}" if state in CLAUSES else f"was {state}"


def happened(before: Status, now: Status, at: float) -> Iterator[Happening]:
    if now.leader != before.leader:
        if now.leader is None:
            yield Happening(
                at, "leader", f"{before.leader} no longer leads, and there is no leader", True
            )
        else:
            former = f", after {before.leader}" if before.leader else ""
            yield Happening(at, "leader", f"{now.leader} leads{former}")
    known = {row.name: row for row in before.members}
    for row in now.members:
        earlier = known.pop(row.name, None)
        if earlier is None:
            yield Happening(at, "member", f"{row.name} joined")
        elif earlier.state != row.state:
            yield Happening(
                at,
                "member",
                f"{row.name} {CLAUSES.get(row.state, f'is {row.state}')}, and {before_it(earlier.state)}",
                row.is_voter and not row.is_fine and row.state != "voting",
            )
        elif earlier.version and row.version and earlier.version != row.version:
            yield Happening(
                at, "member", f"{row.name} runs etcd {row.version}, after {earlier.version}"
            )
    for name in known:
        yield Happening(at, "member", f"{name} left")
    for alarm in sorted({*now.alarms} - {*before.alarms}):
        yield Happening(at, "alarm", f"raised: {alarm}", True)
    for alarm in sorted({*before.alarms} - {*now.alarms}):
        yield Happening(at, "alarm", f"cleared: {alarm}")
