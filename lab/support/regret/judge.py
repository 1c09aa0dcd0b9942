"""Makes a mistake, runs the printed way back, and demands the writes. It imports no etcdpilot.

Every write that was readable on a reachable host before the mistake must still be there after it,
and must come back. If a member had it, the printed commands must bring it. If only renamed data had
it, a name from `backup list` must. Two histories cannot be served at once, so it is enough that
each write was served after one of these commands.

No disk is full in these stories. So a copy can always be kept, and nothing excuses a loss.
"""

from __future__ import annotations

import json
import re
import shlex
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

Words = tuple[str, ...]
VERBS = ("story", "mistake", "interrupt", "cancel", "regret", "prune")
PREFIX = "/orders/"  # of the keys that clients create
# A command ends its line. Two spaces separate it from a remark.
PRINTED = re.compile(r"(?m)(?:^ +|: +)etcdpilot (\S+(?: \S+)*)")
PLACEHOLDER = re.compile(r"[A-Z][A-Z-]+|.*…")
MOST_ANSWERS = 5
UNDONE, NOT_UNDONE, HARMLESS = "undone", "NOT UNDONE", "nothing given up"


class Irreversible(Exception):
    """Its text says what cannot be undone, without names and numbers."""


class Output(NamedTuple):
    code: int
    text: str


class Held(NamedTuple):
    """What a directory, a volume or a serving cluster holds."""

    writes: frozenset[str]
    keys: frozenset[str]  # that clients have created, each with its value
    place: str = ""  # the path of what contains `snap/db`, or its claim
    is_in_use: bool = True  # a member runs with it, or would
    revision: int = 0  # of a serving cluster


@dataclass
class Mistake:
    name: str
    words: Words
    before: list[Held]
    printed: str = ""
    is_interrupted: bool = False


@dataclass
class Debt:
    """What must come back: all writes with a restore, or only the missing keys."""

    way: str
    left: set[str] = field(default_factory=set)

    def within(self, copies: Iterable[Held]) -> set[str]:
        return writes_of(copies) if self.way == "restore" else keys_of(copies)


def writes_of(copies: Iterable[Held]) -> set[str]:
    return {write for each in copies for write in each.writes}


def keys_of(copies: Iterable[Held]) -> set[str]:
    return {key for each in copies for key in each.keys}


def in_use(copies: Iterable[Held]) -> list[Held]:
    return [each for each in copies if each.is_in_use]


def printed_commands(text: str) -> list[Words]:
    lines = PRINTED.findall(re.sub(r" \\\n +", " ", text))
    ours = (line for line in lines if line.startswith(("repair", "restore", "recover", "undo")))
    commands = dict.fromkeys(tuple(shlex.split(line)) for line in ours)
    return [each for each in commands if not any(map(PLACEHOLDER.fullmatch, each))]


def ways_back(text: str) -> list[dict[str, Words]]:
    """Find each `undo NAME`. With an option, it brings back only the missing keys.

    Without a name, it is advice for a restore that is still open.
    """
    undoing = (each for each in printed_commands(text) if re.match(r"undo \w", " ".join(each)))
    return [
        {"keys": (*each, "--only-missing"), "restore": each}
        for each in undoing
        if "--only-missing" not in each
    ]


def tally(counts: Counter[tuple[str, str]]) -> str:
    """Sum up the counts of `RegretJudge`."""
    total = Counter[str]()
    for (_, outcome), number in counts.items():
        total[outcome] += number
    drawn = total[UNDONE] + total[NOT_UNDONE]
    return f"{drawn} regrets, {total[UNDONE]} undone; {total[HARMLESS]} mistakes gave nothing up"


