"""Which copy a cluster is rebuilt from, and what that loses."""

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.wal.summary import EntryMark
from etcdpilot.model.reports.copies import CopyKind
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.reports.sources import best_source, rivals_of, stored_losses
from etcdpilot.model.state.restore_record import LogEnd, RestoreSource
from tests.unit.data_copies import changed, copies_of, salvaged


def survivor(name, revision, cluster_id="a", term=2, **evidence):
    source = RestoreSource("", name, 0, "", revision, None)
    writes = (KeyValue(b"key", b"", revision, revision, 1, 0),)
    return salvaged(name, term, revision, source, cluster_id, writes=writes, **evidence)


def backup(revision, cluster_id="a"):
    return survivor("backup", revision, cluster_id, kind=CopyKind.BACKUP)


def test_a_backup_that_has_the_writes_of_the_member_and_more_is_used_without_a_loss():
    member, newer = survivor("m", 10, samples={"backup": Relation.CONTAINS}), backup(20)
    assert best_source(copies_of(member), [newer]) is newer
    assert not list(stored_losses(newer, copies_of(member), [newer]))
    assert best_source(copies_of(member), [backup(10)]) is member


def test_a_backup_of_another_history_or_cluster_is_not_used():
    member = survivor("m", 10, samples={"backup": Relation.DIFFERS})
    assert best_source(copies_of(member), [backup(20)]) is member
    assert len(list(stored_losses(member, copies_of(member), [backup(20)]))) == 1
    assert best_source(copies_of(survivor("m", 10)), [backup(20, "b")]).name == "m"


def test_an_older_backup_with_other_writes_is_a_loss():
    member, older = survivor("m", 10), backup(5)
    assert not list(stored_losses(member, copies_of(member), [older]))
    other = changed(older, samples={"m": Relation.DIFFERS})
    assert list(stored_losses(member, copies_of(member, other).only([member]), [other]))


def test_a_backup_that_cannot_be_compared_is_used_only_with_consent():
    member, newer = survivor("m", 10), backup(20)
    assert best_source(copies_of(member), [newer]) is newer
    assert list(stored_losses(newer, copies_of(member), [newer]))


def test_members_without_a_write_are_neither_chosen_nor_rivals():
    empty = [survivor(name, 1, name, term=9, has_no_write=True) for name in "bcd"]
    assert not rivals_of(empty[0], copies_of(*empty), {})
    assert best_source(copies_of(*empty, survivor("m", 10))).name == "m"


def test_the_logs_show_a_second_history_that_a_compaction_hides():
    def with_entry(name, revision, digest):
        return survivor(
            name, revision, log=RaftLog(2, revision, revision, {10: EntryMark(2, digest)})
        )

    chosen, behind, other = with_entry("a", 20, 1), with_entry("b", 10, 1), with_entry("c", 10, 2)
    logs = dict.fromkeys("bc", LogEnd(2, 10, True))
    assert rivals_of(chosen, copies_of(chosen, behind, other), logs) == [other]
