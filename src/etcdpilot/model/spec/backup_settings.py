"""The settings for backups in a cluster file: where, how often, and how many are kept."""

from __future__ import annotations

import re
import zlib
from datetime import timedelta
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote

from msgspec import Struct

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.json_values import AwareTime

if TYPE_CHECKING:
    from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy

DAILY = "daily"
WORDS = {"hourly": timedelta(hours=1), "daily": timedelta(days=1), "weekly": timedelta(weeks=1)}
UNITS = {
    "y": timedelta(days=365),
    "w": timedelta(weeks=1),
    "d": timedelta(days=1),
    "h": timedelta(hours=1),
    "m": timedelta(minutes=1),
}
UNIT_WORDS = {  # without the s of the plural, so that `s` itself is empty
    **dict.fromkeys(("year", "yr"), UNITS["y"]),
    **dict.fromkeys(("month", "mo"), UNITS["y"] / 12),
    "week": UNITS["w"],
    "day": UNITS["d"],
    **dict.fromkeys(("hour", "hr"), UNITS["h"]),
    **dict.fromkeys(("minute", "min"), UNITS["m"]),
    **dict.fromkeys(("second", "sec", ""), timedelta(seconds=1)),
}
PART = r"([0-9]{1,9}(?:\.[0-9]{1,9})?) ?([A-Za-z]+)"
# A longer pause between backups may be a jump of the clock, so it makes nothing old.
CLOCK_JUMP = timedelta(days=8)
LONGEST = 100 * UNITS["y"]
# `backup.keep` of new cluster files. It suits every schedule, and keeps at most 49 backups
# beside those of the last hour.
INITIAL_KEEP = {"hourly": 24, "daily": 7, "weekly": 6, "monthly": 12}


class OnMembers(Struct, frozen=True):
    """Snapshots that a timer on each host writes to a directory there."""

    directory: str = ""  # empty: one of its own below /var/backups/etcd
    schedule: str = DAILY
    keep: int = 7
    scheduled: bool = False  # the cluster file asks for them
    keeps_periods: bool = True  # `keep` counts periods of the schedule, as no count was written
    months: int = 12  # beside those periods, the newest of this many months stays
    is_off: bool = False  # `on-members: false`


class StreamSpec(Struct, frozen=True):
    """Continuous backup. `keep`: how far back every moment can be restored."""

    keep: timedelta = timedelta(days=2)


class BackupKeys(Struct, frozen=True):
    """Public keys. `local_key`: a key in the state directory can decrypt new backups too."""

    encrypt_to: tuple[str, ...] = ()
    signed_by: tuple[str, ...] = ()
    local_key: bool = True

    @property
    def wants_signatures(self) -> bool:
        return bool(self.encrypt_to or self.signed_by)


class StoreSpec(Struct, frozen=True):
    store: str
    options: tuple[tuple[str, str], ...] = ()

    @property
    def is_remote(self) -> bool:
        return "://" in self.store and not self.store.startswith("file://")

    @property
    def url(self) -> str:
        """Return the URL as the opened store and all records spell it, without opening that."""
        return (self.store if self.is_remote else quote(self.store, safe="/:")).rstrip("/")


def path_or_url(url: str) -> str:
    """Return the path that a `file://` URL stands for, and any other text as it is."""
    return unquote(url.removeprefix("file://")) if url.startswith("file://") else url


class BackupSpec(Struct, frozen=True):
    """`options` belong to an object store (endpoint, region, credentials-file, ca-file); paths in
    them are absolute."""

    store: str  # /path, file:///path or the URL of a bucket; empty: beside the state of the cluster
    options: tuple[tuple[str, str], ...] = ()
    schedule: str = DAILY  # hourly, daily, weekly, or an interval such as 6h
    keep: RetentionPolicy | None = None  # None: all of them
    on_members: OnMembers = OnMembers()
    # the cluster file names a schedule; without one, `schedule` is what `backup schedule` takes
    scheduled: bool = False
    # each backup includes the state directory, encrypted to this public key; empty: it does not
    recovery_key: str = ""
    stream: StreamSpec | None = None  # None: the cluster file does not ask for it
    keys: BackupKeys = BackupKeys()
    copy: StoreSpec | None = None  # the second store

    @property
    def stores(self) -> tuple[StoreSpec, ...]:
        return (StoreSpec(self.store, self.options), *((self.copy,) if self.copy else ()))

    @property
    def is_initial(self) -> bool:
        """Tell whether this is the section of a new cluster file, which asks for no backups yet.
        Turning the members' snapshots off asks for none either."""
        if self.keep is not None and self.keep != type(self.keep)(**INITIAL_KEEP):
            return False
        if self.keep is None and not self.on_members.is_off:
            return False
        on_members = OnMembers(is_off=self.on_members.is_off)
        return self == BackupSpec("", keep=self.keep, on_members=on_members)


