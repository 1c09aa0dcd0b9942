"""The order of a store and its forks follow from its manifests, whatever their dates are."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import permutations
from types import SimpleNamespace

import pytest

from etcdpilot.backups.lineage import Attribution, Lineage
from etcdpilot.backups.stream.chain_retention import ages_of
from etcdpilot.libs.snapshot.origins import StateLabel, TimelineEnd
from etcdpilot.libs.snapshot.values import Manifest, RetentionPolicy
from etcdpilot.planning.commands.retention import kept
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
        ((0, -365, 1), 2, [1, 1, 0]),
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
