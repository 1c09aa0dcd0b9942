"""The owner of the lock on a cluster, and what that command is doing."""

import re
from dataclasses import dataclass, field
from datetime import datetime

from msgspec import Struct

PROGRESS = re.compile(r"(\d+)/(\d+) (.+)")
SINCE = re.compile(r", since (\S+)$")


@dataclass(frozen=True, slots=True)
class Progress:
    """The step that a command is carrying out: its number, how many steps there are, and what it
    does."""

    number: int
    total: int
    step: str
    stopped: tuple[str, ...] = field(default=(), compare=False)  # members; only a lease has them

    @classmethod
    def parse(cls, text: str, stopped: str = "") -> Progress | None:
        """What `line` has written; None for anything else."""
        match = PROGRESS.fullmatch(printable(text.strip()))
        names = tuple(printable(stopped).split())
        return cls(int(match[1]), int(match[2]), match[3], names) if match else None

    @property
    def line(self) -> str:
        return printable(f"{self.number}/{self.total} {self.step}")

    def __str__(self) -> str:
        return f"step {self.number}/{self.total} '{self.step}'"


class RunningChange(Struct, frozen=True):
    """A command of ours that is at work, and the members that it keeps out of service."""

    command: str
    step: int
    steps: int
    stopped: frozenset[str] = frozenset()

    def __str__(self) -> str:
        return f"`{self.command}` is running, at step {self.step} of {self.steps}"


# The command that holds the lock may wait for an answer in another terminal.
QUESTION = "If it waits for an answer, answer it there, or press Ctrl-C there."
STOPPED = (
    "This command has lost its lock on the cluster and has stopped. Nothing was changed after that."
)
UNCONFIRMED = "This command could not confirm its lock on the cluster and has stopped. Nothing was changed after that."
CONTINUE = "Run the same command again: it continues from the current state."


class Holder(Struct, frozen=True):
    """`owner`: one line with the command, its process and the time. `silent`: seconds since the
    last renewal."""

    owner: str
    silent: int = 0
    progress: Progress | None = None

    @classmethod
    def parse(cls, silent: str, owner: str, progress: str) -> Holder:
        """From three lines that were read on a host."""
        seconds = int(silent) if silent.isdecimal() else 0
        return cls(
            printable(owner.strip()) or "a command that has just started",
            seconds,
            Progress.parse(progress),
        )

    @property
    def command(self) -> str:
        return self.owner.partition(", process ")[0]

    def held_for(self, now: datetime) -> str:
        """`41 s`; empty when the owner does not say since when it has held the lock."""
        match = SINCE.search(self.owner)
        try:
            return (
                duration((now - datetime.fromisoformat(match[1])).total_seconds()) if match else ""
            )
        except ValueError, TypeError:
            return ""


class Controller(Struct, frozen=True):
    """The machine that manages a cluster. `name`: its host name, and since when."""

    generation: int = 0
    id: str = "-"
    name: str = "the first machine"

    def line(self, cluster_id: str) -> str:
        """As it is noted on the hosts. The cluster ID tells a new cluster of the same name
        apart."""
        return printable(f"{self.generation} {cluster_id or '-'} {self.id} {self.name}")


def is_superseded(noted: str, own: str) -> bool:
    """Whether the noted controller has taken over from the `own` one. Both are lines; the same
    comparison is in `hosts/lock_on_host.py` as a shell script."""
    there, here = noted.split(" ", 3), own.split(" ", 3)
    if len(there) < 4 or len(here) < 4 or not there[0].isdecimal() or there[1] != here[1]:
        return False
    return int(there[0]) >= int(here[0]) and there[2] != here[2]


class Superseded(Struct, frozen=True):
    """Another machine has taken over the management of the cluster. `by`: its name."""

    by: str


class Ours(Struct, frozen=True):
    """This command has the lock. `before`: the previous owner that had stopped, if any."""

    before: Holder | None = None


class HeldBy(Struct, frozen=True):
    """Another command has the lock."""

    holder: Holder


class Free(Struct, frozen=True):
    """There is no lock: the host has restarted, or another command has taken it over and ended."""


LockState = Ours | HeldBy | Free | Superseded


def printable(text: str) -> str:
    """In one line, without control characters."""
    return "".join(each if each.isprintable() else " " for each in text)


def duration(seconds: float) -> str:
    """`41 s` or `12 min`."""
    return f"{max(0, seconds):.0f} s" if seconds < 120 else f"{seconds / 60:.0f} min"