class LastCopy(Struct, frozen=True):
    """The second store, from the state directory. `problem`: why the last copy failed."""

    store: str
    behind_since: AwareTime | None = None  # None: it has the last backup of the first store
    problem: str = ""


class LastBackup(Struct, frozen=True):
    """The newest verified backup, from the state directory."""

    name: str
    where: str  # the store's URL, or a file
    revision: int
    taken_at: AwareTime
    proved_at: AwareTime
    cluster_id: str = "0"  # in hex; 0 if it is not known


class LastWrite(Struct, frozen=True):
    """The newest write in a backup. Its checksum is too short to reveal the value."""

    key: str  # in hex
    revision: int
    version: int
    checksum: int

    @staticmethod
    def of(write: KeyValue) -> LastWrite:
        checksum = zlib.crc32(write.value) & 0xFFFF
        return LastWrite(write.key.hex(), write.mod_revision, write.version, checksum)


class BackupMark(Struct, frozen=True):
    """A backup whose writes the cluster must have."""

    backup: LastBackup
    last_write: LastWrite | None = None
    addresses: tuple[str, ...] = ()  # at which the cluster was reached
    missed_at: int | None = None  # the revision of the cluster when it was seen without them
    is_accepted: bool = False  # a person goes on without them
    accepted_at: int = 0  # the revision of the cluster then; the consent covers no lower one
    last_deletion: LastWrite | None = None  # if the backup ends with one

    @property
    def is_missed(self) -> bool:
        return self.missed_at is not None and not self.is_accepted


class FullerBackup(Struct, frozen=True):
    """The last backup before nearly all keys were deleted."""

    name: str
    keys: int
    timeline: str  # of the first backup without them
    emptied_at: int  # the revision of that one
    is_accepted: bool = False  # remembered while the backup exists, so that it can be undone


class BackupComparison(Struct, frozen=True):
    marks: tuple[BackupMark, ...] = ()  # those that members have answered for
    has_failed: bool = False
    is_accepted: bool = False  # no backup was taken since a loss was accepted
    is_by_revision: bool = False  # a last write is compacted, unknown, or hidden from this user

    @property
    def missed(self) -> list[BackupMark]:
        return [each for each in self.marks if each.is_missed]


def duration_of(text: str) -> timedelta | None:
    """`90d`, `1h30m`, `1.5h`, `2 years`, `8760h0m0s`; None for anything else. A year has 365 days.
    `M` is refused: it may mean minutes or months."""
    if len(text) > 60 or not re.fullmatch(rf"(?:{PART} ?)+", text):
        return None
    seconds = 0.0
    for number, word in re.findall(PART, text):
        unit = UNITS.get(word.lower()) or UNIT_WORDS.get(word.lower().removesuffix("s"))
        if word == "M" or unit is None:
            return None
        seconds += float(number) * unit.total_seconds()
    return timedelta(seconds=round(min(seconds, 2 * LONGEST.total_seconds())))


def plain_schedule(schedule: str) -> str:
    """The spelling from which timers are made: a word, or one number with one letter."""
    every = interval_of(schedule)
    if schedule.lower() in WORDS or re.fullmatch(r"[0-9]+[ywdhm]", schedule):
        return schedule.lower()
    return next(f"{every // unit}{letter}" for letter, unit in UNITS.items() if not every % unit)


def interval_of(schedule: str) -> timedelta:
    """`hourly`, `daily`, `weekly`, or `6h`; ValueError for anything else."""
    every = WORDS.get(schedule.lower()) or duration_of(schedule)
    if every is None or every % UNITS["m"]:
        every = timedelta(0)
    if not timedelta(0) < every <= LONGEST:
        raise ValueError(
            f"{schedule[:60]!a} is not a valid schedule; write hourly, daily, weekly or an interval such as 6h"
        )
    return every
