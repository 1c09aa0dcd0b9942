"""Which copies are kept ones, and which of them the way back of a repair names."""

import hashlib
from contextlib import nullcontext
from copy import replace

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.model.reports.given_up_histories import as_sides, given_up_beside
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.reports.way_back import best_of_each_side
from etcdpilot.model.staged_data import DataOrigin
from etcdpilot.workflows.context.kept_copies import names_kept_copy
from etcdpilot.workflows.repair.rebuild.rebuild_loop import is_origin, is_same_source
from tests.unit.data_copies import changed, copies_of, data_copy
from tests.unit.tables import cases
from tests.unit.workflows.repair.runs import unattended


@cases(
    "name, is_kept",
    {
        "on a host": ("m1:/var/lib/etcd/member.aside-1", True),
        "in the state": ("/state/set-aside/m1.db", True),
        "an ordinary backup": ("/backups/old.db", False),
    },
)
def test_which_backups_are_kept_copies(name, is_kept):
    assert names_kept_copy(name) is is_kept


@cases(
    "begun, named, is_same",
    {
        "a kept copy by its path": ("m1:/data/member.aside-1", "/data/member.aside-1", True),
        "the same file": ("monday/etcd.db", "monday/etcd.db", True),
        "another file with that name": ("monday/etcd.db", "friday/etcd.db", False),
    },
)
def test_which_source_an_interrupted_rebuild_stands_for(begun, named, is_same):
    assert is_same_source(begun, named) is is_same


@cases(
    "name, content, is_same",
    {
        "the same file": ("etcd.db", b"monday", True),
        "a copy of it": ("copy.db", b"monday", True),
        "it was overwritten": ("etcd.db", b"friday", False),
    },
)
async def test_a_staged_file_is_known_by_its_content(name, content, is_same, tmp_path):
    staged = DataOrigin(str(tmp_path / "etcd.db"), hashlib.sha256(b"monday").hexdigest())
    run, file = unattended(), tmp_path / name
    run.user.open_backup = lambda _: nullcontext(BackupInput(file, name))
    file.write_bytes(content)
    assert await is_origin(DataOrigin.in_mark(staged.as_mark("aside-1")), str(file), run) is is_same


async def test_a_stored_backup_is_known_by_its_name_without_a_download():
    assert await is_origin(DataOrigin("latest", "ad57"), "latest", unattended())


def stopped(name, cluster_id, index):
    return data_copy(name, cluster_id, revision=index, log=RaftLog(2, index, index))


def test_each_history_is_named_once_by_its_best_copy_that_was_set_aside():
    copies = [stopped("a", "1", 5), stopped("b", "1", 9), stopped("c", "2", 3)]
    copies.append(stopped("not renamed", "2", 4))
    sides = [
        replace(x, name=x.member if x.member in "abc" else "") for x in as_sides(copies_of(*copies))
    ]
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
    serving = changed(stopped("a", "1", 9), leader=1)
    leaving = changed(stopped("b", "1", 5), **changes)
    assert bool(given_up_beside(copies_of(serving, leaving), [leaving], keeps)) is is_given_up
