"""A moment in the history of a cluster, as a user names it."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import datetime, timedelta

from etcdpilot.libs.values import dataclass
from etcdpilot.model.spec.backups import duration_of

LATEST = "latest"
SAME_ATTEMPT = timedelta(hours=1)


@dataclass(frozen=True, slots=True)
class PastMoment:
    """A time or a revision. With neither, the last one that was recorded. `words`: as typed."""

    time: datetime | None = None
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
    """`latest`, `10m`, `10m ago`, `14:05` or a time of ISO 8601. One without a zone is a local
    time. ValueError for anything else."""
    return replace(_moment_of(text, now), words=text.strip())


def _moment_of(text: str, now: datetime) -> PastMoment:
    words = text.strip()
    if words.lower() == LATEST:
        return PastMoment()
    if (ago := duration_of(words.removesuffix("ago").strip())) is not None:
        return PastMoment(now - ago)
    words = re.sub(r" ?UTC$", "Z", words)
    if re.match(r"\d\d:\d\d", words):
        zone = datetime.fromisoformat(f"2000-01-01 {words}").tzinfo
        words = f"{now.astimezone(zone):%Y-%m-%d} {words}"
    if words.isdigit():  # ISO 8601 would read a revision such as 20260131 as a date
        raise ValueError(text)
    try:
        time = datetime.fromisoformat(words)
        return PastMoment((time if time.tzinfo else time.astimezone()).astimezone(now.tzinfo))
    except OverflowError:
        raise ValueError(text) from None
