"""Lays out the view for a terminal of any size. Pure."""

from collections.abc import Callable, Iterator, Sequence
from itertools import zip_longest

from msgspec import Struct
from rich.text import Text

from etcdpilot.console.findings.status_output import quorum_text
from etcdpilot.console.text import clean, printable
from etcdpilot.diagnosing import thresholds
from etcdpilot.diagnosing.database.forecast import TOO_LITTLE_DATA
from etcdpilot.model.reports.status import ROLES
from etcdpilot.model.units import milliseconds, plural, size, time_text
from etcdpilot.workflows.live.rates import TopRow, TopScreen

GOOD, WARNING, BAD, FAINT, HEAD = "green", "yellow", "bold red", "dim", "bold"
BESIDE = 100  # columns from which on requests and writes are side by side
LEAST_ROWS = 3  # of a table that is worth showing
Cell = tuple[str, str]  # text and style


class Column(Struct, frozen=True):
    title: str
    width: int  # negative: aligned to the right
    cell: Callable[[TopRow], Cell]


def frame(view: TopScreen, width: int, height: int) -> list[Text]:
    """At most `height` lines of at most `width` columns. The most important come first."""
    lines = [headline(view), Text(), *member_lines(view, width)]
    below = [*watcher_lines(view), database_line(view)]
    if view.activity:
        below.append(Text(f"etcdpilot: {clean(view.activity)}"))
    rows = height - len(lines) - len(below) - 2
    if rows >= LEAST_ROWS:
        lines += [Text(), *tables(view, width, rows)]
    lines += [Text(), *below]
    if len(lines) > height:  # members are more important than empty lines
        lines = [line for line in lines if line.plain]
    for line in lines:
        line.truncate(width, overflow="ellipsis")
    return lines[:height]


def headline(view: TopScreen) -> Text:
    fine = view.quorum.holds and all(member.works for member in view.members)
    requests = sum(rate for _, rate in view.requests)
    line = Text(f"{clean(view.name)}: ", HEAD)
    line.append(quorum_text(view.quorum), GOOD if fine else BAD)
    line.append(f"    {per_second(requests)} requests/s    etcd {clean(view.version) or '?'}", "")
    line.append(f"    {time_text(view.at, local=True).partition(' ')[2]}", FAINT)
    return line


def member_lines(view: TopScreen, width: int) -> Iterator[Text]:
    name = max(6, *(len(clean(member.name)) for member in view.members))
    columns = (
        Column("MEMBER", name, lambda each: (clean(each.name), "")),
        Column(
            "STATE",
            13,
            lambda each: (ROLES.get(each.state, each.state), GOOD if each.works else BAD),
        ),
        Column("READ", -8, lambda each: (latency(each.read), "")),
        Column("FSYNC P99", -9, lambda each: timed(each.log, thresholds.SLOW_SYNC)),
        Column("COMMIT", -8, lambda each: timed(each.commit, thresholds.SLOW_COMMIT)),
        Column("DATABASE", -10, lambda each: (size(each.size), "")),
        Column("QUOTA", -5, quota),
        Column("REQ/S", -7, lambda each: (per_second(each.requests), "")),
        Column("CPU", -5, lambda each: (share(each.processor), "")),
        Column("MEMORY", -9, lambda each: (size(each.memory), "")),
    )
    shown, used = 0, 0
    for column in columns:
        used += abs(column.width) + 2
        shown += used - 2 <= width
    yield row([(column.title, column.width, FAINT) for column in columns[:shown]])
    for member in view.members:
        if member.why:
            line = row([cell_of(column, member) for column in columns[:2]])
            yield line.append(f"  {clean(member.why)}")
        else:
            yield row([cell_of(column, member) for column in columns[:shown]])


def cell_of(column: Column, member: TopRow) -> tuple[str, int, str]:
    text, style = column.cell(member)
    return text, column.width, style


