"""Parses a line of a log: first what a journal or a container runtime has put around it, and then
the format of the program."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any, NamedTuple

COLOUR = re.compile(r"\x1b\[[0-9;]*[mK]")
TIME = r"\d{4}[-/]\d\d[-/]\d\d[T ][\d:.,]+(?:Z|[+-]\d\d:?\d\d)?"
JOURNAL_TIME = rf"{TIME}|\w+ {TIME} \w+|\S+ +\d+ \d\d:[\d:.]+|\[ *[\d.]+\]|\d+\.\d+"
PREFIX = re.compile(
    r"(?:\[pod/(?P<pod>[^/ ]+)/\S+\] |(?P<container>[\w.@-]+) +\| )?"
    rf"(?:(?P<logged>{JOURNAL_TIME}) (?P<host>[a-zA-Z][\w.-]*) "
    r"(?:[\w.@/()-]+\[\d+\]|kernel|etcd): ?"
    r"|(?P<stamp>\d{4}-\d\d-\d\dT\S+) (?:std(?:out|err) (?P<part>[FP]) ?)?)?"
)
STRING = r'"(?:[^"\\]|\\.)*+"'
FIELD = re.compile(r'"([\w-]+)": ?"((?:[^"\\]|\\.)*+)')
BOOLEAN = re.compile(r'"([\w-]+)": ?(true|false)')
# k0s puts each line of its etcd into one of its own. A pager may have cut it off.
K0S = re.compile(
    rf'time="[^"]*" level=\w+ msg=(?={STRING} component=etcd\b|"\{{\\"level)("(?:[^"\\]|\\.)*+)'
)
PAIR = re.compile(rf"(?<!\S)([\w-]+)=({STRING}|\S*)")
LEVEL = r"(?P<level>(?i:crit\w*|fatal|panic|error|warn\w*|notice|info|debug))"
FORMATS = {
    "capnslog": rf"(?P<time>{TIME}) (?P<level>[CEWNID]) \| (?:[\w/]+: )?",
    "zap": r"(?P<time>\d\S+)\t(?P<level>\w+)\t(?:\S+\t)??\S+\.go:\d+\t",
    "etcdpilot": r"(?P<time>[\d.]*) +d?(?P<level>fatal|panic|error|warn|info|debug)  +",
    "raft": rf"raft(?P<time>{TIME}) {LEVEL}: ",
    "grpc": rf"{LEVEL}: (?P<time>{TIME}) ",
    "logrus": r'(?:time="(?P<time>[^"]*)" )?level=(?P<level>\w+) msg=',
    "logrus on a terminal": r"(?P<level>FATA|PANI|ERRO|WARN|INFO|DEBU)\[(?P<time>[^]]*)\] ",
    "klog": r"(?P<level>[FEWI])(?P<time>\d{4} [\d:.]+) +\d+ \S+\] ",
    "python, java, nginx": rf"(?P<time>{TIME}) (?:\[[^]]*\] )??[- \[]*{LEVEL}[-:\] ]+",
    "milvus": rf"\[(?P<time>{TIME}[^]]{{0,7}})\] \[{LEVEL}\] ",
    "bitnami": rf"(?:etcd)? ?(?P<time>[\d:.]+) ?{LEVEL} +==> ",
    "python without a time": r"(?P<time>)(?P<level>CRITICAL|ERROR|WARNING|INFO|DEBUG): ?",
    "talos": r"(?:EVENTS +)?(?P<level>)(?=\[\w+\]: .*\((?P<time>\w+ ago)\)$)",
    "events": r"(?P<time>)(?:\S+ +)?(?P<level>Warning) +(?=[A-Z]\w+ )",
    "go": r"(?P<time>)(?=(?P<level>panic|fatal|Error)(?: error)?: )",
}
INSIDE_JSON = re.compile(r'\s*(?:"|[][{}],?\s*$|\d+,?\s*$)')
ENTRY_LINES, WRAPPED_LINES = 200, 30
ZAP = '{"level":'
LEVELS = {"C": "fatal", "F": "fatal", "P": "fatal", "E": "error", "W": "warn"}
PRIORITIES = dict(zip("01234", "FFFEW", strict=True))
DETAILS = ("environment-variable", "alarm", "error", "err", "panic")

DATE = re.compile(r"\d{4}-\d\d-\d\d[T ][\d:.,]+(?:Z| ?[+-]\d\d:?\d\d)?")
WITHOUT_YEAR = re.compile(r"(\d\d|[A-Z][a-z]{2}) *(\d\d?) (\d\d):(\d\d):(\d\d)")
EPOCH = re.compile(r"(\d{10})(?:\d{3})?(?:\.\d+)?")
AGO = re.compile(r"(?:(\d{1,5})h)?(?:(\d\d?)m)?(\d\d?)s ago")
MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]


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
    form: str  # a key of FORMATS
    fields: Mapping[str, Any]  # of a structured line


def whole_entries(lines: Iterable[str]) -> Iterator[tuple[str, int]]:
    """Join the lines that belong together. Yield each entry with its number of lines."""
    begun: list[tuple[str, int]] = []
    for entry in with_indented_json(lines):
        text = entry[0]
        if begun and (joined := continued("".join(x for x, _ in begun), entry)):
            yield joined, sum(length for _, length in (*begun, entry))
            begun = []
            continue
        is_open = begun and ZAP in begun[0][0] and not begun[0][0].rstrip().endswith("}")
        if not is_open or ZAP in text or len(begun) > WRAPPED_LINES:
            yield from begun
            begun = []
        begun.append(entry)
    yield from begun


def continued(begun: str, entry: tuple[str, int]) -> str:
    """Join JSON that a terminal has wrapped, or a message with the block of fields below it."""
    text, length = entry
    if length > 1 and "{" not in begun:
        fields = fields_of(text)
        return (
            f"{begun.rstrip()}: {fields['error']}"
            if "error" in fields and "msg" not in fields
            else ""
        )
    if ZAP in text or ZAP not in begun or not text.rstrip().endswith("}"):
        return ""
    try:
        json.loads(begun[begun.index(ZAP) :] + text)
    except ValueError, RecursionError:
        return ""
    return begun + text


def with_indented_json(lines: Iterable[str]) -> Iterator[tuple[str, int]]:
    """Join JSON that is indented, as by jq."""
    begun: list[str] = []
    for coloured in lines:
        line = COLOUR.sub("", coloured)
        if begun and (line == begun[0] or len(begun) > ENTRY_LINES or not INSIDE_JSON.match(line)):
            yield "".join(map(str.strip, begun)), len(begun)
            begun = []
        if begun or line.strip() == "{":
            begun.append(line)
        else:
            yield line, 1
    if begun:
        yield "".join(map(str.strip, begun)), len(begun)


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
        return envelope._replace(text=fields_of(f'{{"msg":{inner[1]}"}}')["msg"])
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


@cache
def heads() -> dict[str, re.Pattern[str]]:
    """Compile the formats when they are needed, which they are not for etcd's usual JSON."""
    return {name: re.compile(each) for name, each in FORMATS.items()}