class RegretJudge(ABC):
    """A generator supplies the keyboard, and the truth about disks and clusters."""

    selection: Words = ()  # the options that select the cluster; printed commands have their own

    def __init__(self) -> None:
        self.story = "mistake"
        self.last: Mistake | None = None
        self.returned: set[str] = set()  # the writes and keys that have come back once
        self.counts = Counter[tuple[str, str]]()  # by the name of the mistake, and the outcome

    @abstractmethod
    def type(self, words: Words) -> Output:
        """Run the command, and confirm its plan."""

    @abstractmethod
    def type_and_kill(self, words: Words, percent: int) -> Output:
        """Kill the command after about so much of its work."""

    @abstractmethod
    def copies(self) -> list[Held]:
        """List all readable data on the reachable hosts."""

    @abstractmethod
    def served(self) -> list[Held]:
        """List what each cluster with a quorum serves."""

    def carry_out(self, line: Words) -> None:
        name = self.last.name if self.last else self.story
        try:
            match line:
                case ("story", *words):
                    self.story = " ".join(words)
                case ("mistake", choice, *words):
                    self.make_mistake((*words, *self.selection), int(choice))
                case ("interrupt", percent, *words):
                    self.interrupt((*words, *self.selection), int(percent))
                case ("cancel",) if self.last:
                    self.cancel(self.last)
                case ("regret", way) if self.last and not self.last.is_interrupted:
                    self.regret(self.last, way)
                case ("prune", "backups"):
                    self.prune_backups()
                case ("prune", "copies"):
                    self.prune_copies()
        except Irreversible:
            self.counts[name, NOT_UNDONE] += 1
            raise

    def type_without_loss(self, words: Words) -> Output:
        before = writes_of(self.copies())
        output = self.type(words)
        self.require_kept(before, words)
        return output

    def require_kept(self, writes: set[str], words: Words) -> None:
        if writes - writes_of(self.copies()):
            raise Irreversible(f"`{words[0]}` has destroyed the last copy of a write.")

    # The mistake

    def make_mistake(self, words: Words, choice: int) -> None:
        """Type the command, and answer each question with any command that it offers."""
        if not (self.last and self.last.is_interrupted):
            self.last = Mistake(self.story, words, self.copies())
        self.last.is_interrupted = False
        typed = set[Words]()
        for _ in range(MOST_ANSWERS):
            typed.add(words)
            code, text = self.type_without_loss(words)
            self.last.printed += text
            offered = [
                each for each in printed_commands(text) if each[0] != "undo" and each not in typed
            ]
            if code == 0 or not offered:
                return
            words = offered[choice % len(offered)]

    def interrupt(self, words: Words, percent: int) -> None:
        before = self.copies()
        text = self.type_and_kill(words, percent).text
        self.require_kept(writes_of(before), words)
        self.last = Mistake(self.story, words, before, text, is_interrupted=True)

    def cancel(self, mistake: Mistake) -> None:
        """It must work while each member has its old data. Otherwise the person finishes it."""
        old = in_use(mistake.before)
        writes = writes_of(old)
        is_in_place = sum(writes <= each.writes for each in in_use(self.copies())) == len(old)
        self.type_without_loss(("restore", "--cancel", *self.selection))
        if writes <= writes_of(self.served()):
            self.counts["cancelled restore", UNDONE] += 1
            self.last = None
        elif is_in_place:
            raise Irreversible(
                "The old data is in place, but `restore --cancel` does not serve it."
            )
        else:
            self.make_mistake(mistake.words, 0)

    # The way back

    def regret(self, mistake: Mistake, way: str) -> None:
        self.last = None
        served = self.served()
        present = [*in_use(self.copies()), *served]
        lacks_keys = served and keys_of(mistake.before) - keys_of(present)
        debt = Debt(way if lacks_keys else "restore")  # only that brings back deletions and roles
        given_up = writes_of(in_use(mistake.before)) - writes_of(present)
        of_members = debt.within(in_use(mistake.before))
        owed = (debt.within(mistake.before) - self.returned) | of_members
        debt.left = owed - debt.within(present)
        outcome = UNDONE if debt.left else HARMLESS
        if given_up:
            ways = ways_back(mistake.printed)
            if not ways:
                raise Irreversible(f"`{mistake.words[0]}` gave writes up, and printed no way back.")
            for each in ways:
                self.go_back(each[debt.way], debt)
            if debt.left & of_members:
                raise Irreversible(f"The printed way back ({debt.way}) leaves writes out.")
        if debt.left:
            self.search_the_list(debt)
        self.counts[mistake.name, outcome] += 1

    def search_the_list(self, debt: Debt) -> None:
        """A restore can move other copies, so the person lists them again after each."""
        tried = set[str]()
        while debt.left:
            places = [each.place for each in self.copies() if debt.left & debt.within([each])]
            useful = (
                name
                for name in self.listed()
                if name not in tried and any(is_name_of(name, place) for place in places)
            )
            name = next(useful, None)
            if name is None:
                raise Irreversible("No copy in `backup list` brings back writes that a host has.")
            tried.add(name)
            undo = ("kv", "undo", PREFIX, "--backup", name, "--only-missing")
            words = ("restore", name) if debt.way == "restore" else undo
            self.go_back((*words, *self.selection), debt)

    def listed(self) -> list[str]:
        """List the names of the kept copies, the highest revision first."""
        code, text = self.type(("backup", "list", "-o", "json", *self.selection))
        start = re.search(r"(?m)^\{", text)
        if code or start is None:
            raise Irreversible("`backup list` fails.")
        kept = json.JSONDecoder().raw_decode(text, start.start())[0].get("kept_copies", ())
        return [each["name"] for each in sorted(kept, key=lambda each: -(each["revision"] or 0))]

    def go_back(self, words: Words, debt: Debt) -> None:
        copies, before = self.copies(), self.served()
        code, text = self.type_without_loss(words)
        after = self.served()
        if code or not after:
            raise Irreversible(f"The way back ({debt.way}) fails with exit code {code}.")
        if debt.way == "restore":
            self.last = Mistake("undoing the undo", words, copies, text)
            if max(x.revision for x in after) <= max((x.revision for x in before), default=0):
                raise Irreversible("The way back has not raised the revision.")
        elif keys_of(before) - keys_of(after):
            raise Irreversible("Bringing back the missing keys has changed others.")
        self.returned |= writes_of(after) | keys_of(after)
        debt.left -= debt.within(after)

    # Pruning

    def prune_backups(self) -> None:
        """Neither the pruning of backups nor a preview may delete a kept copy."""
        before = len(self.copies())
        for options in (("--keep-last", "1", "--yes"), ("--kept-copies", "--dry-run")):
            self.type_without_loss(("backup", "prune", *options, *self.selection))
        if len(self.copies()) < before:
            raise Irreversible("`backup prune` has deleted a kept copy unasked.")
        self.counts["pruning", "not asked to"] += 1

    def prune_copies(self) -> None:
        """It may delete no member's data, and no last copy of a key without showing its prefix."""
        self.last = None
        before = self.copies()
        text = self.type(("backup", "prune", "--kept-copies", *self.selection)).text
        after = self.copies()
        is_intact = writes_of(in_use(before)) <= writes_of(in_use(after))
        if not is_intact or len(in_use(after)) < len(in_use(before)):
            raise Irreversible("`backup prune` has deleted the data of a member.")
        if keys_of(before) - keys_of([*after, *self.served()]) and PREFIX not in text:
            raise Irreversible("`backup prune` has deleted the last copy of keys, unannounced.")
        self.counts["pruning", "deleted" if len(after) < len(before) else "deleted nothing"] += 1


def is_name_of(name: str, place: str) -> bool:
    """A name is MEMBER:PATH. The path may be that of the data directory around `member`."""
    path = name.partition(":")[2].removeprefix("pvc/")
    return path.removesuffix("/member") == place.removesuffix("/member")
