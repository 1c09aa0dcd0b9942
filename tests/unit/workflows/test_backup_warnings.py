"""What the timer concludes from a new backup and the others in its store."""

from copy import replace
from datetime import UTC, datetime, timedelta

import pytest

from etcdpilot.backups.catalogue import StoredBackups
from etcdpilot.backups.lineage import Attribution, Lineage
from etcdpilot.libs.snapshot.origins import TimelineEnd
from etcdpilot.model.reports.upkeep_tasks import AcceptedWarning
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.last_backup import MOST_DAMAGED, note_damage
from etcdpilot.state.records import DAMAGED_COPIES, FORMER, Former
from etcdpilot.state.upkeep_notes import ACCEPTED
from etcdpilot.workflows.backup.prune import awaiting_decision
from etcdpilot.workflows.upkeep.backup_warnings import MOST_SPARED, deleted_keys, other_sites
from tests.support.states import writing
from tests.unit.backups.sample_manifest import MANIFEST

START, DAY = datetime(2026, 1, 1, tzinfo=UTC), timedelta(days=1)


def backup(day, **changes):
    usual = {"cluster_id": 0xA, "lineage": "a", "scheduled": True, "revision": day}
    return replace(MANIFEST, taken_at=START + day * DAY, **usual | changes)


def deletions(state, *backups):
    return list(deleted_keys(backups[-1], StoredBackups(backups, (), (), ()), state))


def test_both_sides_of_a_fork_report_it_but_a_restore_alone_does_not():
    end = TimelineEnd("a", START + 3 * DAY, 1, may_run=True, partly_seen=True)
    missed, returned = backup(2), backup(5)
    restored = backup(4, cluster_id=0xB, restored_from=(end,))
    old, new = Lineage.up_to("a", ()), Lineage.up_to("b", (end,))

    def keys(own, *manifests):
        return [x.key for x in other_sites(manifests[-1], Attribution.of(own, manifests))]

    assert keys(new, missed, restored) == keys(old, missed, restored) == []
    assert keys(old, restored, returned) == ["BAK-030 b"]
    assert keys(new, returned, restored) == ["BAK-030 a"]


@pytest.mark.parametrize(
    ("before", "after", "count"), [(0, 0, 0), (5, 0, 1), (50, 1, 0), (500, 50, 1), (500, 51, 0)]
)
def test_only_the_loss_of_nearly_all_keys_is_reported(tmp_path, before, after, count):
    backups = backup(1, keys=before), backup(2, keys=after, scheduled=False), backup(3, keys=after)
    assert len(deletions(StateFolder(tmp_path), *backups)) == count


@pytest.mark.parametrize("is_restored", [False, True])
def test_the_backup_with_deleted_keys_stays_until_a_person_decides(tmp_path, is_restored):
    state, full = StateFolder(tmp_path), backup(1, keys=5)
    (warning,) = deletions(state, full, backup(2, keys=0))
    assert deletions(state, backup(3, keys=9)) and full.name in awaiting_decision(state)
    if not is_restored:
        state.note(ACCEPTED, (AcceptedWarning.of(warning, START),))
    assert not deletions(state, full, backup(4, keys=5 * is_restored, cluster_id=0xA + is_restored))
    assert not awaiting_decision(state)


@pytest.mark.parametrize("was_reported", [True, False])
def test_a_recovery_from_the_emptied_members_decides_nothing(tmp_path, was_reported):
    state, full = writing(tmp_path), backup(1, keys=5)
    if was_reported:
        deletions(state, full, backup(2, keys=0))
    state.write(FORMER, (Former("a", "", START.isoformat(), restored=2),))
    assert deletions(state, full, backup(3, keys=0, cluster_id=0xB))
    assert deletions(state, backup(4, keys=9, cluster_id=0xB))
    assert set(awaiting_decision(state)) == {full.name}


def test_each_deletion_has_its_own_decision_up_to_a_limit(tmp_path):
    state = StateFolder(tmp_path)
    fulls = [backup(2 * keys, keys=keys) for keys in range(1, MOST_SPARED + 2)]
    for full in fulls:
        warnings = deletions(state, full, backup(full.revision + 1, keys=0))
    state.note(ACCEPTED, (AcceptedWarning.of(warnings[0], START),))
    deletions(state, backup(99, keys=0))
    assert set(awaiting_decision(state)) == {each.name for each in fulls[1:-1]}


def test_the_note_of_a_store_that_stays_away_has_a_limit(tmp_path):
    state = StateFolder(tmp_path)
    note_damage(state, {f"file:///b/{number}": "missing" for number in range(2 * MOST_DAMAGED)})
    assert len(state.read(DAMAGED_COPIES)) == 1 + MOST_DAMAGED


@pytest.mark.parametrize(
    ("keys", "spared"),
    [
        ((600, 250, 90, 30, 20), [600]),
        ((600, 400, 0), [600, 400]),
        ((601, 600, 0), [600]),
        ((600, 200, 200, 50), []),
    ],
)
def test_a_deletion_may_span_several_backups(tmp_path, keys, spared):
    state, backups = StateFolder(tmp_path), []
    for day, count in enumerate(keys):
        backups.append(backup(day, keys=count))
        deletions(state, *backups)
    assert [each.keys for each in backups if each.name in awaiting_decision(state)] == spared
