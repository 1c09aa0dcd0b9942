"""The order of a store and its forks follow from its manifests, whatever their dates are."""

import json
from copy import replace
from datetime import UTC, datetime, timedelta
from itertools import permutations
from types import SimpleNamespace

import pytest

from etcdpilot.backups.directory_store import DirectoryStore, looks_unmounted
from etcdpilot.backups.lineage import Attribution, Lineage
from etcdpilot.backups.stream.chain_retention import ages_of, due_parts
from etcdpilot.backups.stream.chains import Chain
from etcdpilot.libs.snapshot.origins import StateLabel, TimelineEnd
from etcdpilot.libs.snapshot.snapshot_values import Manifest, RetentionPolicy
from etcdpilot.planning.commands.kept_backups import displacing, is_worth_reading, kept
from etcdpilot.state.records import FORMER, REVISION
from etcdpilot.workflows.state.stored_states import state_in
from tests.unit.backups.sample_manifest import MANIFEST


def day(number):
    return datetime(2026, 1, 1, tzinfo=UTC) + timedelta(days=number)


def backup(timeline, revision, date, *ends):
    origin = {"cluster_id": int(timeline, 16), "lineage": "a", "restored_from": ends}
    return replace(MANIFEST, revision=revision, taken_at=day(date), scheduled=True, **origin)


def without_state(*manifests):
    return Attribution.of(Lineage(), manifests)


def test_no_date_changes_the_order():
    ended = TimelineEnd("a", day(0), revision=20)
    places = (("a", 10), ("a", 20), ("b", 5, ended), ("b", 6, ended))
    for dates in permutations((-365, 0, 1, 365)):
        pairs = zip(places, dates, strict=True)
        manifests = [backup(x, revision, date, *ends) for (x, revision, *ends), date in pairs]
        attribution = without_state(*manifests)
        assert sorted(manifests[2:] + manifests[1::-1], key=attribution.tree.order) == manifests
        assert attribution.heads == ["b"]


@pytest.mark.parametrize(
    ("may_run", "revision", "date", "is_fork"),
    [(True, 10, 0, True), (False, 10, 9, False), (False, 11, 0, False), (False, 11, 9, True)],
    ids=["not seen", "a clock was ahead", "saved until its stop", "went on"],
)
def test_the_old_cluster_counts_until_it_is_known_to_have_ended(may_run, revision, date, is_fork):
    end = TimelineEnd("a", day(1), 10, may_run)
    attribution = without_state(backup("a", revision, date), backup("b", 99, 2, end))
    assert attribution.heads == (["a", "b"] if is_fork else ["b"])
    assert replace(attribution, requested="a/b").shared_timelines == ({"a"} if is_fork else set())


def test_writes_that_a_restore_elsewhere_has_missed_stay_after_the_old_cluster_has_ended():
    end = TimelineEnd("a", day(5), 10, may_run=False, partly_seen=True)
    attribution = Attribution.of(Lineage.up_to("b", (end,)), [backup("a", 11, 4)])
    assert attribution.shared_timelines == {"a"} and attribution.rivals == ["a"]


def test_a_clone_does_not_prune_the_original_by_naming_their_lineage():
    clone = Lineage.up_to("b", (TimelineEnd("a", day(1), 10, may_run=True),))
    attribution = Attribution.of(clone, [backup("a", 10, 0)])
    assert replace(attribution, requested="a").shared_timelines == {"a"}


@pytest.mark.parametrize(("revision", "is_fork"), [(10**9, False), (6 * 10**12, True)])
def test_a_restore_of_an_earlier_release_that_saw_no_member_may_be_a_fork(revision, is_fork):
    records = {
        FORMER.name: b'[{"cluster_id": "a", "token_hash": "", "until": "2026-01-02T00:00Z"}]',
        REVISION.name: b'{"highest": %d}' % revision,
    }
    assert [each.may_run for each in state_in(records).former()] == [is_fork]
    assert ("a" in without_state(backup("a", 1, 0), backup("b", revision, 2)).heads) == is_fork


def test_a_clone_shares_all_timelines_before_its_fork_and_none_after_it():
    ends = tuple(TimelineEnd(x, day(0), may_run=x == "b") for x in "abc")
    assert Attribution.of(Lineage.up_to("d", ends), ()).shared_timelines == {"a", "b"}


@pytest.mark.parametrize(("last_of_first", "heads"), [(1, ["b"]), (3, ["a", "b"])])
def test_timelines_of_earlier_releases_are_a_fork_only_if_they_overlap(last_of_first, heads):
    manifests = backup("a", 1, 0), backup("a", 2, last_of_first), backup("b", 10**10, 2)
    assert without_state(*manifests).heads == heads


