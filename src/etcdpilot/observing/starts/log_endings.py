"""Finds the line with which etcd ended. A stack or the list of all options may follow it, and so
may the beginning of the next run."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from etcdpilot.libs.log_formats import unwrap
from etcdpilot.libs.systemd_failures import failure_in
from etcdpilot.model.reports.starts import Crash, LogReport, StartFault
from etcdpilot.model.sentences import clean
from etcdpilot.observing.starts.logged_causes import (
    LONGEST,
    Outlook,
    cause_of,
    printable_line,
    words_of,
)


class AnyPattern:
    """Is the same as one pattern with `|`, but faster. `re` tries each alternative at each
    character of a line, while it skips ahead to the literal beginning of a single one."""

    def __init__(self, *patterns: str) -> None:
        self._patterns = tuple(map(re.compile, patterns))

    def search(self, line: str) -> bool:
        return any(pattern.search(line) for pattern in self._patterns)

    def match(self, line: str) -> bool:
        return any(pattern.match(line) for pattern in self._patterns)


SHOWN = 300  # characters of a line
REPEATED = 2  # runs in a row
NEXT_RUN = "-- another invocation --"
BEGINS = AnyPattern(
    '"msg":"Running: "', "etcdmain: etcd Version: ", rf"^(?:{NEXT_RUN}|Starting .*\.\.\.)$"
)
# The process ends before it has printed anything else, or systemd starts none.
AT_ONCE = AnyPattern(
    r"^(?:flag |invalid |bad flag|etcdpilot |Dependency failed|Assertion failed|Condition check)",
    r"^[^{]* was skipped because ",
    r"\.service: .* Refusing\.$",
    r"^(?:nohup|setsid): failed to ",
)
VERSION = re.compile(r'(?:"etcd-version":"|etcdmain: etcd Version: )(\d+\.\d+\.\d+)')
SERVES = re.compile(r"ready to serve client requests")
STOPS = AnyPattern(r"received (?:signal;|\w+ signal,) shutting down", r"^Stopping .*\.\.\.$")
FATAL = AnyPattern(
    r'^(?:(?:panic|fatal error): |\{"level":"(?:fatal|panic|dpanic)"|\S+ \S+ C \| |\S+\t(?:fatal|panic)\t)',
    r'^(?:time="[^"]*" level=fatal |flag provided but not defined|flag needs an argument|bad flag syntax)',
    r'^(?:invalid (?:boolean )?value "|etcdpilot (?:does not let|keeps) |(?:nohup|setsid): failed to )',
    r"^(?:exec |standard_init_linux).*exec format error",
    '"msg":"failed to verify flags"',
    "etcdmain: error verifying flags",
    # These are logged as warnings, and etcd exits with code 0.
    "the member has been permanently removed from the cluster",
    "removed self from cluster",
    "I've been removed",
)
OF_SYSTEMD = re.compile(
    r"\S+\.service:? |(?:Start|Stopp)(?:ing|ed) |Failed to start |(?:Dependency|Assertion) failed "
    r"|Condition check |[^{]{1,200} was skipped because |/\S+:\d+: "
)
CALLS_PEERS = re.compile(
    r"is starting a new election|prober detected unhealthy|health check for peer"
)
FINDS_LEADER = re.compile(r"raft\.node: \w+ elected leader")
MANY_CALLS = 3  # an ordinary start has fewer
FAULTS = {"oom-kill": StartFault.KILLED, "signal": StartFault.KILLED}
WAITS = re.compile(
    r"ignored.{0,40}cluster ID mismatch|request cluster ID mismatch|db file is flocked|another etcd process is using"
)
# These lines quote keys, which any client can choose.
OF_REQUEST = re.compile(r"took too long|trace\[\d+\]|request stats|failed to apply request")
TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d")
SHORT_RUN = timedelta(hours=1)
STOPPED = Crash("", StartFault.KILLED, "something outside of etcd stops it with a signal")
VANISHED = Crash("", StartFault.KILLED, "it dies without a line in its log, as after SIGKILL")
KILLED_CHILD = re.compile(r"\bstatus=137\b")  # how a shell or an engine passes on SIGKILL
MORE_MEMORY = "Check the memory limit of its container or unit, and the free memory of its host."
FRAMES = 30  # lines after a panic that belong to the goroutine that has raised it


@dataclass(slots=True)
class EtcdRun:
    """One process."""

    crashes: list[Crash] = field(default_factory=list)
    waiting: Crash | None = None
    has_served: bool = False
    was_stopped: bool = False
    has_leader: bool = False
    calls: int = 0  # of its peers, which shows that it has loaded its options and its data
    account: list[str] = field(default_factory=list)  # systemd's lines
    last_words: str = ""
    times: list[str] = field(default_factory=list)  # of its lines

    @property
    def cut_short(self) -> Crash | None:
        """Return how a run has ended that served only briefly. Without times, any run counts."""
        with suppress(ValueError):
            first, last = map(datetime.fromisoformat, self.times[:1] + self.times[-1:])
            if last - first > SHORT_RUN:
                return None
        if not self.has_served:
            return None
        return STOPPED if self.was_stopped else self.ending or VANISHED

    @property
    def awaits_quorum(self) -> bool:
        return self.calls >= MANY_CALLS and not (self.has_leader or self.has_served)

    @property
    def ending(self) -> Crash | None:
        """Prefer etcd's first known line: a panic repeats it without the error, and others may
        follow from it. systemd's account counts only if etcd has given none."""
        if self.crashes:
            return min(self.crashes, key=lambda each: each.fault is StartFault.UNKNOWN)
        crash = supervisor_crash(self.account)
        if crash is None or (crash.failure == "timeout" and self.awaits_quorum):
            return None
        if any(map(KILLED_CHILD.search, self.account)):
            sentence = "it is killed with SIGKILL (exit code 137), as for lack of memory"
            at_start = Crash(crash.line, StartFault.KILLED, sentence, general_todo=MORE_MEMORY)
            later = replace(crash, sentence=sentence, was_serving=True)
            return later if self.has_served else at_start
        if crash.failure == "exit-code" and self.last_words and not self.has_served:
            return crash_of(self.last_words)
        return self.waiting if self.waiting and crash.failure == "timeout" else crash

    @property
    def crash(self) -> Crash | None:
        ending = self.ending
        return None if ending and ending.failure == "signal" else ending

    @property
    def has_outcome(self) -> bool:
        return bool(self.has_served or self.was_stopped or self.ending)


