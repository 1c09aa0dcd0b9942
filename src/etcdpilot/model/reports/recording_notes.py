"""What the recorder of `backup stream` notes about its work."""

from datetime import datetime, timedelta

from msgspec import Struct

from etcdpilot.model.json_values import AwareTime

# The recorder writes at least twice a minute, also if nothing changes.
SILENT_AFTER = timedelta(minutes=2)


class StreamGap(Struct, frozen=True):
    """The revisions between `last` and `resumed` cannot be restored. `since` and `until` are the
    times of these two."""

    last: int
    resumed: int
    since: AwareTime
    until: AwareTime
    why: str


class Recording(Struct, frozen=True):
    """The newest segment. A chain cannot show that its end was cut off, so this is kept apart from
    the store. `trouble`: why the recorder cannot go on, if it runs. `uncopied_since`: when the
    second store has begun to fail, with the cause `copy_trouble`."""

    store: str = ""
    cluster_id: str = ""
    number: int = 0
    digest: str = ""
    revision: int = 0
    until: AwareTime | None = None
    trouble: str = ""
    gaps: tuple[StreamGap, ...] = ()
    uncopied_since: AwareTime | None = None
    copy_trouble: str = ""

    def is_silent(self, now: datetime) -> bool:
        return self.until is None or now - self.until > SILENT_AFTER
