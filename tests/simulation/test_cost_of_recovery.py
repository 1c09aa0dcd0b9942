"""Counts what a recovery asks of the hosts before clients can write again."""

import asyncio
from collections import Counter
from contextlib import ExitStack, contextmanager
from unittest import mock

from lab.generators.simulate.actions import fault
from lab.generators.simulate.variants import HOSTS
from lab.generators.simulate.world.host import MemoryHost

RECOVER = "recover quorum --lost etcd-0 --lost etcd-1"


@contextmanager
def recorded_calls(*methods):
    """Yield a list that gets the method and the host of each call."""
    calls = []

    def recording(method, real):
        async def call(host, *arguments, **options):
            calls.append((method, host.login.host))
            return await real(host, *arguments, **options)

        return mock.patch.object(MemoryHost, method, call)

    with ExitStack() as stack:
        for method in methods:
            stack.enter_context(recording(method, getattr(MemoryHost, method)))
        yield calls


def test_lost_hosts_get_no_login_and_the_survivor_few_looks(begin):
    user = begin()
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    with recorded_calls("open", "look", "stop_at_once", "start") as calls:
        assert user.type(RECOVER).code == 0, user.transcript[-1]
    outage = calls[: calls.index(("start", HOSTS[2]))]
    assert {host for _, host in outage} == {HOSTS[2]}
    counts = Counter(method for method, _ in outage)
    # Before and after the copy, before and after the stop, and before the start.
    assert (counts["look"], counts["stop_at_once"]) == (5, 1)


def test_members_with_a_quorum_are_not_killed(begin):
    user = begin()
    with recorded_calls("stop", "stop_at_once") as calls:
        assert user.type("restore latest").code == 0, user.transcript[-1]
    assert [method for method, _ in calls[:3]] == ["stop", "stop", "stop_at_once"]
    assert {host for _, host in calls[:3]} == set(HOSTS[:3])


def test_a_leader_that_delays_its_commits_is_not_killed(begin):
    user = begin()
    with user.site.editing() as document:
        document["etcd"].setdefault("options", {})["backend-batch-interval"] = "1h"
    assert user.type("apply").code == 0, user.transcript[-1]
    with recorded_calls("stop", "stop_at_once") as calls:
        assert user.type("restore latest").code == 0, user.transcript[-1]
    assert {method for method, _ in calls} == {"stop"}


def test_a_survivor_that_delays_its_commits_gives_a_snapshot_and_is_not_killed(begin):
    user = begin()
    with user.site.editing() as document:
        document["etcd"].setdefault("options", {})["backend-batch-interval"] = "1h"
    assert user.type("apply").code == 0, user.transcript[-1]
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    with recorded_calls("stop", "stop_at_once") as calls:
        assert user.type(RECOVER).code == 0, user.transcript[-1]
    assert {method for method, _ in calls} == {"stop"}
    assert "taking a snapshot of etcd-2" in str(user.transcript[-1])


def test_the_data_of_all_members_is_fetched_in_parallel(begin):
    user, events, real = begin(), [], MemoryHost.copy_data

    async def slow_copy(*arguments, **options):
        events.append("begins")
        await asyncio.sleep(1)
        await real(*arguments, **options)
        events.append("ends")

    for number in range(3):
        fault(user, "stop", number)
    with mock.patch.object(MemoryHost, "copy_data", slow_copy):
        user.type("recover quorum")
    assert events == ["begins"] * 3 + ["ends"] * 3
