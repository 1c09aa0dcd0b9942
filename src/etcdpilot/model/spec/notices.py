"""Messages of the automatic maintenance to people."""

from __future__ import annotations

from enum import Enum

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice


class Event(Enum):
    PROBLEM = "problem"
    PROPOSAL = "proposal"
    RECOVERY = "recovery"


@dataclass(frozen=True, slots=True)
class NotifySpec:
    """How messages are sent. Empty: not in this way."""

    command: str = ""  # gets the message as JSON on stdin
    apprise: str = ""  # path of a configuration file of apprise


@dataclass(frozen=True, slots=True)
class Notice:
    """`key` stays the same while the cause does. `task`: the one that has found a problem."""

    event: Event
    key: str
    what: str
    why: Advice = ""
    remedy: Advice = ""
    task: str = ""


@dataclass(frozen=True, slots=True)
class SentNotices:
    """Problems and proposals that people know of."""

    notices: tuple[Notice, ...] = ()

    def after(self, sent: Notice) -> SentNotices:
        others = tuple(each for each in self.notices if each.key != sent.key)
        return SentNotices(others if sent.event is Event.RECOVERY else (*others, sent))
