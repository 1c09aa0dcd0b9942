"""Parses what systemd knows about a unit: its properties, its files and its journal."""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from copy import replace

from etcdpilot.libs.systemd_failures import failure_in
from etcdpilot.model.etcd.etcd_values import nanoseconds, why_not_meant
from etcdpilot.model.reports.starts import LogReport, UnitReport
from etcdpilot.observing.starts.log_endings import (
    NEXT_RUN,
    OF_REQUEST,
    OF_SYSTEMD,
    SERVES,
    log_report,
    plain_lines,
    supervisor_crash,
)
from etcdpilot.rendering.process_options import environment_options, flag_options

VARIABLE = re.compile(r'used environment variable.{1,20}?(ETCD_\w+)(?:=|".{9,20}?:")(.*?)(?:"})?$')
DATA = re.compile(r'(?:embed: data dir = |"starting an etcd server".*"data-dir":")([^"\\]+)')
TIMER_OPTIONS = {"heartbeat": "heartbeat-interval", "election": "election-timeout"}
TIMERS = re.compile(r'(heartbeat|election)(?: = |-interval":"|-timeout":")([\d.]+m?s)')
CRITICAL = ("0", "1", "2")  # priorities of the journal
REFUSED_START = re.compile("Failed with result|repeated too quickly")  # no process need have run


def journal_messages(text: str) -> Iterator[tuple[str, float]]:
    """Yield the messages of `journalctl -o json` with their times, and NEXT_RUN between runs."""
    current = ""
    for line in text.split("\n"):
        try:
            entry = json.loads(line)
        except ValueError:  # the first one may be cut off
            continue
        message = entry.get("MESSAGE") or ""
        if isinstance(message, list):  # it has control characters
            message = bytes(x for x in message if isinstance(x, int)).decode(errors="replace")
        written = int(entry["__REALTIME_TIMESTAMP"]) / 10**6
        invocation = entry.get("INVOCATION_ID") or entry.get("_SYSTEMD_INVOCATION_ID")
        if invocation and invocation != current:
            yield NEXT_RUN, written
            current = invocation
        package = entry.get("PACKAGE")  # etcd 3.4 sends its level and package as fields
        if package and not is_account(message):
            level = "fatal" if entry.get("PRIORITY") in CRITICAL else "info"
            fields = {"level": level, "msg": f"{package}: {message.strip()}"}
            message = json.dumps(fields, separators=(",", ":"))
        yield message, written


def is_account(message: str) -> bool:
    """Tell whether systemd says this about a process that it has tried to run."""
    return bool(OF_SYSTEMD.match(message)) and not REFUSED_START.search(message)


def journal_report(text: str) -> LogReport:
    """Read the output of `journalctl -o json`."""
    lines: list[str] = []
    written, failed_at = 0.0, 0.0
    for message, written in journal_messages(text):
        if is_account(message) and failure_in([message]):
            failed_at = written
        lines += plain_lines(message)
    options = served_options(lines)
    return replace(log_report(lines), written=written, failed_at=failed_at, served_with=options)


def properties_in(text: str) -> dict[str, str]:
    """Read the output of `systemctl show`."""
    return dict(line.partition("=")[::2] for line in text.splitlines())


def unit_report(said: dict[str, list[str]]) -> UnitReport:
    """Read the answers of the script. They have no properties where systemd does not run."""
    shown = properties_in("".join(said["unit"]))
    if not shown:
        return UnitReport()
    names = ["LoadState"]
    names += [f"{x}Result" for x in ("Condition", "Assert") if shown.get(f"{x}Timestamp")]
    if shown.get("Result") != "success":
        names += ["Result", "ExecMainCode", "ExecMainStatus"]
    texts = (each.removeprefix("\ufeff").replace("\r\n", "\n") for each in said["text"])
    return UnitReport(
        shown,
        supervisor_crash([" ".join(f"{name}={shown.get(name)}" for name in names)]),
        tuple(zip(said["part"], texts, strict=True)),
        tuple(said["unmet"]),
    )


def served_options(lines: list[str]) -> dict[str, str]:
    """Return its options when it last served. Of YAML, and of flags in 3.4, only a few."""
    served: dict[str, str] = {}
    options: dict[str, str] = {}
    for line in (each for each in lines if not OF_REQUEST.search(each)):
        with suppress(ValueError, KeyError):
            if line == NEXT_RUN:
                options = {}
            elif SERVES.search(line) and is_meant(options, served):
                served = options
            elif variable := VARIABLE.search(line):
                options |= environment_options({variable[1]: json.loads(f'"{variable[2]}"')})
            elif '"msg":"Running: "' in line:
                options |= flag_options(tuple(json.loads(line)["args"][1:]))
            elif data := DATA.search(line):
                options = ({} if "config-file" in options else options) | {"data-dir": data[1]}
            if "listen-client-urls" not in options:
                timers = TIMERS.findall(line)
                options |= {TIMER_OPTIONS[x]: str(int(nanoseconds(y)) // 10**6) for x, y in timers}
    return served


def is_meant(options: dict[str, str], earlier: dict[str, str]) -> bool:
    """Tell whether a run counts. etcd also serves without its file, or with an absurd limit."""
    is_bare = (
        options.keys() - TIMER_OPTIONS.values() == {"name", "data-dir"}
        and "listen-client-urls" in earlier
    )
    return not is_bare and not any(why_not_meant(*each) for each in options.items())
