"""Which backups are kept: examples, and rules for all combinations."""

from __future__ import annotations

from copy import replace
from datetime import UTC, datetime, timedelta

from hypothesis import given
from hypothesis import strategies as some

from etcdpilot.libs.snapshot.snapshot_values import Manifest, RetentionPolicy
from etcdpilot.planning.commands import kept_backups
from tests.unit.backups.sample_manifest import MANIFEST

NOW = datetime(2026, 3, 15, 12, 0, tzinfo=UTC)


def kept(backups, policy, now, every=False):
    """All clocks are right here. `tests/unit/backups/test_timelines.py` has wrong ones."""
    return kept_backups.kept(sorted(backups, key=lambda x: x.taken_at), policy, now, every=every)


def expendable(backups, policy, now, every=False):
    staying = {each.manifest.name for each in kept(backups, policy, now, every=every)}
    return tuple(sorted((x for x in backups if x.name not in staying), key=lambda x: x.taken_at))


def backup(hours_ago: float, revision: int = 1) -> Manifest:
    taken_at = NOW - timedelta(hours=hours_ago)
    return replace(MANIFEST, taken_at=taken_at, revision=revision, scheduled=True)


def ages(manifests: tuple[Manifest, ...]) -> list[float]:
    return [(NOW - manifest.taken_at) / timedelta(hours=1) for manifest in manifests]


def test_the_newest_backup_of_each_day_is_kept() -> None:
    backups = [backup(hours) for hours in range(0, 24 * 10, 6)]
    stay = kept(backups, RetentionPolicy(daily=3), NOW)
    assert ages(tuple(entry.manifest for entry in stay)) == [0, 18, 42]
    assert {entry.reasons for entry in stay} == {("daily",)}


def test_a_backup_that_several_rules_keep_lists_all_of_them() -> None:
    stay = kept(
        [backup(0), backup(1), backup(2)], RetentionPolicy(last=2, hourly=1, monthly=1), NOW
    )
    assert [entry.reasons for entry in stay] == [("last", "hourly", "monthly"), ("last",)]


def test_old_backups_are_kept_if_there_are_no_newer_ones() -> None:
    old = [backup(24 * 400), backup(24 * 500)]
    assert len(kept(old, RetentionPolicy(daily=2), NOW)) == 2


def test_weeks_are_counted_by_iso_at_the_turn_of_the_year() -> None:
    sunday, monday = (
        replace(MANIFEST, taken_at=datetime(2027, 1, day, tzinfo=UTC), scheduled=True)
        for day in (3, 4)
    )
    thursday = replace(MANIFEST, taken_at=datetime(2026, 12, 31, tzinfo=UTC), scheduled=True)
    stay = kept(
        [sunday, monday, thursday], RetentionPolicy(weekly=5), datetime(2027, 2, 1, tzinfo=UTC)
    )
    assert [entry.reasons for entry in stay] == [("weekly",), ("weekly",), ("oldest",)]
    assert [entry.manifest for entry in stay] == [monday, sunday, thursday]


def test_the_oldest_backup_stays_until_every_rule_is_filled() -> None:
    backups = [backup(2), backup(26), backup(27), backup(28)]
    assert ages(expendable(backups, RetentionPolicy(daily=3), NOW)) == [27]
    assert ages(expendable(backups, RetentionPolicy(daily=2, monthly=2), NOW)) == [27]
    assert ages(expendable(backups, RetentionPolicy(daily=2), NOW)) == [28, 27]


def test_a_rule_by_period_keeps_the_last_hour_but_a_count_does_not() -> None:
    backups = [backup(0), backup(0.5), backup(1), backup(1.25)]
    assert ages(expendable(backups, RetentionPolicy(daily=1), NOW)) == [1.25]
    assert ages(expendable(backups, RetentionPolicy(last=1), NOW)) == [1.25, 1, 0.5]


def test_only_the_recorders_snapshots_after_its_last_base_await_a_segment() -> None:
    before, base, given_up, paused = (
        replace(backup(hours), for_recorder=True) for hours in (50, 30, 20, 10)
    )
    backups = [before, base, given_up, paused, backup(0)]
    assert kept_backups.awaiting_segment(backups, {base.name}, NOW) == {paused.name}
    assert kept_backups.awaiting_segment(backups, {paused.name}, NOW) == set()


