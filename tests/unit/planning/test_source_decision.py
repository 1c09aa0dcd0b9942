"""The one decision of all recoveries and rebuilds: which data, and which consent that needs."""

from copy import replace

from etcdpilot.libs.wal.summary import EntryMark
from etcdpilot.model.consent import NO_CONSENT, Consent, ShownCopy
from etcdpilot.model.lost_writes import Loss, LossKind
from etcdpilot.model.next_step import Topic
from etcdpilot.model.reports.clearance import PlannedLoss, open_topic
from etcdpilot.model.reports.copies import CopyKind
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.state.restore_record import LogEnd, RestoreSource
from etcdpilot.planning.repair.source import SourceCandidates, SourceWish, choose
from tests.unit.data_copies import changed, copies_of, salvaged
from tests.unit.tables import cases

HISTORY, LOSS = Topic.HISTORY, Topic.DATA_LOSS


def data(name, revision, cluster_id="c1", term=2, **of_copy):
    source = RestoreSource(name, name, 1, "", revision, None)
    return salvaged(name, term, revision, source, cluster_id, **of_copy)


def read(*members, unreadable="", **more):
    logs = {each.name: LogEnd(2, each.salvaged.index, is_certain=True) for each in members}
    logs |= dict.fromkeys(unreadable, LogEnd())
    members = copies_of(*members, *more.get("backups", ())).only(members)
    return SourceCandidates(members, logs, voters="abc", **more)


A = data("a", 10, samples={"backup": Relation.CONTAINS})
B = data("b", 20, samples={"backup": Relation.CONTAINS})
OTHER = data("c", 15, "c2")
BACKUP, FILE = data("backup", 30, kind=CopyKind.BACKUP), data("file", 5).salvaged.source
ONLY_A = {"member": "a", "covers_logs": True}


@cases(
    "candidates, wish, source, topic",
    {
        "no data": (read(), {}, None, None),
        "the newest member": (read(A, B), {}, "b", None),
        "a backup that continues it": (read(A, backups=[BACKUP]), {}, "backup", None),
        "only a backup": (read(backups=[BACKUP]), {}, "backup", LOSS),
        "a newer backup that cannot be read": (read(A, stored=[BACKUP]), {}, "a", LOSS),
        "a backup of another cluster": (read(OTHER, stored=[BACKUP]), {}, "c", None),
        "an unreadable WAL": (read(A, unreadable="c"), {}, "a", LOSS),
        "the same beside a quorum of WALs": (read(A, B, unreadable="c"), {}, "b", None),
        "files that cannot be copied": (read(A, B, unreadable="c", uncopied="c"), {}, "b", LOSS),
        "a name covers those too": (read(A, B, unreadable="c", uncopied="c"), ONLY_A, "a", None),
        "left out and unreadable": (read(A, logs_left_out={"c": LogEnd()}), {}, "a", None),
        "left out and ahead": (read(A, logs_left_out={"c": LogEnd(2, 11)}), {}, "a", LOSS),
        "clients have seen more": (read(A, served={"a": 11}), {}, "a", LOSS),
        "they have seen no more": (read(A, served={"a": 10}), {}, "a", None),
        "an older member is named": (read(A, B), {"member": "a"}, "a", LOSS),
        "its name covers the others": (read(A, B), ONLY_A, "a", None),
        "also what they have served": (read(A, B, served={"b": 20}), ONLY_A, "a", None),
        "but not their writes since": (read(A, B), ONLY_A | {"newer": ["b"]}, "a", LOSS),
        "nor a newer backup": (read(A, B, stored=[BACKUP]), ONLY_A, "a", LOSS),
        "a mistyped name": (read(A, B), {"member": "z"}, None, HISTORY),
        "two histories": (read(A, OTHER), {}, None, HISTORY),
        "two that look alike": (read(A, B), {"is_split": True}, None, HISTORY),
        "one is named": (read(A, OTHER), {"member": "a"}, "a", None),
        "the best of its side": (read(A, B, OTHER), {"member": "a", "side": ("b",)}, "b", None),
        "its backup": (read(A, OTHER, backups=[BACKUP]), {"member": "a"}, "backup", None),
        "not the other's": (read(A, OTHER, backups=[BACKUP]), {"member": "c"}, "c", None),
        "v2 keys": (read(A, v2_keys={"a": 1}), {}, "a", LOSS),
        "v2 keys and a backup": (read(A, backups=[BACKUP], v2_keys={"a": 1}), {}, "backup", LOSS),
        "exported v2 keys": (read(A, v2_keys={"a": 1}), {"exports_v2": True}, "a", None),
        "a needless file": (read(A), {"file": "file"}, "a", None),
        "a file for gaps": (read(changed(A, is_exact=False)), {"file": "file"}, "file", LOSS),
        "only a file": (read(), {"file": "file"}, "file", LOSS),
        "a preferred file": (read(A), {"file": "file", "prefers_file": True}, "file", LOSS),
        "exactly this file": (read(A, OTHER), {"file": "file", "insists": True}, "file", LOSS),
    },
)
def test_the_source_and_its_question(candidates, wish, source, topic):
    decision = choose(candidates, SourceWish(**wish))
    if decision.takes_file:
        decision = decision.with_file(FILE)
    assert (decision.source and decision.source.name) == source
    assert open_topic(decision.loss, NO_CONSENT) is topic


