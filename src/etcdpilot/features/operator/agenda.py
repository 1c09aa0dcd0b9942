"""Decides which clusters get a round, and when. No I/O: the time is an argument."""

from dataclasses import dataclass, field
from math import inf

from msgspec import Struct

IDLE_SECONDS = 60.0  # at least, between two rounds of a cluster that needs nothing
IDLE_SHARE = 0.04  # of a core, for all such rounds together: with many clusters they are rarer
FIRST_RETRY, LAST_RETRY = 2.0, 120.0
SETTLE_SECONDS = 1.0  # after a change of a pod, because more of them follow
# A round that takes longer than this waits for something, so it no longer counts as one of BUSY.
WAITS_AFTER = 5.0
# The same for starting rounds that are merely due. Rounds are also slow when the machine or the API
# server is overloaded. More of them would then time out, be repeated, and keep it overloaded.
HANGS_AFTER = 60.0
BUSY, MOST = 4, 24
RECORDER_RETRY = 15.0


class RoundOrder(Struct, frozen=True):
    """`folder` is for the files of all clusters. `image`: that of etcdpilot, for their pods."""

    key: str
    folder: str
    image: str
    context: str = ""
    records: bool = False  # it is no round, but the recorder of `backup.stream`


class RoundResult(Struct, frozen=True):
    """`settled`: nothing is left to do or to wait for. `due_in`: seconds until the next
    maintenance. `cpu`: the seconds of processor time that the round has taken."""

    settled: bool = False
    changed: bool = False
    is_gone: bool = False
    due_in: float = inf
    cpu: float = 0.0
    has_reported: bool = False  # it has brought the status up to date


@dataclass(slots=True)
class AgendaEntry:
    due: float
    began: float | None = None  # while its round runs
    retry: float = FIRST_RETRY
    cost: float = 0.0  # of its last round that had nothing to do
    is_urgent: bool = False  # something has happened, so it goes before mere timers
    is_idle: bool = False  # its last round has left nothing to do, and nothing has happened since
    is_deleted: bool = False


@dataclass(slots=True)
class Agenda:
    """Schedules the rounds of each cluster, by `NAMESPACE/NAME`, never two at a time."""

    entries: dict[str, AgendaEntry] = field(default_factory=dict)

    def add(self, key: str, now: float) -> None:
        """A resource that nothing is known against."""
        self.entries.setdefault(key, AgendaEntry(now)).is_deleted = False

    def wake(self, key: str, when: float, *, anew: bool = False) -> None:
        """`anew`: a person has changed the resource, so earlier failures say nothing."""
        if entry := self.entries.get(key):
            entry.due, entry.is_urgent, entry.is_idle = min(entry.due, when), True, False
            entry.retry = FIRST_RETRY if anew else entry.retry

    def forget(self, key: str) -> None:
        if (entry := self.entries.get(key)) and entry.began is not None:
            entry.is_deleted = True
        else:
            self.entries.pop(key, None)

    def start(self, now: float) -> list[str]:
        """The clusters whose rounds begin now."""
        running = [each.began for each in self.entries.values() if each.began is not None]
        busy = sum(now - began < WAITS_AFTER for began in running)
        free = max(0, min(BUSY - busy, MOST - len(running)))
        due = sorted(
            (not entry.is_urgent, entry.due, key)
            for key, entry in self.entries.items()
            if entry.began is None and entry.due <= now
        )
        idle = [key for *_, key in due if self.entries[key].is_idle]
        waiting = set(idle[self._room_for_idle(now) :])
        due = [each for each in due if each[2] not in waiting]
        unhurried = BUSY - sum(now - began < HANGS_AFTER for began in running)
        starting = [
            key
            for place, (can_wait, _, key) in enumerate(due[:free])
            if not can_wait or place < unhurried
        ]
        for key in starting:
            entry = self.entries[key]
            entry.began, entry.due, entry.is_urgent = now, inf, False
        return starting

    def _room_for_idle(self, now: float) -> int:
        """Idle clusters take turns, because each round needs the memory of a process."""
        running = (x.began for x in self.entries.values() if x.is_idle and x.began is not None)
        return 0 if any(now - began < WAITS_AFTER for began in running) else 1

    def finish(self, key: str, result: RoundResult, now: float) -> None:
        entry = self.entries[key]
        entry.began, entry.is_idle = None, result.settled and not entry.is_urgent
        if entry.is_deleted:
            del self.entries[key]
            return
        if result.settled:
            entry.cost = entry.cost if result.changed and entry.cost else result.cpu
            pause, entry.retry = self.idle_seconds, FIRST_RETRY
        else:
            pause, entry.retry = entry.retry, min(2 * entry.retry, LAST_RETRY)
        entry.due = min(entry.due, now + min(pause, max(result.due_in, FIRST_RETRY)))

    @property
    def idle_seconds(self) -> float:
        """Clusters that have had no round yet are expected to cost as much as the others."""
        costs = sorted(each.cost for each in self.entries.values() if each.cost)
        usual = costs[len(costs) // 2] if costs else 0.0
        return max(IDLE_SECONDS, usual * len(self.entries) / IDLE_SHARE)

    def pause(self, now: float) -> float:
        """Seconds until `start` may have something to start."""
        waiting = [each.due for each in self.entries.values() if each.began is None]
        first = min(waiting, default=inf) - now
        return min(first, IDLE_SECONDS) if first > 0 else 1.0


@dataclass(slots=True)
class RecorderAgenda:
    """Keeps one recorder running for each cluster that wants one. A recorder ends by itself."""

    wanted: set[str] = field(default_factory=set)
    not_before: dict[str, float] = field(default_factory=dict)  # infinite while it runs

    def start(self, now: float) -> list[str]:
        self.not_before = {key: when for key, when in self.not_before.items() if when > now}
        due = sorted(self.wanted - self.not_before.keys())
        self.not_before |= dict.fromkeys(due, inf)
        return due

    def finish(self, key: str, result: RoundResult, now: float) -> None:
        self.not_before[key] = now + (0 if result.settled else RECORDER_RETRY)

    def pause(self, now: float) -> float:
        return max(0.0, min(self.not_before.values(), default=inf) - now)
