"""Decides which backups to keep."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import pairwise

from etcdpilot.libs.snapshot.values import Manifest, RetentionPolicy

Period = Callable[[datetime], object]


@dataclass(frozen=True, slots=True)
class Kept:
    """A backup that is kept, and the reasons: `last`, `daily`, …"""

    manifest: Manifest
    reasons: tuple[str, ...]


def kept(
    manifests: Iterable[Manifest], policy: RetentionPolicy, now: datetime, *, every: bool = False
) -> tuple[Kept, ...]:
    """The backups to keep, the newest first.

    For each period (hour, day, ISO week, month, in UTC) the newest backup is kept. Periods without
    a backup do not count, so that old backups stay after a pause. The last backup that was tested
    by a restore is always kept, and so are those with a date in the future, which come from a wrong
    clock. The newest one that was collected from each member is kept too, because `backup collect`
    fetches what is newer. The rules apply only to backups that a schedule has taken, unless
    `every`.
    """
    newest_first = sorted(
        manifests, key=lambda manifest: (manifest.taken_at, manifest.revision), reverse=True
    )
    past = [manifest for manifest in newest_first if manifest.taken_at <= now]
    reasons: dict[str, list[str]] = {manifest.name: [] for manifest in newest_first}
    for manifest in newest_first:
        if manifest.taken_at > now:
            reasons[manifest.name].append("dated in the future")
        elif not every and not manifest.scheduled:
            reasons[manifest.name].append("not from a schedule")
    counted = [manifest for manifest in past if every or manifest.scheduled]
    for manifest in counted[: policy.last]:
        reasons[manifest.name].append("last")
    for word, count, period in _rules(policy):
        for manifest in _newest_of_each(counted, period)[:count]:
            reasons[manifest.name].append(word)
    if proved := _last_proved(past):
        reasons[proved.name].append("last tested restore")
    collected = {each.member: each for each in reversed(past) if each.is_collected}
    for manifest in collected.values():
        reasons[manifest.name].append(f"last of {manifest.member}")
    return tuple(
        Kept(manifest, tuple(why)) for manifest in newest_first if (why := reasons[manifest.name])
    )


def displacing(oldest_first: Sequence[Manifest], staying: Iterable[Kept]) -> list[Manifest]:
    """Return the backups that stay, and directly follow one that does not."""
    names = {each.manifest.name for each in staying}
    pairs = pairwise(oldest_first)
    return [newer for older, newer in pairs if newer.name in names and older.name not in names]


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


def _last_proved(manifests: list[Manifest]) -> Manifest | None:
    proved = [
        (manifest.proved_at, manifest.name, manifest)
        for manifest in manifests
        if manifest.proved_at
    ]
    return max(proved, key=lambda entry: entry[:2])[2] if proved else None
