"""The settings for backups in a cluster file: where, how often, and how many are kept."""

from __future__ import annotations

import re
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.libs.values import dataclass

if TYPE_CHECKING:
    from etcdpilot.libs.snapshot.values import RetentionPolicy

DAILY = "daily"
WORDS = {"hourly": timedelta(hours=1), "daily": timedelta(days=1), "weekly": timedelta(weeks=1)}
UNITS = {
    "y": timedelta(days=365),
    "w": timedelta(weeks=1),
    "d": timedelta(days=1),
    "h": timedelta(hours=1),
    "m": timedelta(minutes=1),
}
LONGEST = 100 * UNITS["y"]


@dataclass(frozen=True, slots=True)
class OnMembers:
    """Snapshots that a timer on each host writes to a directory there."""

    directory: str = ""  # empty: one of its own below /var/backups/etcd
    schedule: str = DAILY
    keep: int = 7
    scheduled: bool = False  # the cluster file asks for them


@dataclass(frozen=True, slots=True)
class BackupSpec:
    """`options` belong to an object store (endpoint, region, credentials-file, ca-file); paths in
    them are absolute."""

    store: str  # /path, file:///path or s3://bucket/prefix; empty: beside the state of the cluster
    options: tuple[tuple[str, str], ...] = ()
    schedule: str = DAILY  # hourly, daily, weekly, or an interval such as 6h
    keep: RetentionPolicy | None = None  # None: all of them
    on_members: OnMembers = OnMembers()
    # the cluster file names a schedule; without one, `schedule` is what `backup schedule` takes
    scheduled: bool = False
    # each backup includes the state directory, encrypted to this public key; empty: it does not
    recovery_key: str = ""


@dataclass(frozen=True, slots=True)
class LastBackup:
    """The newest verified backup, from the state directory."""

    name: str
    where: str  # the store's URL, or a file
    revision: int
    taken_at: datetime
    proved_at: datetime


def interval_of(schedule: str) -> timedelta:
    """`hourly`, `daily`, `weekly`, or `6h`; ValueError for anything else."""
    if schedule in WORDS:
        return WORDS[schedule]
    found = re.fullmatch(r"([0-9]{1,6})([ywdhm])", schedule)
    every = int(found[1]) * UNITS[found[2]] if found else timedelta(0)
    if not timedelta(0) < every <= LONGEST:
        raise ValueError(
            f"{schedule[:60]!a} is not a valid schedule; write hourly, daily, weekly or an interval such as 6h"
        )
    return every
