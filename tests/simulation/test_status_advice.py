"""What `status` suggests while an operation is open."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.sequence import followable
from lab.generators.simulate.terminal import KILLED


@pytest.mark.parametrize(
    "command", ["restore latest", "recover quorum --lost etcd-0 --lost etcd-1"]
)
def test_status_names_the_command_that_finishes_a_restore(begin, command):
    user = begin()
    if "--lost" in command:
        fault(user, "lose", 0)
        fault(user, "lose", 1)
    assert user.type(command, killed_at="configure").code == KILLED
    advised = followable(user, user.type("status"))
    if command == "restore latest":  # the old data is still in place, so it can be called off too
        advised.remove(("restore", "--cancel"))
    suggested, *others = advised
    assert suggested[0] == command.split()[0] and others == [("repair", "--yes")], user.transcript[
        -1
    ]
    assert user.type_literally(suggested).code == 0, user.transcript[-1]
    assert user.world.leader
