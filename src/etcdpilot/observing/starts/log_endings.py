"""Finds the line with which etcd ended. A stack or the list of all options may follow it, and so
may the beginning of the next run."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from etcdpilot.model.reports.starts import Crash, LogReport, StartFault
from etcdpilot.model.sentences import clean
from etcdpilot.observing.starts.causes import LONGEST, Outlook, explained, words_of

SHOWN = 300  # characters of a line
REPEATED = 2  # runs in a row
CRI = re.compile(r"\d{4}-\d\d-\d\dT\S+ std(?:out|err) ([FP]) ?(.*)", re.DOTALL)
# k0s puts each line of its etcd into one of its own.
WRAPPED = re.compile(r'time="[^"]*" level=\w+ msg=("(?:[^"\\]|\\.)*") component=etcd\b')
BEGINS = re.compile(r'"msg":"Running: "|etcdmain: etcd Version: ')
# The process ends before it has printed anything else.
AT_ONCE = re.compile(
    r"^(?:flag |invalid |bad flag|etcdpilot )|\.service: Failed (?:at step|to load environment)"
)
VERSION = re.compile(r'(?:"etcd-version":"|etcdmain: etcd Version: )(\d+\.\d+\.\d+)')
SERVES = re.compile(r"ready to serve client requests")
STOPS = re.compile(r"received signal; shutting down|received \w+ signal, shutting down")
FATAL = re.compile(
    r'^(?:panic|fatal error): |^\{"level":"(?:fatal|panic|dpanic)"|^\S+ \S+ C \| |^\S+\t(?:fatal|panic)\t'
    r'|^time="[^"]*" level=fatal |^flag provided but not defined|^flag needs an argument|^bad flag syntax'
    r'|^invalid (?:boolean )?value "|"msg":"failed to verify flags"|etcdmain: error verifying flags'
    r"|^etcdpilot (?:does not let|keeps) "
    # These are logged as warnings, and etcd ends with the exit code 0.
    r"|the member has been permanently removed from the cluster|removed self from cluster|I've been removed"
)
# systemd's account counts only if etcd has given none.
ENDED = re.compile(
    r"^\S+\.service: (?:Failed at step |Failed to load environment files|Failed with result 'oom-kill'"
    r"|Main process exited, code=(?:killed|dumped), status=(?:4|6|7|11)/)"
)
WAITS = re.compile(
    r"ignored.{0,40}cluster ID mismatch|request cluster ID mismatch|db file is flocked|another etcd process is using"
)
# These lines quote keys, which any client can choose.
OF_REQUEST = re.compile(r"took too long|trace\[\d+\]|request stats|failed to apply request")
FRAMES = 30  # lines after a panic that belong to the goroutine that has raised it


@dataclass(slots=True)
class EtcdRun:
    """One process."""

    crashes: list[Crash] = field(default_factory=list)
    waiting: Crash | None = None
    has_served: bool = False
    was_stopped: bool = False

    @property
    def crash(self) -> Crash | None:
        """A panic repeats the line before it without the error, and others may follow from it."""
        known = (each for each in self.crashes if each.fault is not StartFault.UNKNOWN)
        return next(known, next(iter(self.crashes), None))


def plain_lines(text: str) -> Iterator[str]:
    """As etcd wrote them: without what a container runtime has added."""
    begun = ""
    for line in text.removeprefix("\ufeff").replace("\r\n", "\n").split("\n"):
        if found := CRI.match(line):
            begun += found[2]
            if found[1] == "P":
                continue
            line, begun = begun, ""
        elif line.startswith('{"log":'):
            line = unquoted(line, "log") or line
        elif found := WRAPPED.match(line[:LONGEST]):
            line = unquoted(f'{{"msg":{found[1]}}}', "msg") or line
        yield line.rstrip("\n")


def unquoted(document: str, key: str) -> str:
    try:
        return str(json.loads(document)[key])
    except (ValueError, RecursionError):
        return ""


def log_report(lines: Iterable[str]) -> LogReport:
    lines = list(lines)
    runs = runs_in(lines)
    ended = [each for each in runs if each.crashes or each.has_served or each.was_stopped]
    last = ended[-1] if ended else EtcdRun()
    # Failed starts before one that works are over. A member that served and then ended is not.
    before = [x.crash if x.has_served else None for x in runs[:-1]][-REPEATED:]
    versions = (found[1] for line in reversed(lines) if (found := VERSION.search(line[:LONGEST])))
    return LogReport(
        crash=last.crash,
        waiting=runs[-1].waiting,
        repeated=before[-1] if len(before) == REPEATED and all(before) else None,
        has_served=any(each.has_served for each in runs),
        was_stopped=runs[-1].was_stopped,
        version=next(versions, ""),
    )


def runs_in(lines: list[str]) -> list[EtcdRun]:
    runs, last_fatal = [EtcdRun()], 0
    for number, whole in enumerate(lines):
        line = whole[:LONGEST]
        if OF_REQUEST.search(line) and not FATAL.match(line):
            continue
        if begins_run(line, runs[-1], number - last_fatal):
            runs.append(EtcdRun())
        run = runs[-1]
        if FATAL.search(line) or (ENDED.search(line) and not run.crashes):
            last_fatal = number
            if not run.was_stopped:  # etcd may panic while it shuts down
                run.crashes.append(crash_of(whole))
        elif SERVES.search(line):
            run.has_served, run.waiting = True, None
        elif STOPS.search(line):
            run.was_stopped = True
        elif WAITS.search(line):
            run.waiting = crash_of(whole)
    return runs


def begins_run(line: str, before: EtcdRun, since_fatal: int) -> bool:
    """Inside k3s, etcd does not log its beginning."""
    if BEGINS.search(line) or AT_ONCE.search(line):
        return True
    if SERVES.search(line):
        return bool(before.crashes) or before.was_stopped
    return bool(before.crashes and since_fatal > FRAMES and FATAL.search(line))


def crash_of(line: str) -> Crash:
    cause, words = explained([line]), clean(" ".join(words_of(line, with_path=True).split()))
    shown = words if len(words) <= SHOWN else f"{words[:SHOWN]}…"
    if cause.sentence and cause.outlook is not Outlook.HIDES_ANOTHER:
        sentence = cause.sentence.removesuffix(f": {words_of(line)}")[:SHOWN]
        return Crash(
            shown, cause.fault, clean(sentence), cause.todo, cause.values, cause.needs_cluster_file
        )
    return Crash(shown)
