"""A moment in the history of a cluster, as a user names it."""

from __future__ import annotations

import re
from datetime import datetime

from etcdpilot.libs.values import dataclass
from etcdpilot.model.spec.backups import duration_of

LATEST = "latest"


@dataclass(frozen=True, slots=True)
class PastMoment:
    """A time or a revision. With neither, the last one that was recorded."""

    time: datetime | None = None
    revision: int = 0


def moment_of(text: str, now: datetime) -> PastMoment:
    """`latest`, `10m`, `10m ago`, `14:05` or a time of ISO 8601. One without a zone is a local
    time. ValueError for anything else."""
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
