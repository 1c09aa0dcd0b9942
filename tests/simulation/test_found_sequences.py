"""The shortest forms of random sequences that once ended in a dead end."""

from tests.simulation.actions import fault
from tests.simulation.sequence import followable


def test_a_destruction_is_finished_without_most_hosts(begin):
    user = begin()
    fault(user, "lose", 0)
    user.type("destroy")
    fault(user, "lose", 2)
    [suggested] = followable(user, user.type("apply"))
    assert suggested == ("destroy", "--gone", "etcd-0", "--gone", "etcd-2")
    assert user.type_literally(suggested).code == 0