@pytest.mark.parametrize("wrong_date", [-365, 365])
@pytest.mark.parametrize("now", [3, 366])
def test_a_backup_with_a_wrong_date_stays_and_displaces_no_other(wrong_date, now):
    manifests = [backup("a", at, date) for at, date in enumerate((0, 1, 2, wrong_date))]
    staying = kept(manifests, RetentionPolicy(daily=2), day(now))
    assert [each.manifest.revision for each in staying] == [3, 2, 1]


@pytest.mark.parametrize(
    ("starts", "now", "days"),
    [
        ((0, 1, 2), 365, [2, 1, 0]),
        ((0, 1, 365), 366, [2, 1, 0]),
        ((0, -365, 1), 2, [1, 0, 0]),
        ((0, 1, 5), 2, [1, 0, 0]),
    ],
    ids=["the pruner is ahead", "both are ahead", "the recorder was behind", "it is ahead"],
)
def test_a_wrong_clock_makes_no_recorded_day_older(starts, now, days):
    ends = [SimpleNamespace(name=each, until=day(each + 1)) for each in starts]
    stretches = [SimpleNamespace(since=day(each.name), last=each) for each in ends]
    assert [each.days for each in ages_of(stretches, day(now)).values()] == days


def test_a_manifest_and_the_name_of_a_copy_keep_their_label():
    label = StateLabel("b-0a1b2c3d", 7, 4, "", "0123456789ab")
    manifest = replace(backup("b", 1, 0, TimelineEnd("a", day(0), 5, True)), state=label)
    assert Manifest.from_json(json.loads(json.dumps(manifest.to_json()))) == manifest
    assert StateLabel.in_name(f"{manifest.name}.v0000-0a1b2c3d{label.ending}") == label
    assert StateLabel.in_name(f"{manifest.name}.v0000-0a1b2c3d.state") is None


def chain_of(*starts, **damage):
    """Each stretch takes two days and ten segments. Its base is named after its first day."""
    stretches = [
        SimpleNamespace(
            since=day(start),
            last=SimpleNamespace(name=start, until=day(start + 2)),
            base=SimpleNamespace(name=start, needs_from=10 * at + 1),
        )
        for at, start in enumerate(starts)
    ]
    return replace(Chain("a", tuple(stretches), (), length=10 * len(starts)), **damage)


def due(days, *chains):
    return [(first, bases) for _, first, bases in due_parts(chains, timedelta(days), day(6))]


@pytest.mark.parametrize(
    ("days", "first", "bases"),
    [(0, 21, {4}), (1.9, 21, {4}), (2, 11, {2, 4}), (3, 11, {2, 4}), (4.1, 1, {0, 2, 4})],
)
def test_a_recorded_period_stays_whole_while_any_part_of_it_is_due(days, first, bases):
    assert due(days, chain_of(0, 2, 4)) == [(first, bases)]


def test_an_earlier_chain_expires_unless_the_age_of_its_end_is_unknown():
    assert due(1, chain_of(0, 2), chain_of(4)) == [(21, set()), (1, {4})]
    assert due(1, chain_of(0, 2, lost_end="cut"), chain_of(4)) == [(11, {2}), (1, {4})]


def test_unreadable_segments_before_a_period_that_is_due_stay():
    assert due(3, chain_of(4, problems=("cut",))) == [(0, {4})]


@pytest.mark.parametrize(
    ("dates", "read"), [((0, 1, 2), []), ((0, 1, 2, 2.5), [3]), ((0, 1, 2, 3), [1, 2, 3])]
)
def test_only_backups_that_are_newer_than_one_that_goes_are_read(dates, read):
    manifests = [backup("a", at, date) for at, date in enumerate(dates)]
    staying = kept(manifests, RetentionPolicy(daily=3), day(4))
    going = [x for x in manifests if x not in [each.manifest for each in staying]]
    assert [each.revision for each in displacing(manifests, staying, going)] == read


@pytest.mark.parametrize(("mebibytes", "batch"), [(10, 1), (2000, 6)])
def test_large_backups_are_deleted_in_batches(mebibytes, batch):
    one = [replace(MANIFEST, size=mebibytes << 20)]
    assert next(x for x in range(1, 25) if is_worth_reading(one * 24, one * x)) == batch


def test_a_store_at_or_below_an_empty_directory_looks_unmounted(tmp_path):
    (tmp_path / "mnt").mkdir()
    paths = ("mnt", "mnt/backups/etcd", ".", "deleted")
    assert [x for x in paths if looks_unmounted(DirectoryStore(tmp_path / x))] == list(paths[:2])
