"""Parses a line of a log: first what a journal or a container runtime has put around it, and then
the format of the program."""

from __future__ import annotations

import json
import re
from typing import Any, NamedTuple

COLOUR = re.compile(r"\x1b\[[0-9;]*[mK]")
TIME = r"\d{4}[-/]\d\d[-/]\d\d[T ][\d:.,]+(?:Z|[+-]\d\d:?\d\d)?"
JOURNAL_TIME = rf"{TIME}|\w+ {TIME} \w+|\S+ +\d+ \d\d:[\d:.]+|\[ *[\d.]+\]|\d+\.\d+"
PREFIX = re.compile(
    r"(?:\[pod/(?P<pod>[^/ ]+)/\S+\] |(?P<container>[\w.@-]+) +\| )?"
    rf"(?:(?P<logged>{JOURNAL_TIME}) (?P<host>[a-zA-Z][\w.-]*) [\w.@/()-]+\[\d+\]: ?"
    r"|(?P<stamp>\d{4}-\d\d-\d\dT\S+) (?:std(?:out|err) (?P<part>[FP]) ?)?)?"
)
STRING = r'"(?:[^"\\]|\\.)*+"'
FIELD = re.compile(r'"([\w-]+)": ?"((?:[^"\\]|\\.)*+)')
# k0s puts each line of its etcd into one of its own.
K0S = re.compile(rf'time="[^"]*" level=\w+ msg=({STRING}) component=etcd\b')
# In this order: capnslog, zap's console, logrus, klog, Python and raft, gRPC, and Go itself.
FORMATS = (
    rf"(?P<time>{TIME}) (?P<level>[CEWNID]) \| (?:[\w/]+: )?",
    r"(?P<time>\d\S+)\t(?P<level>\w+)\t(?:\S+\t)??\S+\.go:\d+\t",
    r'time="(?P<time>[^"]*)" level=(?P<level>\w+) msg=',
    r"(?P<level>[FEWI])(?P<time>\d{4} [\d:.]+) +\d+ \S+\] ",
    rf"(?:raft)?(?P<time>{TIME}) [- \[]*(?P<level>(?i:critical|error|warn\w*|info|debug))[-:\] ]+",
    rf"(?P<level>ERROR|WARNING|INFO): (?P<time>{TIME}) ",
    r"(?P<time>)(?=(?P<level>panic|fatal|Error)(?: error)?: )",
)
HEADS = tuple(map(re.compile, FORMATS))
LEVELS = {"C": "fatal", "F": "fatal", "P": "fatal", "E": "error", "W": "warn"}
PRIORITIES = dict(zip("01234", "FFFEW", strict=True))
DETAILS = ("environment-variable", "alarm", "error", "err", "panic")


class Envelope(NamedTuple):
    text: str  # as the program wrote it
    time: str = ""
    source: str = ""  # the host, pod or container
    level: str = ""
    is_partial: bool = False  # the next line continues it


class LogRecord(NamedTuple):
    words: str  # the message and its error
    level: str  # fatal, error, warn or info; empty if the line has none
    time: str  # as the log has it


def unwrap(line: str) -> Envelope:
    line = COLOUR.sub("", line).removeprefix("\ufeff")
    if line.startswith('{"log":'):
        fields = fields_of(line)
        text = str(fields.get("log", line)).rstrip("\r\n")
        envelope = Envelope(text, str(fields.get("time", "")))
    elif line.startswith("{") and '"MESSAGE"' in line:
        envelope = journal_entry(fields_of(line))
    elif (prefix := PREFIX.match(line)) and prefix.end():
        time = prefix["logged"] or prefix["stamp"] or ""
        source = prefix["pod"] or prefix["container"] or prefix["host"] or ""
        envelope = Envelope(line[prefix.end() :], time, source, "", prefix["part"] == "P")
    else:
        envelope = Envelope(line)
    if inner := K0S.match(envelope.text):
        return envelope._replace(text=fields_of(f'{{"msg":{inner[1]}}}')["msg"])
    return envelope


def journal_entry(fields: dict[str, Any]) -> Envelope:
    """Read a line of `journalctl -o json`. Its priority is `info` for all that a program prints."""
    from datetime import UTC, datetime

    text = fields.get("MESSAGE") or ""
    if isinstance(text, list):  # it has control characters
        text = bytes(x % 256 for x in text if isinstance(x, int)).decode(errors="replace")
    stamp = re.fullmatch(r"(\d{10})\d{6}", str(fields.get("__REALTIME_TIMESTAMP")))
    time = datetime.fromtimestamp(int(stamp[1]), UTC).isoformat() if stamp else ""
    level = PRIORITIES.get(str(fields.get("PRIORITY")), "")
    return Envelope(COLOUR.sub("", str(text)), time, str(fields.get("_HOSTNAME", "")), level)


def parse_record(envelope: Envelope) -> LogRecord:
    words, level, time = envelope.text, envelope.level, ""
    if head := next(filter(None, (each.match(words) for each in HEADS)), None):
        words, tab, rest = words[head.end() :].partition("\t{")
        words = message_of(fields_of("{" + rest) | {"msg": words}) if tab else words
        level, time = head["level"], head["time"]
    elif "msg" in (fields := fields_of(words)):
        words, time = message_of(fields), str(fields.get("ts", ""))
        level = str(fields.get("level", level)).replace("dpanic", "panic")
    return LogRecord(words, level and LEVELS.get(level[0].upper(), "info"), envelope.time or time)


def fields_of(line: str) -> dict[str, Any]:
    """Return the JSON object in a line. If it is cut off, return the strings that it still has."""
    if "{" not in line:
        return {}
    try:
        return dict(json.loads(line[line.index("{") :]))
    except (ValueError, RecursionError):
        return dict(FIELD.findall(line))


def message_of(fields: dict[str, Any], *others: str) -> str:
    return ": ".join(str(fields[key]) for key in ("msg", *others, *DETAILS) if fields.get(key))
