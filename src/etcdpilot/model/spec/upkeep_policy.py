"""What the automatic maintenance may change without a person, and what it has changed."""

import re
from collections.abc import Iterable
from copy import replace
from datetime import datetime, timedelta
from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.findings import Severity
from etcdpilot.model.json_values import AwareTime

DAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
WINDOW = re.compile(r"(?:(\w{3})(?:-(\w{3}))? )?([0-9]{2}):([0-9]{2})-([0-9]{2}):([0-9]{2})")
A_DAY = 24 * 60
HISTORY_KEPT = timedelta(days=7)  # a problem that comes back later is a new one
TRIES = 3  # of a repair that is not completed
NEW_VOLUME = "a new volume"  # takes the place of a spare host, for a member in a pod


class Event(Enum):
    PROBLEM = "problem"
    PROPOSAL = "proposal"
    RECOVERY = "recovery"
    TEST = "test"


class NotifySpec(Struct, frozen=True):
    """How messages are sent. Empty: not in this way."""

    command: str = ""  # gets the message as JSON on stdin
    apprise: str = ""  # path of a configuration file of apprise


class Notice(Struct, frozen=True):
    """`key` stays the same while the cause does. `task`: the one that has found a problem."""

    event: Event
    key: str
    what: str
    why: Advice = ""
    remedy: Advice = ""
    task: str = ""
    severity: Severity | None = None  # of a problem, or of what a recovery leaves of it
    deadline: AwareTime | None = None
    at: AwareTime | None = None  # None if it is not known
    count: int = 1  # of the findings in it
    wordings: tuple[str, ...] = ()  # digests of the errors that were sent with this key


class SentNotices(Struct, frozen=True):
    """Problems and proposals that people know of."""

    notices: tuple[Notice, ...] = ()

    def after(self, sent: Notice) -> SentNotices:
        others = tuple(each for each in self.notices if each.key != sent.key)
        has_ended = sent.event is Event.RECOVERY and sent.severity is None
        return replace(self, notices=others if has_ended else (*others, sent))


class Action(Enum):
    """A kind of change. The cluster file lists those that need no person."""

    CERTIFICATES = "certificates"  # renew them
    DEFRAGMENT = "defragment"
    NOSPACE = "nospace"  # free space in a full database
    LEARNERS = "learners"  # remove those that never started
    REPLACE = "replace"  # a member whose host is gone, by one on a spare host

    @property
    def is_limited(self) -> bool:
        """Whether it waits for a time window, and counts for the changes of a day. Renewing
        certificates interrupts nothing, and a late renewal is an outage."""
        return self is not Action.CERTIFICATES

    @property
    def is_repair(self) -> bool:
        """Whether it is made only once for the same problem."""
        return self not in (Action.CERTIFICATES, Action.DEFRAGMENT)


class TimeWindow(Struct, frozen=True):
    """Weekdays, Monday being 0, and minutes since midnight. One that ends before it begins goes on
    after midnight."""

    days: tuple[int, ...]
    begin: int
    end: int

    @classmethod
    def parse(cls, text: str) -> TimeWindow:
        """`Mon-Fri 01:00-05:00`, `Sat 22:00-04:00` or `01:00-05:00`; ValueError for anything
        else."""
        found = WINDOW.fullmatch(text)
        rule = "write DAY HH:MM-HH:MM, such as Mon-Fri 01:00-05:00"
        if not found:
            raise ValueError(f"{text[:60]!a} is not a time window; {rule}")
        names = [name.capitalize() for name in (found[1], found[2]) if name]
        hours, minutes = (int(found[3]), int(found[5])), (int(found[4]), int(found[6]))
        begin, end = (hour * 60 + minute for hour, minute in zip(hours, minutes, strict=True))
        unknown = [name for name in names if name not in DAYS]
        if unknown or max(minutes) > 59 or begin >= A_DAY or end > A_DAY or begin == end:
            raise ValueError(f"{text[:60]!a} is not a time window; {rule}")
        if not names:
            return cls(tuple(range(7)), begin, end)
        first, last = DAYS.index(names[0]), DAYS.index(names[-1])
        return cls(tuple((first + day) % 7 for day in range((last - first) % 7 + 1)), begin, end)

    def contains(self, moment: datetime) -> bool:
        day, minute = moment.weekday(), moment.hour * 60 + moment.minute
        if self.begin < self.end:
            return day in self.days and self.begin <= minute < self.end
        return (day in self.days and minute >= self.begin) or (
            (day - 1) % 7 in self.days and minute < self.end
        )


