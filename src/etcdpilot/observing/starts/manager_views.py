"""Reads a member's block of evidence from what its host says: managers, log, and recent changes."""

import json
import re
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime, timedelta
from typing import Any

from etcdpilot.hosts.scripts.script_output import Answers
from etcdpilot.libs.log_formats import parse_time
from etcdpilot.libs.systemd_files import ServiceUnit
from etcdpilot.model.redaction import redacted, redacted_command
from etcdpilot.model.reports.member_blocks import (
    SILENT,
    ChangedPart,
    LogExcerpt,
    ManagerReport,
    MemberBlock,
    ProcessReport,
    QuotedLine,
    RecentChange,
)
from etcdpilot.model.reports.starts import StartEvidence
from etcdpilot.observing.starts.log_endings import NEXT_RUN, plain_lines
from etcdpilot.observing.starts.log_excerpts import TimedText, excerpt_of, last_error
from etcdpilot.observing.starts.unit_properties import journal_messages, properties_in

SHORTLY = timedelta(hours=1)  # before the first failure
STEADY = timedelta(minutes=1)  # a manager that has run for less may be crash-looping
EXITED, KILLED = ("1",), ("2", "3")  # ExecMainCode
SUPERVISED = re.compile(
    r"\S+ +(STOPPED|STARTING|RUNNING|BACKOFF|STOPPING|EXITED|FATAL|UNKNOWN) *(.*)"
)
RUNNING_WITH = re.compile(r'^\{.*"msg":"Running: ","args":(\[.*\])')
Inspected = Mapping[str, Any]


class HostClock:
    """Converts the times of a host to those of this machine, so that ages are right."""

    def __init__(self, said: Answers) -> None:
        """Compare the time that the script has printed with ours."""
        self.now = datetime.now(UTC)
        seconds = said.first("now")
        ahead = int(seconds) - self.now.timestamp() if seconds.isdecimal() else 0
        self.ahead = timedelta(seconds=ahead if abs(ahead) > STEADY.total_seconds() else 0)

    def at(self, seconds: float) -> datetime:
        """Convert seconds since 1970."""
        return datetime.fromtimestamp(seconds, UTC) - self.ahead

    def parse(self, text: str) -> datetime | None:
        """Convert a time of systemd in UTC, or of an engine, whose year 1 stands for never."""
        if stamp := re.search(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?= UTC)", text):
            text = f"{stamp[0].replace(' ', 'T')}Z"
        time = parse_time(text, self.now).at if text[:1] == "2" else None
        return time and time - self.ahead

    def converted(self, log: LogExcerpt, written: datetime | None = None) -> LogExcerpt:
        """Convert the times of an excerpt. Its latest line may have only the time of its file."""

        def ours(at: datetime | None) -> datetime | None:
            return at and at - self.ahead

        def lines(own: Sequence[QuotedLine], at: datetime | None = None) -> tuple[QuotedLine, ...]:
            return tuple(replace(each, at=ours(each.at) or at) for each in own)

        return LogExcerpt(
            lines(log.first),
            lines(log.latest, written),
            lines(log.longer),
            ours(log.failing_since) or written,
            ours(log.served_at),
        )


def block_of(said: Answers, seen: StartEvidence) -> MemberBlock:
    """Collect what the script that examines a member has printed, apart from its data."""
    clock, container = HostClock(said), inspected(said.first("container"))
    journal = timed_journal(said.first("journal"))
    in_files = [(line, None) for line in plain_lines(f"\n{NEXT_RUN}\n".join(said["log"]))]
    has_file = any(said["log"])
    written = (
        clock.at(float(said["written"][-1] or 0)) if has_file and said["written"][-1] else None
    )
    log = clock.converted(excerpt_of(in_files if has_file else journal), written)
    if seen.runs is False and log.served_at and all(each.is_warning for each in log.latest):
        log = replace(log, first=(), latest=(), failing_since=None)  # no warning has ended it
    manager = manager_in(said, seen, clock)
    if container and manager is None:
        manager = engine_report(container, "".join(seen.location.log.container[:1]))
    if has_file and manager is None and (error := last_error(journal)):
        error = replace(error, at=error.at and error.at - clock.ahead)
        manager = ManagerReport("systemd", runs=True, error=error)
    changes = last_changes(said, seen, container, clock)
    return MemberBlock(
        seen.location.name,
        process_in(said, seen, container, clock),
        manager,
        log=log,
        changes=tuple(sorted(changes, key=lambda each: each.at or clock.now, reverse=True)),
        command=redacted_command(command_in(said, seen, container, (*journal, *in_files))),
    )


def timed_journal(text: str) -> list[TimedText]:
    """Return the lines in the output of `journalctl -o json`, with the times of their host."""
    lines: list[TimedText] = []
    for message, seconds in journal_messages(text):
        lines += ((line, datetime.fromtimestamp(seconds, UTC)) for line in plain_lines(message))
    return lines


def inspected(text: str) -> Inspected:
    """Return the container in the output of `inspect`, or nothing."""
    try:
        (container,) = json.loads(text)
    except ValueError, TypeError:
        return {}
    return container if isinstance(container, dict) and "State" in container else {}


def process_in(
    said: Answers, seen: StartEvidence, container: Inspected, clock: HostClock
) -> ProcessReport | None:
    """Return what the member's own manager says. Of a static pod, only restarts are known."""
    if seen.unit.properties:
        return unit_process(seen.unit.properties, clock, seen.unit.unmet)
    if container:
        return container_process(container, clock)
    if status := SUPERVISED.match(said.first("supervised")):
        return ProcessReport(redacted(f"{status[1]} {status[2]}"), restarts=seen.restarts)
    if seen.restarts:
        return ProcessReport("running" if seen.runs else "not running", restarts=seen.restarts)
    return None


