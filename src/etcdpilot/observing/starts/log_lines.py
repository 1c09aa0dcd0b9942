"""Parses the lines of a member's log."""

import json

from etcdpilot.model.reports.logs import LogLine
from etcdpilot.model.sentences import clean
from etcdpilot.observing.starts.log_endings import plain_lines

OWN_FIELDS = frozenset({"level", "ts", "msg", "caller"})


def lines_in(text: str) -> tuple[LogLine, ...]:
    return tuple(line_of(each) for each in plain_lines(text) if each.strip())


def line_of(text: str) -> LogLine:
    try:
        fields = json.loads(text) if text.startswith("{") else {}
    except ValueError, RecursionError:
        fields = {}
    if "msg" not in fields or "level" not in fields:
        return LogLine(clean(text), "", "", clean(text))
    others = (f"{name}={word(x)}" for name, x in fields.items() if name not in OWN_FIELDS)
    message = " ".join([str(fields["msg"]), *others])
    return LogLine(clean(text), *map(in_one_line, (fields.get("ts", ""), fields["level"], message)))


def word(value: object) -> str:
    is_plain = isinstance(value, str) and value.split() == [value]
    return str(value) if is_plain else json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def in_one_line(value: object) -> str:
    """A client can choose a key that etcd logs. It must not look like a line of its own."""
    return clean(str(value)).replace("\n", " ")
