"""What reaches the person, and the units of time. Times are seconds since 1970."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime

HOUR = 3600
DAY = 24 * HOUR
YEAR = 365 * DAY
SILENCE = "silence"  # the event of the outside watcher that misses the heartbeat


def date_of(time):
    return f"{datetime.fromtimestamp(time, UTC):%Y-%m-%d}"


@dataclass(eq=False)
class Message:
    """`document`: the JSON that the command of `upkeep.notify` gets."""

    document: dict

    @property
    def event(self):
        return self.document["event"]

    @property
    def key(self):
        return self.document["key"]

    @property
    def what(self):
        return self.document["what"]

    @property
    def statement(self):
        return f"{self.what}\n{self.document.get('why', '')}"

    @property
    def text(self):
        return f"{self.statement}\n{self.document.get('remedy', '')}"

    @property
    def asks_for_action(self):
        return self.event not in ("recovery", "test")

    def says(self, *patterns):
        """Tell whether it states all of this. A word in its advice does not count."""
        return all(re.search(each, self.statement, re.IGNORECASE) for each in patterns)


def missing_heartbeat():
    """Return the watcher's alarm, with the command that the manual names for it."""
    command = {"argv": ["etcdpilot", "upkeep", "status"], "placeholders": [], "inline": False}
    what = "The heartbeat is missing."
    return Message({"event": SILENCE, "key": SILENCE, "what": what, "commands": [command]})
