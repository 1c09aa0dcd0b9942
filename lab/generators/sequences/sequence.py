"""A sequence of commands and faults, as values and as text.

    etcd 3.5.37
    members 3
    with auth
    member add etcd-3
      before step 2: kill etcd-1
      at 300 ms: suspend etcd-0 2000 ms
    upgrade 3.6.18
      in step 4 + 50 ms: kill controller

The first lines describe the cluster. `with auth`, `without tls`, `adopted LAYOUT` and
`without file LAYOUT` are optional.

Each command has a line. Below it are the faults that begin while it runs, each with its moment.
Steps have the numbers that the command prints. `before step 2`: step 2 was announced, but has not
begun. `after step 2`: it is done, but this is not recorded yet. `at 300 ms`: 300 ms after the start
of the command. After `draft`, the next command finds an edit in the cluster file that is not
applied.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from copy import replace
from dataclasses import dataclass, field

Words = tuple[str, ...]
MOMENT = re.compile(r"(?:(before|in|after) step (\d+)(?: \+ (\d+) ms)?|at (\d+) ms)")
MOST_MEMBERS = 6
# The releases to which a cluster can change from each release: newer ones, and older ones if etcd
# supports the downgrade.
NEXT_RELEASES: dict[str, Words] = {
    "3.4.23": ("3.5.30", "3.5.37"),
    "3.5.16": ("3.5.37",),
    "3.5.30": ("3.5.37",),  # before 3.6, a cluster must run 3.5.32 or newer
    "3.5.37": ("3.6.18",),
    "3.6.18": ("3.7.5", "3.5.37"),
    "3.7.5": ("3.6.18",),
}


@dataclass(frozen=True, slots=True)
class Moment:
    """When a fault begins. `side`: `before`, `in` or `after` the step with this number, or `at` for
    a time after the start of the command."""

    side: str
    step: int = 0
    milliseconds: int = 0

    def __str__(self) -> str:
        if self.side == "at":
            return f"at {self.milliseconds} ms"
        later = f" + {self.milliseconds} ms" if self.milliseconds else ""
        return f"{self.side} step {self.step}{later}"

    @classmethod
    def parse(cls, text: str) -> Moment:
        match = MOMENT.fullmatch(text)
        if match is None:
            raise ValueError(f"not a moment: {text}")
        if match[4]:
            return cls("at", 0, int(match[4]))
        return cls(match[1], int(match[2]), int(match[3] or 0))


@dataclass(frozen=True, slots=True)
class Fault:
    moment: Moment
    words: Words

    def __str__(self) -> str:
        return f"  {self.moment}: {' '.join(self.words)}"


@dataclass(frozen=True, slots=True)
class Command:
    words: Words
    faults: tuple[Fault, ...] = ()

    def __str__(self) -> str:
        return "\n".join([" ".join(self.words), *map(str, self.faults)])


@dataclass(frozen=True, slots=True)
class Variant:
    """`adopted` or `without_file` is a key of `places.LAYOUTS`, if somebody else has built it."""

    tls: bool = True
    auth: bool = False
    adopted: str = ""
    without_file: str = ""

    def lines(self) -> Iterator[str]:
        if self.adopted:
            yield f"adopted {self.adopted}"
        if self.without_file:
            yield f"without file {self.without_file}"
        if not self.tls:
            yield "without tls"
        if self.auth:
            yield "with auth"


@dataclass(frozen=True, slots=True)
class Sequence:
    release: str
    members: int
    commands: tuple[Command, ...]
    variant: Variant = field(default_factory=Variant)

    def __str__(self) -> str:
        cluster = (f"etcd {self.release}", f"members {self.members}", *self.variant.lines())
        return "\n".join([*cluster, *map(str, self.commands)]) + "\n"

    @classmethod
    def parse(cls, text: str) -> Sequence:
        release, members, commands = "", 0, list[Command]()
        variant = Variant()
        for line in text.splitlines():
            if not line.strip() or line.startswith("#"):
                continue
            if line.startswith(" "):
                moment, _, happens = line.strip().partition(": ")
                fault = Fault(Moment.parse(moment), tuple(happens.split()))
                commands[-1] = replace(commands[-1], faults=(*commands[-1].faults, fault))
                continue
            match line.split():
                case ["etcd", release]:
                    pass
                case ["members", number]:
                    members = int(number)
                case ["adopted", layout]:
                    variant = replace(variant, adopted=layout)
                case ["without", "file", layout]:
                    variant = replace(variant, without_file=layout)
                case ["without", "tls"]:
                    variant = replace(variant, tls=False)
                case ["with", "auth"]:
                    variant = replace(variant, auth=True)
                case words:
                    commands.append(Command(tuple(words)))
        return cls(release, members, tuple(commands), variant)


@dataclass(frozen=True, slots=True)
class ExpectedState:
    """What the user has agreed to so far: the members, the release, options and users."""

    members: frozenset[str]
    release: str
    variant: Variant
    options: dict[str, str] = field(default_factory=dict)
    users: frozenset[str] = frozenset()  # that were added during the sequence

    @classmethod
    def at_first(cls, sequence: Sequence) -> ExpectedState:
        members = frozenset(f"etcd-{number}" for number in range(sequence.members))
        return cls(members, sequence.release, sequence.variant)

    def after(self, words: Words) -> ExpectedState | None:
        """What is agreed after the user has confirmed this command. None if the command is not
        possible now."""
        match words:
            case ("member", "add", name):
                if name in self.members or len(self.members) >= MOST_MEMBERS:
                    return None
                return replace(self, members=self.members | {name})
            case ("member", "remove", name):
                if name not in self.members or len(self.members) == 1:
                    return None
                return replace(self, members=self.members - {name})
            case ("member", "replace", name):
                # With one or two members, none can be lost before its replacement has joined.
                return self if name in self.members and len(self.members) > 2 else None
            case ("member", "move-leader" | "update", name):
                return self if name in self.members else None
            case ("upgrade", release):
                possible = release in NEXT_RELEASES.get(self.release, ())
                return replace(self, release=release) if possible else None
            case ("set", option, value):
                return replace(self, options={**self.options, option: value})
            case ("user", name):
                possible = self.variant.auth and name not in self.users
                return replace(self, users=self.users | {name}) if possible else None
            case ("password", _):
                return self if self.variant.auth else None
            case ("pki", *_):
                return self if self.variant.tls else None
            case ("decline", *declined):
                return self if self.after(tuple(declined)) else None
            case ("recover", "quorum"):
                return self if len(self.members) > 1 else None
            case _:
                return self

    def after_all(self, command: Command) -> ExpectedState | None:
        """What is agreed after the command, and after all that the user did while it ran."""
        agreed = self.after(command.words)
        for fault in command.faults:
            if agreed is not None and fault.words[0] in ("also", "edit"):
                agreed = agreed.after(changes(fault.words)) or agreed
        return agreed


def changes(words: Words) -> Words:
    """The command that has the same effect as this fault. `also COMMAND` runs another command at
    the same time, `edit OPTION VALUE` changes an option in the cluster file."""
    return words[1:] if words[0] == "also" else ("set", *words[1:])


def shorter(sequence: Sequence) -> Iterator[Sequence]:
    """Simpler sequences: first those without one of the commands, then those without one of the
    faults, or with a simpler moment."""
    commands = sequence.commands
    for place in reversed(range(len(commands))):
        yield replace(sequence, commands=(*commands[:place], *commands[place + 1 :]))
    for place, command in enumerate(commands):
        for index, fault in enumerate(command.faults):
            before, after = command.faults[:index], command.faults[index + 1 :]
            yield with_faults(sequence, place, (*before, *after))
            if fault.moment.side == "in" or (fault.moment.step and fault.moment.milliseconds):
                plain = replace(fault, moment=Moment("before", fault.moment.step))
                yield with_faults(sequence, place, (*before, plain, *after))


def with_faults(sequence: Sequence, place: int, faults: tuple[Fault, ...]) -> Sequence:
    commands = sequence.commands
    changed = replace(commands[place], faults=faults)
    return replace(sequence, commands=(*commands[:place], changed, *commands[place + 1 :]))
