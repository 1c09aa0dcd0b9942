"""Which copies of the data a plan may start, fill or give up."""

from copy import replace

import pytest

from etcdpilot.libs.wal.summary import EntryMark
from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.comparison import HashOfPresentKeys, LastRevision, differences
from etcdpilot.model.plans.plans import Plan, PlannedStep
from etcdpilot.model.reports.copies import (
    CopyKind,
    as_shown,
    consent_covers,
    judged,
)
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.reports.starts import Damage, DataReport, MemberLocation, StartFault
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.member_steps import AddLearner, RemoveMember, StartLearner
from etcdpilot.model.steps.steps import (
    DisableService,
    KeepCopy,
    MoveDataAside,
    RestartMember,
    StartMembers,
    StopMembers,
)
from etcdpilot.observing.starts.data_damage import WalReading
from etcdpilot.planning.checks import copy_checks as checks
from etcdpilot.planning.checks.copy_checks import AffectedMembers
from tests.unit.data_copies import changed, copies_of, data_copy

CONTAINS, DIFFERS, UNKNOWN = Relation
MEMBERS = tuple(MemberEntry(int(name, 16), name, (), (), False) for name in "abc")


def member(name, requests, *, first=1, term=2, **more):
    """`requests` has a letter for each entry of its log, which it still has from `first` on."""
    marks = {at: EntryMark(2, ord(x)) for at, x in enumerate(requests, 1) if at >= first}
    log = RaftLog(term, len(requests), len(requests), marks)
    place = MemberLocation(name, {}, f"/{name}", LogSource())
    return data_copy(
        name, "c1", name, MEMBERS, revision=len(requests), place=place, log=log, **more
    )


def serving(name, requests, **more):
    return member(name, requests, leader=0xA, url=f"http://{name}", runs=True, **more)


def returned(name, **more):
    return replace(member(name, "xyz", kind=CopyKind.RETURNED, **more), cluster_id="old")


def fates(*copies):
    copies = judged(copies_of(*copies))
    return list(map(copies.fate, copies))


def plan_with(*steps, down="c"):
    states = {x: MemberState.DOWN if x in down else MemberState.VOTING for x in "abc"}
    start = Membership.of(**states)
    return Plan("prod", start, tuple(PlannedStep(each, start, start) for each in steps))


def names(histories):
    return ["".join(sorted(each.name for each in history)) for history in histories]


@pytest.mark.parametrize(
    ("stopped", "fate"),
    [
        (member("c", "pq"), CONTAINS),
        (member("c", "pX"), DIFFERS),
        (member("c", "pqrst"), DIFFERS),
        (member("c", "p"), UNKNOWN),
        (member("c", "p", samples={"a": CONTAINS}), CONTAINS),
        (member("c", "pq", samples={"a": DIFFERS}), DIFFERS),
        (member("c", "pX", samples={"a": CONTAINS}), DIFFERS),
        (member("c", "XY", has_no_write=True), CONTAINS),
        (replace(member("c", "pq"), cluster_id="c2"), DIFFERS),
    ],
)
def test_a_quorum_has_the_writes_of_a_stopped_member_only_with_evidence(stopped, fate):
    assert fates(serving("a", "pqrs", first=2), stopped)[1] is fate


def test_rejected_puts_in_a_wal_count_only_if_the_logs_cannot_be_compared():
    stopped = member("c", "pq", lack_its_puts=frozenset("a"))
    assert fates(serving("a", "pqr"), stopped)[1] is CONTAINS
    assert fates(serving("a", "pqr", first=3), stopped)[1] is DIFFERS


def test_two_copies_with_one_name_each_have_their_own_fate():
    behind, forked = member("c", "pq"), member("c", "pX")
    forked = replace(forked, place=replace(forked.place, data="/elsewhere"))
    assert fates(serving("a", "pqr"), forked, behind)[1:] == [DIFFERS, CONTAINS]


def test_members_that_are_only_behind_may_start():
    assert fates(member("a", "p"), member("b", "pqr"), member("c", "pqr")) == [CONTAINS] * 3


def test_a_member_that_is_read_at_its_old_and_its_new_address_has_one_vote():
    def read_twice(*copies):
        return [*copies, *(replace(each, name=f"{each.name} (before)") for each in copies)]

    behind, ahead = member("a", "p"), member("b", "pqr")
    assert fates(*read_twice(behind, ahead, member("c", "pqr"))) == [CONTAINS] * 6
    assert fates(*read_twice(behind, ahead, member("c", "p")))[1] is DIFFERS
    assert fates(behind, *read_twice(ahead))[1] is UNKNOWN


def test_two_older_disks_would_outvote_the_only_copy():
    assert fates(member("a", "p"), member("b", "pq"), member("c", "pqr"))[2] is DIFFERS


