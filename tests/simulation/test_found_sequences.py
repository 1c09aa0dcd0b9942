"""The shortest forms of random sequences that once ended in a dead end."""

from tests.simulation.actions import fault
from tests.simulation.health import why_unhealthy
from tests.simulation.sequence import followable, settle
from tests.simulation.variants import HOSTS, OLD_PATCHED


def test_a_destruction_is_finished_without_most_hosts(begin):
    user = begin()
    fault(user, "lose", 0)
    user.type("destroy")
    fault(user, "lose", 2)
    [suggested] = followable(user, user.type("apply"))
    assert suggested == ("destroy", "--gone", "etcd-0", "--gone", "etcd-2")
    assert user.type_literally(suggested).code == 0


def test_members_start_although_the_release_of_one_without_data_is_missing(begin):
    user = begin(origin="adopted")
    fault(user, "stop", 1)
    fault(user, "wipe", 0)
    user.type(f"upgrade {OLD_PATCHED} --etcd-dir {user.site.binaries(OLD_PATCHED)}")
    assert user.world.leader


def test_a_full_database_is_repaired_while_a_member_joins(begin):
    user = begin()
    user.type(f"member add etcd-3 {HOSTS[3]}", killed_at="start etcd-3")
    fault(user, "fill", 0)
    settle(user)
    assert why_unhealthy(user) == ""