def parse_record(envelope: Envelope) -> LogRecord:
    words, level, time, form = envelope.text, envelope.level, "", ""
    fields: dict[str, Any] = {}
    for name, pattern in () if words.startswith("{") else heads().items():
        if head := pattern.match(words):
            words, fields = message_in(words[head.end() :], name)
            level, time, form = head["level"], head["time"] or "", name
            break
    if not form and "msg" in (fields := fields_of(words)):
        words, time, form = message_of(fields), str(fields.get("ts", "")), "zap"
        level = str(fields.get("level", level)).replace("dpanic", "panic")
    level = level and LEVELS.get(level[0].upper(), "info")
    return LogRecord(words, level, envelope.time or time, form, fields)


def message_in(text: str, form: str) -> tuple[str, dict[str, Any]]:
    """Return the message with its error, and the fields that follow it."""
    if form == "etcdpilot" and (first := PAIR.search(text)):
        pairs = {name: value.strip('"').replace('\\"', '"') for name, value in PAIR.findall(text)}
        return message_of(pairs | {"msg": text[: first.start()].rstrip()}), pairs
    words, tab, rest = text.partition("\t{")
    fields = fields_of("{" + rest) if tab else {}
    return message_of(fields | {"msg": words}), fields


def fields_of(line: str) -> dict[str, Any]:
    """Return the JSON object in a line. If it is cut off, return the texts that it still has."""
    if "{" not in line:
        return {}
    try:
        return dict(json.loads(line[line.index("{") :].rstrip(",]")))
    except ValueError, RecursionError:
        return dict(BOOLEAN.findall(line) + FIELD.findall(line))


def message_of(fields: dict[str, Any], *others: str) -> str:
    return ": ".join(str(fields[key]) for key in ("msg", *others, *DETAILS) if fields.get(key))


class LogTime(NamedTuple):
    text: str = ""  # as the log has it
    at: datetime | None = None  # a time without a zone is read as UTC
    lacks: str = ""  # "zone", "year" or "date"

    def seconds_after(self, other: LogTime) -> float:
        """Return 0 if the two cannot be compared."""
        if self.at is None or other.at is None or self.lacks != other.lacks:
            return 0
        return (self.at - other.at).total_seconds()


def parse_time(text: str, now: datetime) -> LogTime:
    """A time without a year, as syslog and klog write it, lies in the year before `now`."""
    try:
        if date := DATE.search(text.replace("/", "-")):
            at = datetime.fromisoformat(date[0].replace(" +", "+").replace(" -", "-"))
            return LogTime(text, at) if at.tzinfo else LogTime(text, at.replace(tzinfo=UTC), "zone")
        if date := WITHOUT_YEAR.match(text):
            month = int(date[1]) if date[1].isdigit() else MONTHS.index(date[1]) + 1
            day, hour, minute, second = map(int, date.groups()[1:])
            year = now.year - ((month, day) > (now.month, now.day + 1))
            return LogTime(text, datetime(year, month, day, hour, minute, second, 0, UTC), "year")
    except ValueError:
        return LogTime(text)
    if ago := AGO.fullmatch(text):
        hours, minutes, seconds = map(int, ago.groups("0"))
        return LogTime(text, now - timedelta(hours=hours, minutes=minutes, seconds=seconds), "date")
    epoch = EPOCH.fullmatch(text)
    return LogTime(text, datetime.fromtimestamp(int(epoch[1]), UTC) if epoch else None)
