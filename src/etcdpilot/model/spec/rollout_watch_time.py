"""How long the first member with a new configuration or release is watched."""

from datetime import timedelta

from etcdpilot.model.spec.backup_settings import duration_of

WATCH_VARIABLE = "ETCDPILOT_WATCH_AFTER_CHANGE"
LONGEST_WATCH = timedelta(minutes=30)  # the operator ends a round that is silent for an hour


def parse_watch(value: object) -> float:
    """Return the seconds, or raise ValueError."""
    length = timedelta() if str(value) == "0" else duration_of(str(value))
    if length is None or length > LONGEST_WATCH:
        raise ValueError("must be a duration from 0s to 30m, such as 15s")
    return length.total_seconds()
