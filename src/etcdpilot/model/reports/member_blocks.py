"""The block of evidence about a member that fails or keeps warning: what an expert would look at.

It does not depend on any rule. Its texts have passed `model/redaction.py`, and its times are by the
clock of this machine.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import datetime
from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct

from etcdpilot.model.sentences import listed
from etcdpilot.model.units import briefly, plural, time_text

BRIEF = 250  # characters of a line on the screen
MOST_REMARKS, MOST_DIFFERENCES = 3, 4  # on the screen
SILENT = "not answering"  # the state of a manager that may run or not
VARYING = re.compile(r"\b[a-f]*\d\w*")  # numbers, IDs and addresses


class QuotedLine(Struct, frozen=True):
    """Holds a line of a log, and its time if that is known."""

    text: str
    at: datetime | None = None
    is_warning: bool = False  # and no error, nor a line of a script
    count: int = 1  # of the lines that it stands for, of which it is the last

    @property
    def gist(self) -> str:
        """Return what it shares with its repetitions."""
        return VARYING.sub("", self.text)


class LogExcerpt(Struct, frozen=True):
    """Holds the lines with which a member began to fail, and those of its latest failure."""

    first: tuple[QuotedLine, ...] = ()  # empty if the latest ones say the same
    latest: tuple[QuotedLine, ...] = ()
    longer: tuple[QuotedLine, ...] = ()  # the end of the log, at least its last run, folded
    failing_since: datetime | None = None
    served_at: datetime | None = None  # when a run last began to serve


class ProcessReport(Struct, frozen=True):
    """Holds what the manager says about a member's process. `state` is in its own words."""

    state: str
    exit_code: int | None = None
    signal: int | None = None
    restarts: int = 0
    since: datetime | None = None


class ManagerReport(Struct, frozen=True):
    """Holds the state of the program that starts a member, and its own last error."""

    name: str
    runs: bool
    state: str = ""  # unless it runs
    restarts: int = 0
    error: QuotedLine | None = None

    @property
    def is_idle(self) -> bool:
        """Tell whether it is known not to run."""
        return not self.runs and self.state != SILENT


class FailedProbe(Struct, frozen=True):
    """Holds the output of a health check, or of a probe of the kubelet, that has failed."""

    name: str
    output: QuotedLine


class ChangedPart(StrEnum):
    """Names what has changed."""

    BOOT = "boot"
    FILE = "file"
    BINARY = "binary"
    IMAGE = "image"  # a container was created from it


class RecentChange(Struct, frozen=True):
    """Describes the last change of something that a start depends on."""

    kind: ChangedPart
    name: str = ""
    at: datetime | None = None


class DataOutline(Struct, frozen=True):
    """Holds whose data a member has, and how far it goes. What is unknown is empty, or 0."""

    cluster_id: str
    members: tuple[str, ...]
    last_index: int  # of its raft log
    applied_index: int  # of its database


class UnlikeSetting(Struct, frozen=True):
    """Describes a setting on which the members that work agree. None means that it is not set."""

    name: str
    own: str | None
    others: str | None


NO_EXCERPT = LogExcerpt()


class MemberBlock(Struct, frozen=True):
    """Holds the evidence about one member. What is unremarkable is left out."""

    member: str
    process: ProcessReport | None = None
    manager: ManagerReport | None = None
    probes: tuple[FailedProbe, ...] = ()
    log: LogExcerpt = NO_EXCERPT
    files: tuple[str, ...] = ()  # what is remarkable about its files, its data and its ports
    options: tuple[str, ...] = ()  # as NAME=VALUE: those that its lines name, or else its URLs
    changes: tuple[RecentChange, ...] = ()  # the newest first
    differences: tuple[UnlikeSetting, ...] = ()
    settings: tuple[str, ...] = ()  # outside of etcd: in the files of k3s or RKE2, or of a Service
    command: tuple[str, ...] = ()
    is_member: bool = True  # False: a unit or container that only looks like etcd
    data: DataOutline | None = None

    @property
    def is_empty(self) -> bool:
        """Tell whether it has nothing to show."""
        return not (rows_of(self, None) or self.command or self.log.longer)

    @property
    def gist(self) -> object:
        """Return what the blocks of members with the same fault share."""
        manager = self.manager and (
            self.manager.runs,
            self.manager.error and self.manager.error.gist,
        )
        lines = (*self.log.first, *self.log.latest, *(each.output for each in self.probes))
        gists = frozenset(each.gist for each in lines)
        cluster = self.data and (self.data.cluster_id, self.data.members)
        return manager, gists, self.differences, self.is_member, cluster


class Row(NamedTuple):
    """Is one line of a block for a reader. A line that continues a row has no label."""

    label: str
    text: str


def alike_blocks(blocks: Sequence[MemberBlock]) -> list[list[MemberBlock]]:
    """Group the blocks that show the same fault."""
    groups: dict[object, list[MemberBlock]] = {}
    for block in blocks:
        groups.setdefault(block.gist, []).append(block)
    return list(groups.values())


def title_of(alike: Sequence[MemberBlock]) -> str:
    """Return the heading of the first of these blocks, which stands for all of them."""
    first, others = alike[0], tuple(each.member for each in alike[1:])
    if not first.is_member:
        return f"{listed((first.member, *others))}, which may be etcd, and is left alone"
    return f"Evidence of {first.member}" + (f", and likewise {listed(others)}" if others else "")


def block_lines(
    block: MemberBlock, now: datetime | None, alike: Sequence[MemberBlock] = ()
) -> list[str]:
    """Word a block as plain lines, for a text that is no screen of its own."""
    rows = rows_of(block, now)
    lines = (f"  {row.label + ':' if row.label else '':<9}{row.text}" for row in rows)
    return [f"{title_of([block, *alike])}:", *lines] if rows else []


