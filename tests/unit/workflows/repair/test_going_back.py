"""When a repair returns to a kept copy, and which copies its way back names."""

from copy import replace

from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.given_up import as_sides, given_up_beside
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.reports.way_back import best_of_each_side
from etcdpilot.workflows.repair.going_back import must_go_back
from etcdpilot.workflows.repair.report import MadeMove
from tests.unit.tables import cases
from tests.unit.workflows.repair.runs import unattended

PATH = "/var/lib/etcd/member.aside-1"


@cases(
    "options, backup, goes_back",
    {
        "a kept copy": ("--rebuild", f"m1:{PATH}", True),
        "one in the state": ("--rebuild", "/state/set-aside/m1.db", True),
        "only a last resort": ("--accept-data-loss", f"m1:{PATH}", False),
        "an ordinary backup": ("--rebuild --accept-data-loss", "/backups/old.db", False),
    },
)
def test_only_a_kept_copy_with_rebuild_replaces_better_data(options, backup, goes_back):
    assert must_go_back(unattended(options, backup=backup)) is goes_back


@cases(
    "cure, set_aside, goes_back",
    {
        "it has returned": (Cure.REBUILD, f"{PATH}2", False),
        "it has finished its return": (Cure.FINISH_REBUILD, f"{PATH}2", False),
        "it has finished the wrong rebuild": (Cure.FINISH_REBUILD, PATH, True),
        "it has only corrected a file": (Cure.CORRECT, "/etc/etcd.yml.old", True),
    },
)
def test_a_run_goes_back_once(cure, set_aside, goes_back):
    run = unattended("--rebuild", backup=f"m1:{PATH}")
    run.report.moves.append(MadeMove(Move(cure), None))
    run.report.kept.append(("host", set_aside))
    assert must_go_back(run) is goes_back


def stopped(name, cluster_id, index):
    return DataCopy(name, cluster_id, revision=index, log=RaftLog(2, index, index))


def test_each_history_is_named_once_by_its_best_copy_that_was_set_aside():
    copies = [stopped("a", "1", 5), stopped("b", "1", 9), stopped("c", "2", 3)]
    copies.append(stopped("not renamed", "2", 4))
    sides = [replace(x, name=x.member if x.member in "abc" else "") for x in as_sides(copies)]
    assert [each.name for each in best_of_each_side(sides)] == ["b", "c"]


@cases(
    "changes, keeps, is_given_up",
    {
        "the quorum has its writes": ({"fate": Relation.CONTAINS}, (), False),
        "raft has given them to the quorum": ({}, (), False),
        "another history": ({"fate": Relation.DIFFERS}, ("a",), True),
        "another quorum": ({"fate": Relation.CONTAINS, "leader": 2}, ("a",), True),
        "an older state": ({"found_in": frozenset("a")}, ("a",), False),
        "no write": ({"has_no_write": True}, ("a",), False),
    },
)
def test_whose_rejoin_gives_up_writes(changes, keeps, is_given_up):
    serving = replace(stopped("a", "1", 9), leader=1)
    leaving = replace(stopped("b", "1", 5), **changes)
    assert bool(given_up_beside([serving, leaving], [leaving], keeps)) is is_given_up


def test_a_run_goes_back_after_it_has_finished_a_rebuild_from_other_data():
    run = unattended("--rebuild", backup=f"m1:{PATH}")
    run.report.moves.append(MadeMove(Move(Cure.FINISH_REBUILD), None))
    run.report.kept.append(("host", f"{PATH}2"))
    run.report.has_finished_other_rebuild = True
    assert must_go_back(run)
