"""Parses the time of a log line."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

DATE = re.compile(r"\d{4}-\d\d-\d\d[T ][\d:.,]+(?:Z| ?[+-]\d\d:?\d\d)?")
WITHOUT_YEAR = re.compile(r"(\d\d|[A-Z][a-z]{2}) *(\d\d?) (\d\d):(\d\d):(\d\d)")
EPOCH = re.compile(r"(\d{10})(?:\d{3})?(?:\.\d+)?")
AGO = re.compile(r"(?:(\d{1,5})h)?(?:(\d\d?)m)?(\d\d?)s ago")
MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]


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