def rows_of(block: MemberBlock, now: datetime | None, *, details: bool = False) -> list[Row]:
    """Word a block. Without `now`, it has times in place of ages, so that the text stays true."""
    words = BlockWording(now, details)
    rows = []
    if block.process:
        rows.append(Row("State", words.process(block.process)))
    if block.manager:
        rows.append(Row("Manager", words.manager(block.manager)))
    rows += (Row("Probe", f"{x.name}: {words.line(x.output)}") for x in block.probes)
    rows += words.lines("First", block.log.first)
    rows += words.lines("Latest" if block.log.first else "Log", block.log.latest)
    if block.options:
        rows.append(Row("Options", words.some(block.options, MOST_DIFFERENCES)))
    if block.files:
        rows.append(Row("Host", words.some(block.files, MOST_REMARKS)))
    if block.data:
        rows.append(Row("Data", words.data(block.data)))
    if block.changes:
        rows.append(Row("Changed", words.changes(block.changes)))
    if block.differences:
        differences = list(map(difference_text, block.differences))
        rows.append(Row("Differs", words.some(differences, MOST_DIFFERENCES)))
    rows += (Row("" if n else "Config", words.brief(x)) for n, x in enumerate(block.settings))
    if details and block.command:
        rows.append(Row("Command", " ".join(block.command)))
    if details:
        rows += words.lines("Tail", block.log.longer)
    return rows


def difference_text(difference: UnlikeSetting) -> str:
    """Word a setting with the member's own value first."""
    own, others = ("not set" if x is None else x for x in (difference.own, difference.others))
    return f"{difference.name} is {own} (others: {others})"


class BlockWording(Struct, frozen=True):
    """Words the parts of a block. With `details`, nothing is shortened."""

    now: datetime | None
    details: bool

    def when(self, at: datetime | None) -> str:
        """Return an age or a time in brackets, after a space, or nothing if it is not known."""
        if at is None:
            return ""
        return f" ({briefly(self.now - at)} ago)" if self.now else f" ({time_text(at)})"

    def brief(self, text: str) -> str:
        """Keep both ends of a long line: it begins with the step, and ends with the error."""
        if self.details or len(text) <= BRIEF:
            return text
        # Only whole words go: a part of a path names another file.
        begin, end = (
            text[: BRIEF // 3].rpartition(" ")[0],
            text[-2 * BRIEF // 3 :].partition(" ")[2],
        )
        paths = re.findall(r"(?<![\w/])/[^\s:,]{1,200}", text[len(begin) : len(text) - len(end)])
        return " … ".join((begin, *paths[:2], end))

    def line(self, line: QuotedLine) -> str:
        """Word one line with its age."""
        return self.brief(line.text) + self.when(line.at)

    def lines(self, label: str, lines: Sequence[QuotedLine]) -> Iterator[Row]:
        """Word several lines. Of those with the same age, only the last one says it."""
        for number, line in enumerate(lines):
            ages_after = [self.when(each.at) for each in lines[number + 1 : number + 2]]
            text = self.brief(line.text) if ages_after == [self.when(line.at)] else self.line(line)
            repeats = f" [{line.count} times]" if line.count > 1 else ""
            yield Row("" if number else label, text + repeats)

    def some(self, items: Sequence[str], most: int) -> str:
        """Join the first items, and count the rest."""
        if self.details or len(items) <= most:
            return "; ".join(map(self.brief, items))
        return "; ".join((*map(self.brief, items[:most]), f"{len(items) - most} more"))

    def process(self, process: ProcessReport) -> str:
        """Word the state, the last exit and the restarts."""
        parts = [self.brief(process.state) + self.when(process.since)]
        if process.exit_code is not None:
            parts.append(f"exit code {process.exit_code}")
        if process.signal is not None:
            parts.append(f"killed by signal {process.signal}")
        if process.restarts:
            parts.append(plural(process.restarts, "restart"))
        return ", ".join(parts)

    def manager(self, manager: ManagerReport) -> str:
        """Word whether the manager runs, and quote its error."""
        text = f"{manager.name} {'runs' if manager.runs else f'is {manager.state}'}"
        if manager.restarts:
            text += f", {plural(manager.restarts, 'restart')}"
        return f"{text}. It says: {self.line(manager.error)}" if manager.error else text

    def data(self, data: DataOutline) -> str:
        """Word the data. A database is often a little behind its log, and must never be ahead."""
        parts = [f"cluster {data.cluster_id or 'unknown'}"]
        if data.members:
            names = f" ({', '.join(data.members)})" if self.details else ""
            parts.append(plural(len(data.members), "member") + names)
        if data.last_index:
            parts.append(f"last index {data.last_index}")
        if data.applied_index > data.last_index or (self.details and data.applied_index):
            parts.append(f"applied {data.applied_index}")
        return ", ".join(parts)

    def changes(self, changes: Sequence[RecentChange]) -> str:
        """Word the newest changed file, and what is newer still. `details` adds the older ones."""
        texts = []
        for change in changes:
            texts.append(self.brief(self.change(change)))
            if change.kind is ChangedPart.FILE and not self.details:
                break
        return "; ".join(texts)

    def change(self, change: RecentChange) -> str:
        """Word one change with its age."""
        subject = {
            ChangedPart.BOOT: "the host booted",
            ChangedPart.IMAGE: f"new container of {change.name}",
        }
        return subject.get(change.kind, change.name) + self.when(change.at)