def row(cells: Sequence[tuple[str, int, str]]) -> Text:
    """Texts with their widths and styles."""
    line = Text()
    for number, (text, width, style) in enumerate(cells):
        line.append("  " if number else "")
        line.append(text.rjust(-width) if width < 0 else text.ljust(width), style)
    return line


def timed(seconds: float | None, limit: float) -> Cell:
    return latency(seconds), WARNING if seconds is not None and seconds > limit else ""


def quota(member: TopRow) -> Cell:
    if member.size is None or not member.quota:
        return "-", ""
    used = member.size / member.quota
    style = ""
    if used >= thresholds.QUOTA_WARNING:
        style = BAD if used >= thresholds.QUOTA_ERROR else WARNING
    return share(used), style


def latency(seconds: float | None) -> str:
    return "-" if seconds is None else milliseconds(seconds)


def per_second(rate: float | None) -> str:
    if rate is None:
        return "-"
    return f"{rate:.0f}" if rate >= 10 or rate == 0 else f"{rate:.1f}"


def share(part: float | None) -> str:
    return "-" if part is None else f"{part:.0%}"


def tables(view: TopScreen, width: int, height: int) -> list[Text]:
    """Writes by prefix and requests by method: side by side, or the one below the other."""
    if width >= BESIDE:
        left = write_lines(view, height, width // 2 - 2)
        right = request_lines(view, height)
        lines = []
        for write, request in zip_longest(left, right):
            line = write or Text()
            line.truncate(width // 2 - 2, overflow="ellipsis", pad=True)
            lines.append(line.append("  ").append(request or ""))
        return lines
    writes = write_lines(view, height, width)
    rest = height - len(writes) - 1
    return [*writes, *([Text(), *request_lines(view, rest)] if rest >= LEAST_ROWS else [])]


def write_lines(view: TopScreen, height: int, width: int) -> list[Text]:
    name = max(10, width - 22)
    lines = [row([("WRITES BY PREFIX", name, FAINT), ("/S", -7, FAINT), ("BYTES/S", -11, FAINT)])]
    if view.writes_problem:
        return [*lines, Text(view.writes_problem)]
    for each in view.writes[: height - 1]:
        prefix = shortened(printable(each.prefix), name)
        rate, amount = per_second(each.writes), size(round(each.size))
        lines.append(row([(prefix, name, ""), (rate, -7, ""), (amount, -11, "")]))
    return lines if view.writes else [*lines, Text("none", FAINT)]


def shortened(text: str, width: int) -> str:
    return text if len(text) <= width else f"{text[: width - 1]}…"


def request_lines(view: TopScreen, height: int) -> list[Text]:
    lines = [row([("REQUESTS", 20, FAINT), ("/S", -7, FAINT)])]
    for method, rate in view.requests[: height - 1]:
        lines.append(row([(method, 20, ""), (per_second(rate), -7, "")]))
    return lines


def watcher_lines(view: TopScreen) -> Iterator[Text]:
    """Of all members together, and of the one that has the most."""
    members = [each for each in view.members if each.watchers is not None]
    if not members:
        return
    watchers = sum(each.watchers or 0 for each in members)
    streams = sum(each.watch_streams or 0 for each in members)
    line = Text(f"Watchers: {watchers} on {plural(streams, 'stream')}")
    if slow := sum(each.slow_watchers or 0 for each in members):
        line.append(f", {slow} slow", WARNING)
    most = max(members, key=lambda each: each.watchers or 0)
    if most.watchers and len(members) > 1:
        line.append(f"; {clean(most.name)} has {most.watchers}")
    yield line


def database_line(view: TopScreen) -> Text:
    used = max((member.used for member in view.members if member.used is not None), default=None)
    line = Text(f"Database: {size(used)} in use")
    forecast = view.forecast
    if used is None:
        return line
    if forecast is None:
        return line.append(f"; growth: {TOO_LITTLE_DATA}", FAINT)
    if forecast.time_left:
        line.append(f", full in {forecast.time_left}", WARNING if forecast.days < 7 else "")
    return line.append(f"; {forecast.trend}")
