"""The printed commands undo a mistake, and the judge notices if they do not."""

import pytest

from etcdpilot.model.reports.undo_events import UndoEvent
from etcdpilot.workflows.change import way_back_notice
from etcdpilot.workflows.repair.loop import RepairLoop
from lab.generators.simulate.regrets import draw_regret, sequence_of
from lab.generators.simulate.sequence import FAILED, HEALTHY, live, story
from lab.generators.simulate.variants import Variant
from lab.generators.simulate.world import disk
from lab.generators.simulate.world.store import Store
from lab.support.extent import only_long
from lab.support.regret.judge import UNDONE

ALL = "etcd-0 etcd-1 etcd-2"
BACKUP, RESTORE = "type backup save; write", "mistake 0 restore latest"
WRONG_BACKUP = f"{BACKUP}; stop etcd-0; write; {RESTORE}; write; regret restore"
RENAMED = f"write; stop {ALL}; rename .bak {ALL}; {RESTORE}; regret keys"
PUT_BACK = (
    f"copy /member.old {ALL}; write; stop {ALL}; rename /member.bak {ALL}; "
    f"put-back /member.old {ALL}; {RESTORE}; regret keys"
)


def lived(site, lines, **variant):
    return live(site, sequence_of(Variant(tls="off", **variant), lines.split("; ")))


def test_a_wrong_restore_is_undone_and_so_is_that(site):
    run = lived(site, f"{WRONG_BACKUP}; regret keys; prune copies")
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"
    expected = {("mistake", UNDONE), ("undoing the undo", UNDONE), ("pruning", "deleted")}
    assert run.regrets.keys() == expected


def test_renamed_data_is_found_after_its_directory_was_set_aside(site):
    run = lived(site, PUT_BACK)
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"
    assert run.regrets == {("mistake", UNDONE): 1}


@pytest.mark.parametrize(
    ("mistake", "in_pods"), [(RESTORE, False), ("mistake 0 repair --member etcd-1", True)]
)
def test_the_history_of_a_stopped_member_gets_its_own_way_back(site, mistake, in_pods):
    split = f"image; write; stop {ALL}; roll-back etcd-1 etcd-2; start etcd-1 etcd-2; write"
    run = lived(site, f"{split}; {mistake}; regret keys", in_pods=in_pods)
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"
    assert run.regrets == {("mistake", UNDONE): 1}


def test_a_simulated_log_tells_its_last_write_from_all_earlier_ones():
    """Otherwise old members with later writes would seem to have none."""
    store = Store({})
    for number in range(1, 200):
        store = store.next(writes=store.writes | 1 << number)
    assert len(set(store.digests)) == store.index


def test_a_repair_that_ends_before_its_summary_leaves_the_way_back_to_the_next(site, monkeypatch):
    look = RepairLoop.is_done_after_round

    def look_until_data_is_given_up(loop, cluster):
        if loop.run.report.given_up and loop.run.report.changes:
            raise KeyboardInterrupt
        return look(loop, cluster)

    monkeypatch.setattr(RepairLoop, "is_done_after_round", look_until_data_is_given_up)
    split = f"image; write; stop {ALL}; roll-back etcd-1 etcd-2; start etcd-1 etcd-2; write"
    repair = "repair --yes --rebuild --accept-data-loss --member etcd-1"
    run = lived(site, f"{split}; interrupt 9999 {repair}; mistake 0 {repair}; mistake 0 repair")
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"
    _, second, third = run.transcript.split("$ etcdpilot repair")[1:4]
    assert "Nothing needs a repair" in second
    assert "To undo this" in second
    assert "To undo this" not in third


def test_the_volumes_of_nodes_that_were_not_lost_get_a_way_back(site):
    returned = "stop etcd-0; write; lose etcd-1 etcd-2; type recover quorum; return"
    run = lived(site, f"{returned}; mistake 0 repair; regret keys", in_pods=True)
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"
    assert run.regrets == {("mistake", UNDONE): 1}


@pytest.mark.parametrize("clients", ["write", "only roles"])
def test_a_rebuild_asks_before_it_passes_over_newer_renamed_data(site, clients):
    renamed = "stop etcd-0; write; stop etcd-1 etcd-2; rename .bak etcd-1 etcd-2"
    run = lived(site, f"{clients}; {renamed}; mistake 1 repair --rebuild; regret restore")
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"
    assert "lacks writes of the kept copy" in run.transcript


def copy_that_is_behind(event):
    return next(each for each in event.copies if each.kept.member == "etcd-0")


def rename_without_contents(places, old, new, real=disk.rename):
    places.pop(f"{old}/member.bak", None)
    real(places, old, new)


DEFECTS = {
    "printed no way back": (WRONG_BACKUP, way_back_notice, "sides_to_go_back_to", lambda _: []),
    "leaves writes out": (WRONG_BACKUP, UndoEvent, "source", property(copy_that_is_behind)),
    "destroyed the last copy": (PUT_BACK, disk, "rename", rename_without_contents),
    "No copy in `backup list`": (RENAMED, disk.Disk, "visible", {}),
}


@pytest.mark.parametrize("problem", DEFECTS)
def test_the_judge_detects_a_deliberate_defect(site, problem):
    lines, *defect = DEFECTS[problem]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(*defect)
        run = lived(site, lines)
    assert run.is_harm and problem in run.problem, f"{run.problem}\n{run.transcript}"


@only_long
@pytest.mark.timeout(2400)
def test_random_regrets_are_undone(site):
    for seed in range(100, 130):
        run = live(site, draw_regret(seed))
        assert run.ending != FAILED, story(seed, draw_regret(seed), run)
