"""Sizes, times and counts in sentences and tables."""

from datetime import UTC, datetime, timedelta


def plural(number: int, one: str, many: str = "") -> str:
    return f"{number} {one if number == 1 else many or one + 's'}"


def size(number: float | None) -> str:
    """20971520 is `20.0 MiB`."""
    if number is None:
        return "?"
    for unit in ("B", "KiB", "MiB", "GiB"):
        if number < 1024:
            return f"{number:.0f} B" if unit == "B" else f"{number:.1f} {unit}"
        number /= 1024
    return f"{number:.1f} TiB"


def milliseconds(seconds: float | None) -> str:
    """`0.4 ms`, `12 ms`."""
    if seconds is None:
        return "?"
    amount = seconds * 1000
    return f"{amount:.1f}".removesuffix(".0") + " ms" if amount < 10 else f"{amount:.0f} ms"


def roughly(time: timedelta) -> str:
    """`90 minutes`, `3 hours`, `2 days`."""
    minutes = int(time.total_seconds() // 60)
    if minutes < 120:
        return plural(minutes, "minute")
    return f"{minutes // 60} hours" if minutes < 48 * 60 else f"{minutes // 1440} days"


def briefly(time: timedelta) -> str:
    """`41 s`, `12 min`, `3 h`, `2 d`: the largest unit that fits twice."""
    seconds = max(0, round(time.total_seconds()))
    for unit, length in (("d", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds // length} {unit}"
    return f"{seconds} s"


def time_text(at: datetime, *, local: bool = False) -> str:
    """Write a time so that `--at` reads it as the same moment in any zone. A `local` one has its
    offset, because names such as CST stand for several zones."""
    shown = at.astimezone(None if local else UTC)
    zone = f"{shown:%z}" if shown.utcoffset() else "UTC"
    return f"{shown:%Y-%m-%d %H:%M:%S} {zone}"