def test_a_backup_dated_in_the_future_is_kept_in_addition() -> None:
    stay = kept([backup(-5), backup(1), backup(2)], RetentionPolicy(last=1), NOW)
    assert ages(tuple(entry.manifest for entry in stay)) == [-5, 1]
    assert stay[0].reasons == ("dated in the future",)


def test_a_collected_backup_that_was_deleted_is_not_fetched_again() -> None:
    """`backup collect` fetches the snapshots that are newer than the newest one of the member."""
    first, second = (
        replace(backup(hours), member=name, endpoint=f"/there/{name}.db")
        for name, hours in (("etcd-0", 2), ("etcd-1", 1))
    )
    older = replace(first, taken_at=first.taken_at - timedelta(days=1))
    stay = kept([older, first, second], RetentionPolicy(last=1), NOW)
    assert [entry.manifest for entry in stay] == [second, first]


def test_the_last_backup_that_was_verified_by_a_restore_is_always_kept() -> None:
    proved = backup(1000).proved(NOW - timedelta(hours=500))
    earlier = backup(900).proved(NOW - timedelta(hours=600))
    stay = kept([backup(0), proved, earlier], RetentionPolicy(last=1), NOW)
    assert [entry.manifest for entry in stay] == [backup(0), proved]


def test_a_schedule_deletes_no_backup_that_was_taken_by_hand() -> None:
    by_hand = replace(backup(3), scheduled=False)
    backups = [backup(2), by_hand, backup(5)]
    assert ages(expendable(backups, RetentionPolicy(daily=1), NOW)) == [5]
    assert ages(expendable(backups, RetentionPolicy(daily=1), NOW, every=True)) == [5, 3]
    newer = replace(backup(0), scheduled=False)
    assert expendable([newer, backup(1)], RetentionPolicy(last=1), NOW) == ()


policies = some.builds(
    lambda counts: RetentionPolicy(*counts),
    some.tuples(*[some.integers(0, 5)] * 5).filter(lambda counts: any(counts)),
)
mixtures = some.lists(some.builds(backup, some.floats(-100, 20_000)), max_size=40)


@given(backups=mixtures, policy=policies)
def test_the_newest_backup_is_always_kept(backups: list[Manifest], policy: RetentionPolicy) -> None:
    stay = {entry.manifest.name for entry in kept(backups, policy, NOW)}
    go = {manifest.name for manifest in expendable(backups, policy, NOW)}
    assert stay | go == {manifest.name for manifest in backups} and not stay & go
    if backups:
        assert max(backups, key=lambda manifest: manifest.taken_at).name in stay


@given(backups=mixtures, policy=policies)
def test_pruning_twice_deletes_nothing_more(
    backups: list[Manifest], policy: RetentionPolicy
) -> None:
    left = [entry.manifest for entry in kept(backups, policy, NOW)]
    assert expendable(left, policy, NOW) == ()


def test_of_two_backups_of_the_same_second_the_higher_revision_is_the_last() -> None:
    (last,) = kept([backup(0, 1), backup(0, 2)], RetentionPolicy(last=1), NOW)
    assert (last.manifest.revision, last.reasons) == (2, ("last",))


def test_a_jump_of_the_clock_costs_no_backup_its_place() -> None:
    jump = kept_backups.CLOCK_JUMP / timedelta(hours=1)
    for gap, places in ((jump - 1, 1), (jump, 1), (jump + 1, 2)):
        backups = [backup(0), *(backup(gap + 24 * days) for days in range(4))]
        assert len(kept(backups[:2], RetentionPolicy(daily=1), NOW)) == places
        assert len(kept(backups, RetentionPolicy(daily=2), NOW)) == places + 1
        assert len(kept(backups, RetentionPolicy(last=1), NOW)) == 1


def test_of_backups_that_were_tested_together_the_same_stays_in_any_order() -> None:
    tested = [replace(backup(5, revision), proved_at=NOW) for revision in (1, 2)]
    for order in (tested, tested[::-1]):
        assert expendable([*order, backup(0, 3)], RetentionPolicy(last=1), NOW) == (tested[0],)


def test_a_pause_gives_a_spare_place_unless_the_clock_is_trusted() -> None:
    backups, policy = [backup(24 * 20), backup(0)], RetentionPolicy(daily=1)
    assert len(kept_backups.kept(backups, policy, NOW)) == 2
    assert len(kept_backups.kept(backups, policy, NOW, trusts_clock=True)) == 1
