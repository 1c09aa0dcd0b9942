"""`recover password`, killed at each moment."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED
from lab.support.extent import long_case


@pytest.mark.parametrize("members", [long_case(1), 3])
def test_the_same_command_finishes_after_each_kill(begin, members):
    user = begin(tls="off", auth=True, members=members)
    for moment in range(1, 40):
        fault(user, "forget", 0)
        assert user.type("status").code != 0
        journal = user.site.state / "journal.jsonl"
        earlier = len(journal.read_text())
        if user.type("recover password", killed_at=moment).code != KILLED:
            break
        has_set_it = "restart etcd" in journal.read_text()[earlier:]  # the rest ends open watches
        user.world.pass_time(60)
        assert user.type("recover password").code == 0, user.transcript[-1]
        assert user.type("status").code == 0
        if has_set_it:
            break
    assert 2 < moment < 39
    written = (user.site.state / "passwords/root").read_text().strip()
    assert user.world.leader.store.users["root"].password == written
    assert why_unhealthy(user) == "" and user.world.promises.broken == []
