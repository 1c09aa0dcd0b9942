"""A moment in the history of a cluster, as a user names it."""

import re
from datetime import datetime, timedelta

from msgspec import Struct

from etcdpilot.model.json_values import AwareTime
from etcdpilot.model.spec.backup_settings import duration_of

LATEST = "latest"
SAME_ATTEMPT = timedelta(hours=1)
IN_A_NAME = re.compile(r"\b\d{8}T\d{6}(?:\.\d+)?Z\b")
# Stricter than ISO 8601, in which 14-05 has a zone, and 14.05 a fraction.
TIME = re.compile(
    r"(?:(?P<day>\d{4}-\d\d-\d\d|\d{8}|TODAY|YESTERDAY)(?:[T_-]| +|$)|(?=\d\d?:))"
    r"(?:(?P<clock>\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?|\d{6}(?:[.,]\d+)?|\d{4}|\d\d(?!-))"
    r" ?(?P<offset>[+-]\d\d(?::?\d\d)?)? ?(?P<zone>[A-Z]+)?)?"
)
DAYS_AGO = {None: 0, "TODAY": 0, "YESTERDAY": 1}


class UnclearTime(ValueError):
    """The text has the form of a time, but does not name exactly one moment."""


class PastMoment(Struct, frozen=True):
    """A time or a revision. With neither, the last one that was recorded. `words`: as typed."""

    time: AwareTime | None = None
    revision: int = 0
    words: str = ""

    def repeats(self, earlier: PastMoment, *, has_begun: bool) -> bool:
        """Whether it means the moment of an interrupted command, although `10m` and `latest` have
        moved on. If that command has changed nothing, they mean it only for a while."""
        if not self.words or self.words != earlier.words:
            return False
        if has_begun or self.time is None or earlier.time is None:
            return has_begun
        return abs(self.time - earlier.time) < SAME_ATTEMPT


def moment_of(text: str, now: datetime) -> PastMoment:
    """Read `latest`, `10m ago`, `9:05`, a date with a time, or the time in a backup's name. One
    without a zone is a local time. Raises ValueError with a sentence for anything else."""
    words = text.strip()
    if words.lower() == LATEST:
        return PastMoment(words=words)
    if (ago := duration_of(words.removesuffix("ago").strip())) is not None:
        return PastMoment(now - ago, words=words)
    try:
        return PastMoment(_parse_time(words.upper(), now).astimezone(now.tzinfo), words=words)
    except UnclearTime:
        raise
    except ValueError, OverflowError:
        raise ValueError(f"{words!r} is not a time.") from None


def _parse_time(words: str, now: datetime) -> datetime:
    if stamp := IN_A_NAME.search(words):
        return datetime.fromisoformat(stamp[0])
    parts = TIME.fullmatch(words)
    if parts is None or words.isalpha() or words.isdigit():  # 20260131 may be a revision
        raise ValueError(words)
    offset = parts["offset"] or ("Z" if parts["zone"] in ("Z", "UTC", "GMT") else "")
    clock = re.sub(r"^(?=\d:)", "0", parts["clock"] or "00:00") + offset
    day = parts["day"]
    if day in DAYS_AGO:
        zone = datetime.fromisoformat(f"2000-01-01T{clock}").tzinfo
        day = str(now.astimezone(zone).date() - timedelta(days=DAYS_AGO[day]))
    time = datetime.fromisoformat(f"{day}T{clock}")
    return time if offset else _in_local_zone(time, parts["zone"])


def _in_local_zone(wall: datetime, zone_name: str | None) -> datetime:
    """Refuse an hour that daylight saving time repeats or skips, unless `zone_name` decides."""
    readings = sorted({wall.replace(fold=fold).astimezone() for fold in (0, 1)})
    existing = [each for each in readings if each.replace(tzinfo=None) == wall]
    named = [each for each in existing if zone_name in (None, each.tzname())]
    if len(named) == 1:
        return named[0]
    if named:
        offsets = " or ".join(f"{each:%z}" for each in named)
        raise UnclearTime(f"{wall} occurs twice in this time zone: add {offsets}.")
    if existing:
        raise UnclearTime(f"{zone_name} is not the local zone: use an offset, such as +0100.")
    raise UnclearTime(f"{wall} does not exist in this time zone: the clocks skip it.")
