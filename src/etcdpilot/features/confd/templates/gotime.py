"""Go's `time.Time` for `datetime`: printed, asked for its parts, and formatted by Go's reference
date."""

import re
from collections.abc import Callable
from datetime import UTC, datetime

from etcdpilot.libs.gotemplate import values
from etcdpilot.libs.gotemplate.values import Func, GoStruct, GoType, Kind, Typed, Value

_FIRST_HALF = ("January", "February", "March", "April", "May", "June")
_MONTHS = (*_FIRST_HALF, "July", "August", "September", "October", "November", "December")
_DAYS = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")

_LAYOUT = re.compile(
    r"January|Jan(?![a-z])|Monday|Mon(?![a-z])|MST|2006|[-Z]070000|[-Z]07:00:00|[-Z]0700|[-Z]07:00|[-Z]07"
    r"|[.,]0+(?!\d)|[.,]9+(?!\d)|002|__2|_2(?!006)|01|02|03|04|05|06|15|PM|pm|1|2|3|4|5"
)


def _zone(at: datetime, layout: str) -> str:
    """`-07:00` and its like: with or without a colon, minutes and seconds; Z says that UTC is
    written as Z."""
    offset = at.utcoffset()
    seconds = int(offset.total_seconds()) if offset else 0
    if layout[0] == "Z" and not seconds:
        return "Z"
    sign, seconds = ("-", -seconds) if seconds < 0 else ("+", seconds)
    parts = (seconds // 3600, seconds % 3600 // 60, seconds % 60)[
        : len(layout.replace(":", "")) // 2
    ]
    return sign + (":" if ":" in layout else "").join(f"{part:02d}" for part in parts)


_PARTS: dict[str, Callable[[datetime], str]] = {
    "January": lambda at: _MONTHS[at.month - 1],
    "Jan": lambda at: _MONTHS[at.month - 1][:3],
    "Monday": lambda at: _DAYS[at.weekday()],
    "Mon": lambda at: _DAYS[at.weekday()][:3],
    "MST": lambda at: at.tzname() or "UTC",
    "2006": lambda at: f"{at.year:04d}",
    "06": lambda at: f"{at.year % 100:02d}",
    "01": lambda at: f"{at.month:02d}",
    "1": lambda at: f"{at.month}",
    "02": lambda at: f"{at.day:02d}",
    "_2": lambda at: f"{at.day:2d}",
    "2": lambda at: f"{at.day}",
    "002": lambda at: f"{at.timetuple().tm_yday:03d}",
    "__2": lambda at: f"{at.timetuple().tm_yday:3d}",
    "15": lambda at: f"{at.hour:02d}",
    "03": lambda at: f"{at.hour % 12 or 12:02d}",
    "3": lambda at: f"{at.hour % 12 or 12}",
    "04": lambda at: f"{at.minute:02d}",
    "4": lambda at: f"{at.minute}",
    "05": lambda at: f"{at.second:02d}",
    "5": lambda at: f"{at.second}",
    "PM": lambda at: "PM" if at.hour >= 12 else "AM",
    "pm": lambda at: "pm" if at.hour >= 12 else "am",
}


def format_time(at: datetime, layout: str) -> str:
    """`Mon Jan 2 15:04:05 MST 2006` says how: each of its parts stands for itself."""
    return _LAYOUT.sub(lambda found: _part(at, found.group()), layout)


def _part(at: datetime, text: str) -> str:
    if text[0] in "-Z":
        return _zone(at, text)
    if text[0] not in ".,":
        return _PARTS[text](at)
    digits = f"{at.microsecond:06d}000"[: len(text) - 1]
    if text[1] == "9":
        digits = digits.rstrip("0")
    return text[0] + digits if digits else ""


def _named(name: str, names: tuple[str, ...], first: int) -> GoType:
    shown = Func((), lambda value: names[value.value - first])
    return GoType(name, Kind.INT, named=True, methods={"String": shown})


_MONTH = _named("time.Month", _MONTHS, 1)
_WEEKDAY = _named("time.Weekday", (_DAYS[6], *_DAYS[:6]), 0)


def _method(ask: Callable[..., Value], *parameters: GoType) -> Func:
    return Func(parameters, lambda time, *given: ask(time.values[0], *given))


_METHODS = {
    "String": _method(lambda at: format_time(at, "2006-01-02 15:04:05.999999999 -0700 MST")),
    "Format": _method(format_time, values.STRING),
    "Year": _method(lambda at: at.year),
    "Month": _method(lambda at: Typed(_MONTH, at.month)),
    "Day": _method(lambda at: at.day),
    "Hour": _method(lambda at: at.hour),
    "Minute": _method(lambda at: at.minute),
    "Second": _method(lambda at: at.second),
    "Nanosecond": _method(lambda at: at.microsecond * 1000),
    "YearDay": _method(lambda at: at.timetuple().tm_yday),
    "Weekday": _method(lambda at: Typed(_WEEKDAY, at.isoweekday() % 7)),
    "Unix": _method(lambda at: Typed(values.INT64, int(at.timestamp()))),
    "UnixNano": _method(lambda at: Typed(values.INT64, int(at.timestamp() * 1_000_000) * 1000)),
    "UTC": _method(lambda at: time_value(at.astimezone(UTC))),
}
TIME = GoType(
    "time.Time", Kind.STRUCT, named=True, fields=(("wall", values.ANY),), methods=_METHODS
)


def time_value(at: datetime) -> GoStruct:
    """A moment; `at` knows its zone."""
    return GoStruct(TIME, (at,))
