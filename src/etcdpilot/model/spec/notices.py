"""Messages of the automatic maintenance to people."""

from __future__ import annotations

from copy import replace
from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Advice
from etcdpilot.model.findings import Severity
from etcdpilot.model.json_values import AwareTime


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
