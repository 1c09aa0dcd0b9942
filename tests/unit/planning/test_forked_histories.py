"""Draws stopped members with up to four histories, whose older log entries may be purged.

A history is a word, with one letter for each write. It contains those that are its prefixes.
"""

from copy import replace

from hypothesis import example, given
from hypothesis import strategies as st

from etcdpilot.libs.wal.summary import EntryMark
from etcdpilot.model.reports.copies import Salvaged
from etcdpilot.model.reports.given_up_histories import as_sides
from etcdpilot.model.reports.histories import histories_of
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.planning.repair.source import SourceCandidates, SourceWish, choose
from tests.unit.data_copies import changed, copies_of, data_copy

DISKS = st.dictionaries(
    st.text("ab", min_size=1, max_size=4), st.booleans(), min_size=2, max_size=4
)
HIDDEN_FORK = {"aaaa": True, "ab": False}


def copy_of(writes, is_purged):
    last = len(writes)
    indexes = range(last if is_purged else 1, last + 1)
    marks = {at: EntryMark(2, int(writes[:at], 16)) for at in indexes}
    log = RaftLog(2, last, last, marks)
    return data_copy(writes, "c1", revision=last, log=log, fate=Relation.DIFFERS)


def copies_on(disks):
    return copies_of(*(copy_of(*disk) for disk in disks.items()))


def survivors_on(disks):
    members = []
    for copy in copies_on(disks):
        source = RestoreSource(copy.name, copy.name, 1, "", copy.revision, None)
        members.append(replace(copy, snapshot=Salvaged(source, 2, copy.revision)))
    return copies_of(*members)


@given(DISKS)
@example(HIDDEN_FORK)
def test_a_diagnosis_unites_no_separate_histories(disks):
    for head, *others in histories_of(copies_on(disks)):
        assert all(head.name.startswith(other.name) for other in others)


@given(DISKS)
@example(HIDDEN_FORK)
def test_each_write_has_a_way_back(disks):
    for copy in as_sides(copies_on(disks)):
        assert copy.side[0].startswith(copy.member)


@given(DISKS)
@example(HIDDEN_FORK)
def test_the_writes_of_the_named_member_stay_also_if_a_diagnosis_has_united_all(disks):
    members = survivors_on(disks)
    for name in disks:
        wish = SourceWish(name, tuple(disks), is_split=True)
        assert choose(SourceCandidates(members, {}), wish).chosen.name.startswith(name)


def test_members_that_are_known_to_be_merely_behind_have_one_history():
    copies = copies_on(dict.fromkeys(("a", "aba", "ab"), False))
    assert len(histories_of(copies)) == len({copy.side for copy in as_sides(copies)}) == 1


def test_a_common_ancestor_is_not_the_first_choice():
    ancestor = changed(copy_of("a", False), fate=Relation.CONTAINS, found_in={"aa", "ab"})
    forks = [changed(copy_of(name, False), missing_in={"a"}) for name in ("aa", "ab")]
    assert histories_of(copies_of(ancestor, *forks))[-1].copies == (ancestor,)


@given(DISKS)
@example(HIDDEN_FORK)
def test_without_a_name_no_write_is_lost_unasked(disks):
    decision = choose(SourceCandidates(survivors_on(disks), {}), SourceWish())
    assert decision.rivals or decision.lost or all(map(decision.chosen.name.startswith, disks))