def test_a_member_that_only_lags_does_not_outvote_one_with_an_unreadable_wal():
    log = WalReading().raft_log(applied=3, applied_term=2)
    damaged = replace(member("c", "pqr", is_damaged=True), log=log)
    assert fates(member("a", "pq"), member("b", "pqr"), damaged)[2] is not DIFFERS


def test_one_member_with_a_later_term_would_overwrite_it():
    assert fates(member("a", "pX", term=3), member("b", "pqr"), member("c", "pqr"))[2] is DIFFERS


def test_an_unread_voter_could_complete_a_quorum_that_lacks_its_writes():
    behind, ahead = member("a", "p"), member("b", "pqr")
    assert fates(behind, ahead) == [CONTAINS, UNKNOWN]
    assert fates(behind, changed(ahead, runs=True))[1] is CONTAINS
    assert fates(behind, ahead, data_copy("c", "", has_no_write=True))[1] is CONTAINS


def test_running_members_that_were_read_one_after_the_other_do_not_differ():
    busy = [
        member(name, "pqrs"[:end], runs=True) for name, end in zip("abc", (2, 3, 4), strict=True)
    ]
    assert DIFFERS not in fates(*busy)


def test_only_data_of_the_serving_lineage_is_set_aside_without_a_comparison():
    copies = judged(copies_of(serving("a", "pqrs", first=2), member("b", "p"), data_copy("c", "")))
    assert list(map(copies.may_set_aside, copies))[1:] == [True, False]


def test_a_plan_affects_the_members_that_were_down():
    stop, start = StopMembers(("a", "b"), ""), StartMembers(("a", "b", "c"))
    assert checks.affected_members(plan_with(stop, start), ()).starting == {"c"}
    assert checks.affected_members(plan_with(start, down="abc"), [stop]).starting == {"c"}
    assert not checks.affected_members(plan_with(RestartMember("a", "")), ()).is_any
    assert not checks.affected_members(plan_with(StartMembers(("c",), running=("c",))), ()).is_any
    assert checks.affected_members(
        plan_with(StartMembers(("c",), ("c",), ("c",))), ()
    ).starting == {"c"}


def test_a_replacement_starts_no_old_data():
    leave = (RemoveMember("c", "c", ""), MoveDataAside("c", "/c", ""))
    affected = checks.affected_members(
        plan_with(*leave, AddLearner("c", ()), StartLearner("c")), ()
    )
    assert affected == AffectedMembers(frozenset(), *[frozenset("c")] * 4)


def test_data_that_could_not_be_compared_is_copied_before_its_start():
    copies = judged(copies_of(serving("a", "pqrs", first=2), member("c", "p")))
    plan = plan_with(StartMembers(("c",)))
    kept = checks.with_copies_kept(plan, checks.affected_members(plan, ()), copies, NO_CONSENT)
    assert [type(each.step) for each in kept.steps] == [KeepCopy, StartMembers]


def test_consent_allows_a_replacement_of_data_that_differs_but_no_start():
    copies = judged(copies_of(serving("a", "pqrs"), serving("b", "pqrs"), member("c", "pX")))
    start, leave = (
        AffectedMembers(starting=frozenset("c")),
        AffectedMembers(set_aside=frozenset("c")),
    )
    histories = checks.open_choice(start, copies)
    assert names(histories) == names(checks.open_choice(leave, copies)) == ["ab", "c"]
    assert checks.given_up_with(Consent(("a",)), histories, start) is None
    assert checks.given_up_with(Consent(("c",)), histories, leave) is None
    assert checks.given_up_with(NO_CONSENT, histories, leave) is None
    assert names([checks.given_up_with(Consent(("b",)), histories, leave)]) == ["c"]


def test_an_answer_does_not_cover_later_writes():
    shown = member("c", "xyz")
    consent = Consent(("a",), (as_shown(shown),))
    assert consent_covers(consent, [shown])
    assert not consent_covers(consent, [changed(shown, revision=4)])
    assert not consent_covers(consent, [replace(shown, name="b")])


@pytest.mark.parametrize(
    "shown", [member("c", "xyz"), data_copy("c", "c1", revision=3, raft_index=3)]
)
def test_an_answer_covers_later_entries_only_if_they_change_no_data(shown):
    consent = Consent(("a",), (as_shown(shown),))
    assert consent_covers(consent, [replace(shown, log=RaftLog(2, 9, 9, written=3))])
    assert not consent_covers(consent, [replace(shown, log=RaftLog(2, 9, 9, written=4))])


def test_returned_members_are_given_up_only_if_their_restore_has_settled_their_writes():
    leave = AffectedMembers(set_aside=frozenset("bc"))
    later = judged(copies_of(serving("a", "p"), returned("b"), returned("c", is_settled=True)))
    assert names(checks.open_choice(leave, later)) == ["a", "b"]
    settled = judged(copies_of(serving("a", "p"), returned("b", is_settled=True)))
    assert not checks.open_choice(leave, settled)


