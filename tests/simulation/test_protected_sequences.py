"""Random sequences with encryption and the recorder. `lab/bin/simulate --protected` runs more."""

import pytest

from lab.generators.simulate.actions import encrypt
from lab.generators.simulate.drawing import draw
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.protecting import protected
from lab.generators.simulate.sequence import FAILED, live, shrink, story
from lab.generators.simulate.world.world import CLIENT_KEY
from lab.support.extent import LONG


def test_the_last_recorded_write_is_restored(begin):
    user = begin()
    encrypt(user, 1)
    assert "Recording from" in user.type("backup stream").text
    last = user.world.leader.store.keys[CLIENT_KEY].mod_revision
    assert f"prod at revision {last}:" in user.type("restore --at latest").text
    assert user.results[-1].code == 0 and why_unhealthy(user) == ""


@pytest.mark.timeout(2400)
def test_the_advice_still_leads_to_a_healthy_cluster(site):
    for seed in range(1, 9 if LONG else 4):
        sequence = protected(draw(seed), seed)
        if (run := live(site, sequence)).ending == FAILED:
            pytest.fail(story(seed, *shrink(site, sequence, run)), pytrace=False)