SOUND, NEWER = data("a", 100), data("b", 150, is_exact=False)
LATER_TERM = changed(data("a", 90), term=3, index=100)
CUT_OFF = changed(data("b", 140, is_exact=False), index=150, uncommitted=1)


@cases(
    "members, best",
    {
        "gaps, but more writes": ((SOUND, changed(NEWER, lost=((10, 19),))), "b"),
        "gaps, and no more writes": ((changed(NEWER, lost=((10, 59),)), SOUND), "a"),
        "doubtful keys": ((SOUND, data("b", 100, doubtful=21)), "a"),
        "a deposed leader with gaps": ((LATER_TERM, changed(CUT_OFF, lost=((10, 19),))), "a"),
        "both have gaps": ((changed(LATER_TERM, is_exact=False), CUT_OFF), "a"),
        "only its successor has gaps": (
            (changed(LATER_TERM, is_exact=False), changed(CUT_OFF, is_exact=True)),
            "a",
        ),
        "a guess has made more revisions": ((LATER_TERM, changed(CUT_OFF, term=3, index=100)), "a"),
        "its successor has lost all": (
            (changed(LATER_TERM, is_exact=False, lost=((2, 90),)), CUT_OFF),
            "b",
        ),
        "a later term": ((data("a", 9, term=3), data("b", 20)), "a"),
        "etcd 3.4 does not tell its term": ((data("a", 9, term=3), data("b", 20, term=0)), "b"),
    },
)
def test_the_member_that_keeps_most_acknowledged_writes_is_chosen(members, best):
    assert choose(read(*members), SourceWish()).chosen.name == best


def test_gaps_and_lost_revisions_are_two_losses():
    decision = choose(read(changed(NEWER, lost=((10, 19),))), SourceWish())
    assert [loss.kind for loss in decision.lost] == [LossKind.REVISIONS, LossKind.GAPS]


def test_members_that_still_run_are_rivals_if_the_later_term_lacks_committed_entries():
    shorter = data("a", 10, term=3, log=RaftLog(3, 10, 10, {10: EntryMark(3, 1)}), runs=True)
    longer = data("b", 20, log=RaftLog(2, 20, 20, {20: EntryMark(2, 2)}), runs=True)
    candidates = replace(read(shorter, longer), logs={"a": LogEnd(3, 10), "b": LogEnd(2, 20)})
    assert choose(candidates, SourceWish()).rivals == (shorter, longer)


def missing(first, last, sentence="Writes are lost.", copy="b"):
    return Loss(LossKind.REVISIONS, "a", copy, ((first, last),), sentence)


GAP, RIVAL = PlannedLoss(writes=(missing(5, 9),)), PlannedLoss(others=(OTHER,))
ACCEPTING = Consent(accepts_loss=True)


@cases(
    "loss, consent, topic",
    {
        "the option": (GAP, ACCEPTING, None),
        "an answer": (GAP, replace(ACCEPTING, shown_loss=GAP.writes), None),
        "an answer about less": (GAP, replace(ACCEPTING, shown_loss=(missing(5, 8),)), LOSS),
        "an answer about more": (GAP, replace(ACCEPTING, shown_loss=(missing(4, 9),)), None),
        "in other words": (GAP, replace(ACCEPTING, shown_loss=(missing(5, 9, "Else."),)), None),
        "of another copy": (GAP, replace(ACCEPTING, shown_loss=(missing(5, 9, copy="c"),)), LOSS),
        "a name accepts no gap": (GAP, Consent(("a",)), LOSS),
        "the option chooses no history": (PlannedLoss(is_chosen=False), ACCEPTING, HISTORY),
        "a history as shown": (RIVAL, Consent(("a",), (ShownCopy("c", 15, 0),)), None),
        "it has gone on": (RIVAL, Consent(("a",), (ShownCopy("c", 14, 0),), True), HISTORY),
    },
)
def test_a_consent_covers_only_its_own_loss(loss, consent, topic):
    assert open_topic(loss, consent) is topic


@cases(
    "in_peer, is_exact, history",
    {
        "the peer is only ahead": (Relation.CONTAINS, True, "ab"),
        "they cannot be compared": (Relation.UNKNOWN, True, "ab"),
        "the named one is damaged": (Relation.DIFFERS, False, "ab"),
        "each has its own writes": (Relation.DIFFERS, True, "a"),
    },
)
def test_a_named_member_gives_way_to_no_peer_with_another_history(in_peer, is_exact, history):
    named = changed(data("a", 10, samples={"b": in_peer}), is_exact=is_exact)
    peer = data("b", 20, samples={"a": Relation.DIFFERS})
    decision = choose(read(named, peer, OTHER), SourceWish("a", ("a", "b"), is_split=True))
    assert (decision.chosen.name, decision.history) == (history[-1], tuple(history))
    assert {each.name for each in decision.given_up} == set("abc") - set(history)


def test_naming_a_common_ancestor_chooses_neither_of_the_histories_that_continue_it():
    ancestor = data("a", 10, samples=dict.fromkeys("bc", Relation.CONTAINS))
    longer = data("b", 20, samples=dict.fromkeys("ac", Relation.DIFFERS))
    shorter = data("c", 15, samples=dict.fromkeys("ab", Relation.DIFFERS))
    candidates = read(ancestor, longer, shorter)
    for name, history in {"a": "a", "b": "ab", "c": "ac"}.items():
        decision = choose(candidates, SourceWish(name, tuple("abc"), is_split=True))
        assert decision.chosen.name == name
        assert {each.name for each in decision.given_up} == set("abc") - set(history)
