"""A consumer that is listed but not applied yet is not harmed by other commands."""

import pytest

from lab.generators.simulate.variants import HOSTS, PATRONI_HOST
from tests.simulation.story_steps import must

PAUSE = "pause the automatic failover of patroni"
UPDATE = f"patroni on {PATRONI_HOST}"


def with_pending_patroni(begin):
    user = begin(consumers=True)
    with user.site.editing() as document:
        listed = document.pop("consumers")
    must(user, "apply")
    with user.site.editing() as document:
        document["consumers"] = listed
    return user


def test_a_restart_pauses_a_patroni_that_is_only_listed_and_leaves_it_pending(begin):
    user = with_pending_patroni(begin)
    said = must(user, "restart")
    assert PAUSE in said and "stay pending" in said and UPDATE not in said
    assert not user.world.is_paused


def test_the_advice_to_go_on_without_a_pause_needs_no_apply(begin):
    user = begin(consumers=True)
    with user.site.editing() as document:
        document["consumers"][0]["pause"] = False
    said = must(user, "restart")
    assert PAUSE not in said and "stay pending" not in said


@pytest.mark.parametrize("command", ["pki rotate-ca", f"member replace etcd-1 {HOSTS[3]}"])
def test_a_change_of_cas_or_endpoints_takes_a_new_consumer_along(begin, command):
    user = with_pending_patroni(begin)
    said = must(user, command)
    assert "This applies edits of the cluster file" in said and UPDATE in said
    assert "Nothing to do" in must(user, "apply")
