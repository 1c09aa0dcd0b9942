"""Decides which backups to keep."""

from collections.abc import Callable, Collection, Iterable, Sequence
from datetime import UTC, datetime, timedelta
from itertools import dropwhile, pairwise, takewhile

from msgspec import Struct

from etcdpilot.libs.snapshot.snapshot_values import Manifest, RetentionPolicy
from etcdpilot.model.spec.backup_settings import CLOCK_JUMP

Period = Callable[[datetime], object]
UNCOUNTED, OLDEST, RECENT = "not from a schedule", "oldest", "last hour"
HOUR = timedelta(hours=1)
CHEAP_BYTES, READ_PER_FREED = 1 << 30, 4


class Kept(Struct, frozen=True):
    """A backup that is kept, and the reasons: `last`, `daily`, …"""

    manifest: Manifest
    reasons: tuple[str, ...]


def kept(
    oldest_first: Sequence[Manifest],
    policy: RetentionPolicy,
    now: datetime,
    *,
    every: bool = False,
    trusts_clock: bool = False,
) -> tuple[Kept, ...]:
    """Return the backups to keep, the newest first. They are given by timeline and revision.

    For each period (hour, day, ISO week, month, in UTC) the newest backup is kept. Periods without
    a backup do not count, so that old backups stay after a pause. A rule that has fewer periods
    than it asks for also keeps the oldest backup. Any rule by period keeps all of the last hour,
    so that a backup after a mistake does not delete the one from just before it.

    The last backup that was tested
    by a restore is always kept. The newest one that was collected from each member is kept too,
    because `backup collect` fetches what is newer. The rules apply only to backups that a schedule
    has taken, unless `every`. A backup whose date cannot be right stays, and displaces no other.
    Nor does the first one after a long pause, unless `trusts_clock`.
    """
    newest_first, misdated = oldest_first[::-1], _misdated(oldest_first, now)
    past = [manifest for manifest in newest_first if manifest.name not in misdated]
    reasons: dict[str, list[str]] = {manifest.name: [] for manifest in newest_first}
    for manifest in newest_first:
        if manifest.name in misdated:
            reasons[manifest.name].append(misdated[manifest.name])
        elif not every and not manifest.scheduled:
            reasons[manifest.name].append(UNCOUNTED)
    counted = [manifest for manifest in past if every or manifest.scheduled]
    for manifest in counted[: policy.last]:
        reasons[manifest.name].append("last")
    has_jumped = len(counted) > 1 and counted[0].taken_at - counted[1].taken_at > CLOCK_JUMP
    rules = [(word, count, period) for word, count, period in _rules(policy) if count]
    is_unfilled = False
    for word, count, period in rules:
        places = count + 1 if has_jumped and not trusts_clock else count
        newest = _newest_of_each(counted, period)[:places]
        is_unfilled |= len(newest) < places
        for manifest in newest:
            reasons[manifest.name].append(word)
    if is_unfilled and counted and not reasons[counted[-1].name]:
        reasons[counted[-1].name].append(OLDEST)
    for manifest in counted:
        if rules and now - manifest.taken_at <= HOUR and not reasons[manifest.name]:
            reasons[manifest.name].append(RECENT)
    if proved := [(each.proved_at, each.name) for each in past if each.proved_at]:
        _, last_proved = max(proved)
        reasons[last_proved].append("last tested restore")
    collected = {each.member: each for each in reversed(past) if each.is_collected}
    for manifest in collected.values():
        reasons[manifest.name].append(f"last of {manifest.member}")
    return tuple(
        Kept(manifest, tuple(why)) for manifest in newest_first if (why := reasons[manifest.name])
    )


def awaiting_segment(
    oldest_first: Sequence[Manifest], bases: Collection[str], now: datetime
) -> set[str]:
    """Name the snapshots that a recorder has taken after the last of the `bases` that segments
    name. It may be paused for any time, so the newest stays. Of one that is crash-looping, the
    others go after an hour."""
    later = takewhile(lambda each: each.name not in bases, reversed(oldest_first))
    present = oldest_first[-1].cluster_id if oldest_first else None
    taken = [each for each in later if each.for_recorder and each.cluster_id == present]
    return {each.name for each in taken if each is taken[0] or now - each.taken_at <= HOUR}


def _misdated(oldest_first: Sequence[Manifest], now: datetime) -> dict[str, str]:
    """Name the backups whose dates contradict their order or the clock, with the reason."""
    misdated, latest = {}, datetime.min.replace(tzinfo=UTC)
    for manifest in oldest_first:
        if manifest.taken_at > now:
            misdated[manifest.name] = "dated in the future"
        elif manifest.taken_at < latest:
            misdated[manifest.name] = "has a higher revision than a later one"
        else:
            latest = manifest.taken_at
    return misdated


def displacing(
    oldest_first: Sequence[Manifest], staying: Iterable[Kept], going: Iterable[Manifest]
) -> list[Manifest]:
    """Return the backups that must be intact before others go: the next one after each, and all
    later ones that fill a place of `keep`. So must the oldest, before its successor goes."""
    reasons = {each.manifest.name: each.reasons for each in staying}
    names = {each.name for each in going}
    pairs = pairwise(dropwhile(lambda each: each.name not in names, oldest_first))
    later = [
        newer
        for older, newer in pairs
        if newer.name in reasons
        if older.name not in reasons or reasons[newer.name] not in ((UNCOUNTED,), (RECENT,))
    ]
    oldest = [
        older
        for older, newer in pairwise(oldest_first)
        if reasons.get(older.name) == (OLDEST,) and newer.name in names
    ]
    return oldest + later


def is_worth_reading(unread: Iterable[Manifest], going: Iterable[Manifest]) -> bool:
    """Let large backups go in batches. Otherwise `hourly: 24` would read 24 of them every hour."""
    freed = sum(each.stored_size for each in going)
    return sum(each.stored_size for each in unread) <= max(CHEAP_BYTES, READ_PER_FREED * freed)


def _rules(policy: RetentionPolicy) -> tuple[tuple[str, int, Period], ...]:
    return (
        ("hourly", policy.hourly, lambda at: (at.date(), at.hour)),
        ("daily", policy.daily, lambda at: at.date()),
        ("weekly", policy.weekly, lambda at: at.isocalendar()[:2]),
        ("monthly", policy.monthly, lambda at: (at.year, at.month)),
    )


def _newest_of_each(newest_first: list[Manifest], period: Period) -> list[Manifest]:
    first: dict[object, Manifest] = {}
    for manifest in newest_first:
        first.setdefault(period(manifest.taken_at.astimezone(UTC)), manifest)
    return list(first.values())
