"""Members of somebody else's units, which the user selects with `--host` or `--endpoints`."""

import pytest

from lab.generators.simulate.commands import BOTH_LOOKS, FROM_BACKUP, REBUILD
from lab.generators.simulate.company import DATA
from lab.generators.simulate.drawing import Action, Sequence
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.repairs import CALLED_OFF
from lab.generators.simulate.sequence import FAILED, HEALTHY, act, live, story
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.unsettling import unsettled
from lab.generators.simulate.user import User
from lab.generators.simulate.variants import ALL_HOSTS, HOSTS, Variant
from lab.generators.simulate.without_file import (
    draw_regret_without_file,
    draw_without_file,
    sequence_of,
)
from lab.support.extent import long_case
from lab.support.regret.judge import UNDONE

OVER_SSH = Variant("external", "off", selection=ALL_HOSTS)
BOTH_RETURN = 1  # the pick with which `return` brings two hosts back


def healed(site, *actions):
    run = live(site, Sequence(OVER_SSH, actions))
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"
    return run


def each(name, *members):
    return [Action(name, member) for member in members]


@pytest.mark.parametrize(
    ("draw", "seeds"),
    [
        (draw_without_file, range(9420001, 9420005)),
        (draw_regret_without_file, (9420000, 9420025)),
        long_case(draw_without_file, range(9420005, 9420030)),
        long_case(draw_regret_without_file, range(9420002, 9420015)),
    ],
    ids=lambda each: getattr(each, "__name__", str(each)),
)
def test_random_sequences_lose_nothing_and_the_advice_heals_the_cluster(site, draw, seeds):
    for seed in seeds:
        sequence = unsettled(draw(seed), seed)
        run = live(site, sequence)
        assert run.ending != FAILED, story(seed, sequence, run)


def test_a_member_without_data_rejoins_as_the_model_of_repairs_says(site):
    run = healed(site, Action("wipe"), Action(BOTH_LOOKS), Action("repair"))
    assert run.counts["repair", "exit 0"] == 1 and len(site.world.promises.clusters) == 1


def test_a_history_can_be_given_up_although_a_start_of_its_member_was_interrupted(site):
    def has_recorded_start():
        return any(".etcdpilot-repair" in path for path in site.world.machines[HOSTS[0]].files)

    site.begin(OVER_SSH, 1)
    user = User(site)
    for action in (Action("image"), Action("write"), Action("stop", 0)):
        act(user, action)
    assert user.type("repair --yes", killed_at=has_recorded_start).code == KILLED
    for action in (*each("stop", 1, 2), *each("roll back", 1, 2), *each("start", 1, 2)):
        act(user, action)
    act(user, Action("write"))

    assert user.type("repair --yes --member etcd-1").code == 0, user.transcript[-1]
    assert not why_unhealthy(user) and not has_recorded_start()


def test_a_former_member_that_returns_empty_does_not_count_for_the_quorum(site):
    left_out = (Action("lose", 2), Action("damage", 0), Action(REBUILD), Action("wipe", 2))
    healed(site, *left_out, Action("wipe", 0), Action("return"))
    assert len(site.world.leader.store.voters) == 3


def test_a_rebuild_keeps_each_key_of_the_survivor(site):
    faults = (Action("write"), Action("wipe", 0), Action("damage", 1), Action("damage", 2))
    run = healed(site, *faults, Action(BOTH_LOOKS), Action(REBUILD))
    assert run.counts["repair", "exit 0"] == 1


def test_a_rebuild_is_called_off_if_the_lost_majority_returns_meanwhile(site):
    returning = Action(REBUILD, pick=5 * BOTH_RETURN, meanwhile=("return", 1))
    run = healed(site, *each("lose", 0, 1), returning)
    assert run.counts["repair", "exit 3"] and len(site.world.promises.clusters) == 1


def test_writes_between_two_runs_of_a_rebuild_are_not_lost(site):
    """The first run has blocked only etcd-0, so the others can still form a quorum."""

    def has_blocked():
        return any(machine.blocked for machine in site.world.machines.values())

    interrupted = (Action("copy .saved"), Action(FROM_BACKUP, killed_at=has_blocked))
    writes = (*each("start", 1, 2), Action("write"), *each("stop", 1, 2))
    run = healed(site, *interrupted, *writes, Action("repair"))
    assert run.counts["repair", "killed"] == 1


def test_a_rebuild_is_not_finished_alone_after_the_others_were_prepared_for_another(site):
    def has_blocked():
        return bool(site.world.machines[HOSTS[0]].blocked)

    def have_other_files():
        staged = (site.world.machines[host].staged.get(DATA, {}) for host in HOSTS[:3])
        first, *others = (each.get("stamp") for each in staged)
        return all(each not in (None, first) for each in others)

    first, second = (Action(REBUILD, killed_at=each) for each in (has_blocked, have_other_files))
    run = healed(site, *each("damage", 1, 2), first, Action("lose", 0), second)
    assert run.counts["repair", "killed"] == 2 and CALLED_OFF in run.transcript


def test_a_rebuild_from_the_wrong_backup_is_undone_and_so_is_that(site):
    lines = (
        "copy .saved etcd-1; write; mistake 0 restore latest; write; regret restore; regret keys"
    )
    run = live(site, sequence_of(OVER_SSH, lines.split("; ")))
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"
    assert run.regrets.keys() == {("mistake", UNDONE), ("undoing the undo", UNDONE)}