def unit_process(
    properties: Mapping[str, str], clock: HostClock, unmet: Sequence[str] = ()
) -> ProcessReport:
    """Describe a unit as `systemctl status` does."""
    state, detail = properties.get("ActiveState", "unknown"), properties.get("SubState", "")
    result, loaded = properties.get("Result", "success"), properties.get("LoadState", "loaded")
    remarks = [detail] if detail not in ("", state, "running", "dead") else []
    remarks += [each for each in (result, loaded) if each not in ("success", "exit-code", "loaded")]
    remarks += [f"needs {each}" for each in unmet]
    kind, status = properties.get("ExecMainCode", ""), properties.get("ExecMainStatus", "")
    number = int(status) if status.isdecimal() else None
    return ProcessReport(
        redacted(", ".join((f"{properties.get('Id', 'its unit')} is {state}", *remarks))),
        exit_code=number if kind in EXITED else None,
        signal=number if kind in KILLED else None,
        restarts=int(properties.get("NRestarts") or 0),
        since=clock.parse(properties.get("StateChangeTimestamp", "")),
    )


def container_process(container: Inspected, clock: HostClock) -> ProcessReport:
    """Describe a container as its engine does."""
    state = container["State"]
    status = str(state.get("Status", "unknown"))
    verb = "has" if status == "exited" else "is"
    is_up = status in ("running", "paused")
    text = f"container {str(container.get('Name', '')).lstrip('/')} {verb} {status}"
    return ProcessReport(
        redacted(text + (", out of memory" if state.get("OOMKilled") else "")),
        exit_code=None if is_up else state.get("ExitCode"),
        restarts=container.get("RestartCount") or 0,
        since=clock.parse(str(state.get("StartedAt" if is_up else "FinishedAt", ""))),
    )


def engine_report(container: Inspected, engine: str) -> ManagerReport | None:
    """Report an engine that could not start the container."""
    error = container["State"].get("Error")
    if not error:
        return None
    return ManagerReport(engine, runs=True, error=QuotedLine(redacted(str(error))))


def manager_in(said: Answers, seen: StartEvidence, clock: HostClock) -> ManagerReport | None:
    """Report the kubelet, RKE2 or supervisord, if it does not run, or has an error about etcd."""
    for program in said["unanswered"]:
        name = "systemd" if program == "systemctl" else program
        return ManagerReport(name, runs=False, state=SILENT)
    journal = [(x, at and at - clock.ahead) for x, at in timed_journal(said.first("manager-log"))]
    if said["supervised"]:
        status = said.first("supervised")
        if SUPERVISED.match(status):
            reread = said.first("reread")
            if not (seen.has_pending_edit or reread.startswith("ERROR")):
                return None
            return ManagerReport("supervisord", runs=True, error=QuotedLine(redacted(reread)))
        if "no such process" in status:  # it runs, but has not read the program's file
            return ManagerReport("supervisord", runs=True, error=QuotedLine(redacted(status)))
        last = last_error(journal) or QuotedLine(redacted(status))
        return ManagerReport("supervisord", runs=False, state="not running", error=last)
    properties = properties_in(said.first("manager"))
    if properties.get("LoadState", "not-found") == "not-found":
        return None
    unit = unit_process(properties, clock)
    name, state = seen.location.manager_unit, properties.get("ActiveState", "unknown")
    is_unsteady = unit.restarts > 1 and unit.since is not None and clock.now - unit.since < STEADY
    if state != "active" or is_unsteady:
        state = "crash-looping" if unit.restarts > 1 and state.startswith("activ") else state
        return ManagerReport(name, False, redacted(state), unit.restarts, last_error(journal))
    recent = [(line, at) for line, at in journal if at and at > (unit.since or at - SHORTLY)]
    error = last_error(recent, about="etcd")
    return ManagerReport(name, runs=True, error=error) if error else None


def last_changes(
    said: Answers, seen: StartEvidence, container: Inspected, clock: HostClock
) -> Iterator[RecentChange]:
    """Yield the last change of everything that a start depends on, apart from the data."""
    if said.first("boot").isdecimal():
        yield RecentChange(ChangedPart.BOOT, at=clock.at(int(said.first("boot"))))
    if created := clock.parse(str(container.get("Created", ""))):
        image = redacted(str(container.get("Config", {}).get("Image", "")))
        yield RecentChange(ChangedPart.IMAGE, image, created)
    for file in {each.path: each for each in seen.used_files}.values():
        if stat.S_ISREG(file.mode):
            kind = ChangedPart.BINARY if file.mode & stat.S_IXUSR else ChangedPart.FILE
            yield RecentChange(kind, redacted(file.path), clock.at(file.changed))


def command_in(
    said: Answers, seen: StartEvidence, container: Inspected, log: Sequence[TimedText]
) -> list[str]:
    """Return the command line of its process, its container, its unit, or its last logged start."""
    if said.first("command"):
        return said.first("command").rstrip("\x1f").split("\x1f")
    if container:
        return [str(each) for each in (container.get("Path"), *(container.get("Args") or ()))]
    with suppress(ValueError):
        if words := ServiceUnit([text for _, text in seen.unit.files]).words("ExecStart"):
            return list(words)
        for line, _ in reversed(log):
            if logged := RUNNING_WITH.match(line):
                return [str(each) for each in json.loads(logged[1])]
    return []