class UpkeepPolicy(Struct, frozen=True):
    """The section `upkeep` of a cluster file. Everything that is not in `automatic` is only
    proposed."""

    automatic: frozenset[Action] = frozenset({Action.CERTIFICATES, Action.DEFRAGMENT})
    windows: tuple[str, ...] = ()  # as they are written; empty: always
    changes_per_day: int = 5
    spares: tuple[str, ...] = ()  # hosts for members whose own are gone
    repair_after: timedelta = timedelta(minutes=30)  # how long a member must be missing
    notify: NotifySpec | None = None
    heartbeat_file: str = ""  # has the URL of a dead man's switch

    def is_open(self, moment: datetime) -> bool:
        """`moment`: in the time zone of this machine."""
        return not self.windows or any(
            TimeWindow.parse(each).contains(moment) for each in self.windows
        )


class AutomaticChange(Struct, frozen=True):
    """What a proposal contains, and what is carried out. It says all that planning it again
    needs."""

    action: Action
    member: str = ""
    member_id: str = ""  # hex
    host: str = ""  # the spare one
    revision: int = 0  # up to which a full database is compacted; 0: not decided yet

    @property
    def key(self) -> str:
        """Different for every cause: a member that joins again has another ID."""
        return "-".join(part for part in (self.action.value, self.member_id) if part)

    @property
    def title(self) -> str:
        """The problem."""
        match self.action:
            case Action.LEARNERS:
                return f"{self.member} was added, but has not started"
            case Action.REPLACE if self.host == NEW_VOLUME:
                return f"{self.member} has lost its volume, or its node"
            case Action.REPLACE:
                return f"{self.member} does not answer, and its host cannot be reached"
            case Action.CERTIFICATES:
                return "Certificates are about to expire"
            case Action.DEFRAGMENT:
                return "Databases have much free space in them"
            case _:
                return "The database is full"

    @property
    def remedy(self) -> Remedy:
        """For a person, if a repair has not lasted."""
        match self.action:
            case Action.LEARNERS | Action.REPLACE:
                return Remedy(
                    "To see the state of every member, and what to do:", Command("doctor")
                )
            case _:
                return Remedy(
                    "To see which keys take the space, and to make room once more:",
                    Command("top"),
                    Command("repair"),
                )


class MadeChange(Struct, frozen=True):
    """A change that was begun without a person. Without an end, the run was killed or has
    failed."""

    change: AutomaticChange
    began: AwareTime
    ended: AwareTime | None = None


class LastingProblem(Struct, frozen=True):
    """A problem that all runs since this time have found. `change` would repair it."""

    change: AutomaticChange
    since: AwareTime
    looks: int = 1


class ChangeHistory(Struct, frozen=True):
    """What is known between runs about changes that no person makes."""

    changes: tuple[MadeChange, ...] = ()
    problems: tuple[LastingProblem, ...] = ()

    def with_problems(self, found: Iterable[AutomaticChange], now: datetime) -> ChangeHistory:
        """Those that were found now. One that was gone in between begins again."""
        before = {each.change.key: each for each in self.problems}
        problems = []
        for change in found:
            known = before.get(change.key)
            since, looks = (known.since, known.looks + 1) if known else (now, 1)
            problems.append(LastingProblem(change, since, looks))
        return replace(self, problems=tuple(problems))

    def counted(self, now: datetime) -> int:
        """The changes of the last 24 hours that the daily number limits."""
        return sum(
            each.change.action.is_limited and each.began > now - timedelta(days=1)
            for each in self.changes
        )

    def with_begun(self, change: AutomaticChange, now: datetime) -> ChangeHistory:
        return replace(self, changes=(*self.changes, MadeChange(change, now)))

    def with_ended(self, change: AutomaticChange, now: datetime) -> ChangeHistory:
        """The last change was completed."""
        *before, last = self.changes
        assert last.change.key == change.key
        return replace(self, changes=(*before, MadeChange(last.change, last.began, now)))

    def earlier(self, change: AutomaticChange) -> MadeChange | None:
        """The repair of the same problem, after which another one would not help. One that was
        killed or has failed is continued, but only a few times."""
        same = [each for each in self.changes if each.change.key == change.key]
        ended = [each for each in same if each.ended]
        if not change.action.is_repair or not same:
            return None
        return ended[-1] if ended else same[-1] if len(same) >= TRIES else None

    def recent(self, now: datetime) -> ChangeHistory:
        """Without changes of long ago."""
        changes = tuple(each for each in self.changes if each.began > now - HISTORY_KEPT)
        return replace(self, changes=changes)


class Proposal(Struct, frozen=True):
    """A saved plan that waits for a person. `file`: what `apply` takes."""

    change: AutomaticChange
    steps: tuple[str, ...]
    file: str

    @property
    def title(self) -> str:
        """Why it is proposed."""
        return self.change.title
