"""Clusters with etcd 3.1 to 3.4. The v2 store is not simulated."""

import pytest

from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import BEFORE_3_5, NEW_PATCHED
from lab.support.extent import LONG, only_long


def releases(user):
    services = (
        each for machine in user.world.machines.values() for each in machine.services.values()
    )
    return {each.process.version for each in services if each.process}


@pytest.mark.parametrize("release", BEFORE_3_5[: None if LONG else 1])
def test_everyday_commands_need_no_call_that_the_release_lacks(begin, release):
    user = begin(release=release)
    for command in ("restart", "doctor --deep", "backup save", "defrag --all", "upkeep run"):
        assert user.type(command).code == 0, user.transcript[-1]


@only_long
def test_the_same_command_finishes_an_upgrade_that_is_killed_in_every_release(begin):
    user = begin(release=BEFORE_3_5[0])
    upgrade, seen = f"upgrade 3.6 --etcd-dir {user.site.root / 'etcd'}", set()
    for moment in range(20, 200, 2):
        ended = user.type(upgrade, killed_at=moment)
        seen |= releases(user)
        if ended.code != KILLED:
            break
    assert ended.code == 0, user.transcript[-1]
    assert seen >= {*BEFORE_3_5} and releases(user) == {NEW_PATCHED}
    assert why_unhealthy(user) == ""
