"""One command repairs each disaster, and finishes the job after it was killed."""

import pytest

from lab.generators.simulate import disasters
from lab.generators.simulate.adopting import adopt_broken
from lab.generators.simulate.sequence import followable, settle
from lab.generators.simulate.terminal import KILLED
from lab.support.extent import LONG, in_turn
from tests.simulation.story_steps import must

MOMENTS = in_turn(range(0, 100, 6)) if LONG else (0, 30)
pytestmark = [
    pytest.mark.parametrize("moment", MOMENTS),
    pytest.mark.parametrize("origin", ["built", "adopted"]),
]


def finish(user, command, moment):
    result = user.type(command, killed_at=moment)
    if result.code == KILLED:
        result = user.type(command)
    assert result.code == 0 or "nothing to recover" in result.text, result.text
    assert len(user.world.leader.peers) == 2
    settle(user)


def test_members_with_new_addresses_are_recovered_without_a_loss(begin, origin, moment):
    user = begin(origin=origin)
    disasters.renumber(user)
    if origin == "adopted":
        assert followable(user, adopt_broken(user, 1))[0] == ("repair", "--yes")
    refused = user.type("apply")
    assert refused.code == 3, refused.text
    assert followable(user, refused)[0][:2] == ("recover", "quorum")
    finish(user, "recover quorum", moment)


def test_apply_installs_the_release_that_the_data_needs(begin, origin, moment):
    user = begin(origin=origin)
    disasters.downgrade(user)
    assert user.world.leader is None
    finish(user, "apply", moment // 3)


def test_separate_clusters_become_the_chosen_one(begin, origin, moment, monkeypatch):
    user = begin(origin=origin)
    promises = user.world.promises
    chosen = user.world.machines[user.members[1]["host"]]
    (data,) = filter(None, chosen.data.values())
    # The promises know one history, so only the chosen cluster is held to them.
    monkeypatch.setattr(promises, "acknowledge", lambda: 0)
    disasters.separate(user)
    if origin == "adopted":
        assert followable(user, adopt_broken(user, 1))[0] == ("repair", "--yes")
    must(user, "apply", 3)
    assert "--member etcd-1" in must(user, "recover quorum", 3)

    def write_meanwhile():
        data.store = data.store.put(b"late", b"")

    user.meanwhile = [write_meanwhile]
    finish(user, "recover quorum --member etcd-1", moment)
    keys = user.world.leader.store.keys
    assert {b"etcd-0", b"etcd-1", b"etcd-2", b"late"} & set(keys) == {b"etcd-1", b"late"}
    saved = {each.name[:6] for each in user.site.state.glob("set-aside/*.db")}
    assert saved == {"etcd-0", "etcd-2"}
