"""A sample of the random sequences, always the same. `lab/simulate` runs more."""

import pytest

from tests.extent import QUICK, only_long
from tests.simulation import advice, commands
from tests.simulation.drawing import draw
from tests.simulation.sequence import FAILED, HEALTHY, live, shrink, story

SEEDS = range(1, 16 if QUICK else 61)


@pytest.mark.timeout(900)  # half a minute of processor time, but much more on a busy machine
def test_after_random_commands_and_faults_the_advice_leads_to_a_healthy_cluster(site):
    for seed in SEEDS:
        run = live(site, draw(seed))
        if run.ending == FAILED:
            pytest.fail(story(seed, *shrink(site, draw(seed), run)), pytrace=False)


@only_long
def test_a_half_moved_state_keeps_its_ca_keys_although_the_store_is_damaged(site):
    run = live(site, draw(50505))
    assert run.ending == HEALTHY and "--new-ca" not in run.transcript, run.transcript


def test_every_command_is_drawn_or_left_out_for_a_reason():
    left_out = [name for names in commands.LEFT_OUT.values() for name in names]
    left_out += (*commands.PROTECTING, *commands.REPAIRING)
    known = {*commands.CHANGING, *commands.LOOKING, *commands.BEFORE_THE_FIRST_ACTION, *left_out}
    known |= {*commands.WHEN_SHARED, *commands.LOOKING_WHEN_SHARED}
    real = {name if name in known else name.split()[0] for name in advice.all_commands()}
    assert real == known
