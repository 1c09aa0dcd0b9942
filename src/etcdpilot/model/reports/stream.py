"""What the recorder of `backup stream` notes about its work."""

from datetime import datetime, timedelta

from etcdpilot.libs.values import dataclass

# The recorder writes at least twice a minute, also if nothing changes.
SILENT_AFTER = timedelta(minutes=2)


@dataclass(frozen=True, slots=True)
class StreamGap:
    """The revisions between `last` and `resumed` cannot be restored. `since` and `until` are the
    times of these two."""

    last: int
    resumed: int
    since: datetime
    until: datetime
    why: str


@dataclass(frozen=True, slots=True)
class Recording:
    """The newest segment. A chain cannot show that its end was cut off, so this is kept apart from
    the store. `trouble`: why the recorder cannot go on, if it runs. `uncopied_since`: when the
    second store has begun to fail, with the cause `copy_trouble`."""

    store: str = ""
    cluster_id: str = ""
    number: int = 0
    digest: str = ""
    revision: int = 0
    until: datetime | None = None
    trouble: str = ""
    gaps: tuple[StreamGap, ...] = ()
    uncopied_since: datetime | None = None
    copy_trouble: str = ""

    def is_silent(self, now: datetime) -> bool:
        return self.until is None or now - self.until > SILENT_AFTER