def plain_lines(text: str) -> Iterator[str]:
    """As etcd wrote them: without what a container runtime has added, or a script has traced."""
    begun = ""
    for line in text.removeprefix("\ufeff").replace("\r\n", "\n").split("\n"):
        envelope = unwrap(line)
        begun += envelope.text
        if not envelope.is_partial:
            yield printable_line(begun)
            begun = ""


def log_report(lines: Iterable[str]) -> LogReport:
    lines = list(lines)
    runs = runs_in(lines)
    last = EtcdRun()
    for run in runs:
        # Only a leader reveals that data is too old, so waiting for one does not disprove that.
        is_of_data = last.crash is not None and last.crash.fault.spoils_data
        is_of_systemd = last.crash is not None and bool(last.crash.failure)
        got_further = run.awaits_quorum or run.waiting or (run.calls and not is_of_systemd)
        if run.has_outcome or (got_further and not is_of_data):
            last = run
    # Failed starts before one that works are over. A member that served and then ended is not.
    before = [x.crash if x.has_served else None for x in runs[:-1]][-REPEATED:]
    ended = runs if runs[-1].was_stopped else runs[:-1]
    versions = (found[1] for line in reversed(lines) if (found := VERSION.search(line[:LONGEST])))
    return LogReport(
        crash=last.crash,
        waiting=runs[-1].waiting,
        repeated=before[-1] if len(before) == REPEATED and all(before) else None,
        cut_short=ended[-1].cut_short if ended else None,
        has_recovered=bool(ended) and not any(x.has_served for x in ended[-REPEATED - 1 :]),
        has_served=any(each.has_served for each in runs),
        was_stopped=runs[-1].was_stopped,
        version=next(versions, ""),
        killed=None if runs[-1].crash else runs[-1].ending,
        awaits_quorum=last.awaits_quorum,
        is_serving=runs[-1].has_served and not (runs[-1].was_stopped or runs[-1].ending),
    )


def last_run(lines: tuple[str, ...]) -> tuple[str, ...]:
    return lines[max((at for at, line in enumerate(lines) if BEGINS.search(line)), default=0) :]


def runs_in(lines: list[str]) -> list[EtcdRun]:
    runs, last_fatal = [EtcdRun()], 0
    for number, whole in enumerate(lines):
        line = whole[:LONGEST]
        if OF_REQUEST.search(line) and not FATAL.match(line):
            continue
        run = runs[-1]
        if begins_run(line, run, number - last_fatal):
            if not (run.has_outcome or run.calls):
                runs.pop()  # several lines mark one beginning
            run = EtcdRun()
            runs.append(run)
        if OF_SYSTEMD.match(line):
            run.account += [] if run.was_stopped else [line]
        elif line.strip() and not BEGINS.search(line):
            run.last_words = whole
        run.times += TIME.findall(line, 0, 80)[:1]
        run.calls += bool(CALLS_PEERS.search(line))
        run.has_leader |= bool(FINDS_LEADER.search(line))
        if FATAL.search(line):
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
        return bool(before.crashes or before.was_stopped) and not failure_in(before.account)
    if "server is stopping" in line:  # ends the long shutdown of a member that was removed
        return False
    return bool(before.crashes and since_fatal > FRAMES and FATAL.search(line))


def supervisor_crash(lines: list[str]) -> Crash | None:
    """Return the failure that these lines of systemd report."""
    if (match := failure_in(lines)) is None:
        return None
    failure, line = match
    fault = FAULTS.get(failure.name, StartFault.SERVICE)
    return Crash(clean(line)[:SHOWN], fault, failure.sentence, failure=failure.name)


def crash_of(line: str) -> Crash:
    cause, words = (
        cause_of(line, is_last=True),
        clean(" ".join(words_of(line, with_path=True).split())),
    )
    shown = words if len(words) <= SHOWN else f"{words[:SHOWN]}…"
    if cause.sentence and cause.outlook is not Outlook.HIDES_ANOTHER:
        sentence = cause.sentence.removesuffix(f": {words_of(line)}")[:SHOWN]
        details = (cause.todo, cause.values, cause.entry, cause.general_todo)
        return Crash(shown, cause.fault, clean(sentence), *details)
    return Crash(shown)