def test_a_returned_majority_is_compared_again_after_its_stop():
    stops = (DisableService("b", ""), DisableService("c", ""))
    copies, aside = [returned("b"), returned("c")], MoveDataAside("b", "/b", "")
    cut = checks.until_old_cluster_stops(plan_with(*stops, aside), copies, serves=False)
    assert (tuple(each.step for each in cut.steps), cut.continues) == (stops, True)
    assert checks.until_old_cluster_stops(plan_with(stops[0], aside), copies, serves=False) is None


def test_a_start_without_a_quorum_also_endangers_the_member_that_waits_for_it():
    older = [member(name, "pXYZW", first=5, term=3) for name in "ab"]
    copies = judged(copies_of(*older, member("c", "pqr", runs=True)))
    plan = plan_with(StartMembers(("a", "b")), down="abc")
    kept = checks.with_copies_kept(plan, checks.affected_members(plan, ()), copies, NO_CONSENT)
    assert [x.step.member for x in kept.steps if isinstance(x.step, KeepCopy)] == ["c"]


def test_the_history_that_has_all_writes_is_offered_first():
    copies = judged(copies_of(member("a", "p"), member("b", "pq"), member("c", "pqr")))
    assert names(checks.open_choice(AffectedMembers(starting=frozenset("abc")), copies)) == [
        "c",
        "ab",
    ]


def test_a_damaged_member_is_not_outvoted_while_its_wal_has_the_only_copy():
    damaged = member("c", "pqr", is_damaged=True)
    assert fates(member("a", "p"), member("b", "pq"), damaged)[2] is DIFFERS


@pytest.mark.parametrize(
    "obscure", [member("b", "pqs", term=3, is_damaged=True), data_copy("b", "")]
)
def test_a_copy_that_cannot_be_compared_unites_no_histories(obscure):
    copies = judged(copies_of(member("a", "pqs", term=3), obscure, member("c", "pqr")))
    histories = checks.open_choice(AffectedMembers(starting=frozenset("abc")), copies)
    assert [each[0].name for each in histories] == ["a", "c"]


def test_one_member_with_a_later_term_makes_two_histories():
    copies = judged(copies_of(member("a", "pq", term=3), member("c", "pqr")))
    assert len(checks.open_choice(AffectedMembers(starting=frozenset("ac")), copies)) == 2


@pytest.mark.parametrize(
    ("highest", "cluster_id", "is_newer"),
    [
        ((5, 5, 9), "c1", True),
        ((5, 9, 9), "c1", False),
        ((5, None, 9), "c1", False),
        ((5, 5, 5), "c2", False),
    ],
)
def test_a_backup_is_ahead_only_of_a_quorum_that_cannot_reach_it(highest, cluster_id, is_newer):
    backup = data_copy("backup", cluster_id, revision=9, kind=CopyKind.BACKUP)
    copies = [
        member(x, "pq", highest_revision=most) for x, most in zip("abc", highest, strict=True)
    ]
    assert (checks.newer_than_quorum([backup], copies) is backup) is is_newer


def test_a_difference_has_no_empty_side():
    (difference,) = differences({"a": LastRevision(3, 5), "b": LastRevision(4, 5)})
    assert difference.sides == (("a", "b"),)


def test_a_member_that_was_filled_from_another_is_no_vote():
    hashes = {x: HashOfPresentKeys(value, 5) for x, value in zip("abc", (1, 1, 2), strict=True)}
    assert next(differences(hashes)).outliers == ("c",)
    assert next(differences(hashes, filled={"b"})).outliers == ()


FOUNDED = DataReport(has_wal=True, logged=3, voters=3)


@pytest.mark.parametrize(
    ("data", "has_no_write"),
    [
        (DataReport(has_wal=True), True),  # a failed start has left an empty WAL
        (FOUNDED, True),
        (replace(FOUNDED, revision=1, logged=9), True),
        (replace(FOUNDED, logged=4), False),
        (replace(FOUNDED, revision=9), False),
        (replace(FOUNDED, unchecked="the database"), False),
        (replace(FOUNDED, revision=1, unapplied=1), False),
        (replace(FOUNDED, revision=1, unapplied=None), False),
        (replace(FOUNDED, revision=1, has_v2_keys=True), False),
        (replace(FOUNDED, revision=1, has_auth=True), False),
        (replace(FOUNDED, damage=(Damage(StartFault.WAL, ""),)), False),
    ],
)
def test_data_has_no_write_only_if_no_client_can_have_written(data, has_no_write):
    assert data.has_no_write is has_no_write


def test_a_member_that_stays_stopped_is_not_copied():
    older = [member(name, "pXYZW", first=5, term=3) for name in "ab"]
    copies = judged(copies_of(*older, member("c", "pqr", runs=False)))
    plan = plan_with(StartMembers(("a", "b")), down="abc")
    assert copies.fate(copies[2]) is UNKNOWN
    assert (
        checks.with_copies_kept(plan, checks.affected_members(plan, ()), copies, NO_CONSENT) == plan
    )
