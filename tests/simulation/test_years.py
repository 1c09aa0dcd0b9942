"""One short unattended life, and planted defects that its judge must find."""

from copy import replace

import pytest

from etcdpilot.workflows.upkeep import sender
from lab.generators.years import judge
from lab.generators.years.drawing import DrawnEvent, Fate, Setup
from lab.generators.years.life import Life
from lab.generators.years.messages import DAY, YEAR
from lab.generators.years.workstation import open_workstation

SINGLE = Setup(members=1)
QUIET_YEAR = Fate(1, SINGLE, YEAR)
QUIET_DAY = Fate(1, SINGLE, DAY)
STOPPED = Fate(1, Setup(client=""), DAY, (DrawnEvent(DAY, "stopped-member", 0),))


@pytest.fixture
def station():
    with open_workstation() as opened:
        yield opened


def test_a_typo_and_the_expiry_of_a_client_are_announced_and_cured(station):
    """With two stores and few backups, the weekly drill must not miss what was pruned."""
    setup, typo = replace(SINGLE, second_store=True), DrawnEvent(2 * DAY, "typo", 0)
    life = Life(station, Fate(1, setup, YEAR, (typo,))).live()
    assert life.objection is None, "\n".join(life.team.transcript)
    assert [name for name, _ in (*life.judge.delays, *life.judge.notices)] == ["typo", "billing"]


def test_a_jump_of_the_clock_locks_nobody_out(station):
    fate = Fate(1, replace(SINGLE, client="in place"), DAY, (DrawnEvent(DAY, "clock-jump", 0),))
    life = Life(station, fate).live()
    assert life.objection is None, "\n".join(life.team.transcript)


@pytest.mark.parametrize(
    ("fate", "distort", "rule"),
    [
        (QUIET_YEAR, lambda message: [], judge.LATE_EXPIRY),
        (STOPPED, lambda message: [], judge.LATE_FAULT),
        (STOPPED, lambda message: [message | {"commands": []}], judge.ADVICE),
        (STOPPED, lambda message: [message, message | {"event": "recovery"}], judge.FALSE_RECOVERY),
        (QUIET_DAY, lambda message: [message | {"event": "problem"}], judge.NEEDLESS),
    ],
)
def test_the_judge_objects_to_wrong_messages(station, fate, distort, rule):
    async def page(command, document):
        for each in (
            [document] if fate is STOPPED and document["event"] == "test" else distort(document)
        ):
            await station.page(command, each)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sender, "run_command", page)
        assert Life(station, fate).live().objection.rule == rule


def test_the_judge_objects_to_a_line_that_each_run_adds(station):
    fire = station.fire

    def fire_and_log(file):
        with (station.site.state / "runs.log").open("a") as log:
            log.write("one more run\n")
        return fire(file)

    station.fire = fire_and_log
    assert Life(station, QUIET_DAY).live().objection.rule == judge.GROWTH
