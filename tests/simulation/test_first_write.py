"""Counts what `repair` does while clients cannot write."""

from collections import Counter

import pytest

from etcdpilot.applying import freeing_space
from etcdpilot.workflows.doctor import last_hour
from etcdpilot.workflows.repair.loop import RepairLoop
from lab.generators.simulate.actions import fault
from lab.generators.simulate.world.api import EtcdApi
from lab.generators.simulate.world.calls import refusal
from lab.generators.simulate.world.host import MemoryHost

COUNTED = {
    "diagnoses": (RepairLoop, "look"),
    "looks at a host": (MemoryHost, "look"),
    "readings of the logs": (last_hour, "read_recent_logs"),
    "readings of a size": (freeing_space, "status_of"),
    "defragmentations": (EtcdApi, "defragment"),
}


@pytest.fixture
def calls_of_repair(monkeypatch):
    def repair(user):
        calls = Counter()

        def counting(name, function):
            def counted(*arguments, **options):
                leader = user.world.leader
                calls[name] += leader is None or leader.store.is_full
                return function(*arguments, **options)

            return counted

        for name, (owner, function) in COUNTED.items():
            monkeypatch.setattr(owner, function, counting(name, getattr(owner, function)))
        assert user.type("repair --yes --delete-history").code == 0, user.transcript[-1]
        return calls

    return repair


def test_a_stopped_majority_starts_after_one_diagnosis(begin, calls_of_repair):
    user = begin()
    fault(user, "stop", 0)
    fault(user, "stop", 1)
    calls = calls_of_repair(user)
    assert calls["diagnoses"] == 1
    assert calls["looks at a host"] <= 4 * 3  # the diagnosis, the plan, the gate and the start


def test_nospace_ends_with_one_plan_and_without_polling(begin, calls_of_repair):
    user = begin()
    fault(user, "fill", 0)
    assert calls_of_repair(user) == {
        "diagnoses": 1,
        "looks at a host": 2 * 3,
        "readings of the logs": 0,  # they follow
        "readings of a size": 2 * 3,
        "defragmentations": 3,
    }


def test_without_a_confirmed_compaction_the_size_must_settle(begin, calls_of_repair, monkeypatch):
    compact = EtcdApi.compact

    def only_once(api, request):
        if request.revision <= api.store.compacted:
            raise refusal("UNAVAILABLE", "request timed out")
        compact(api, request)

    user = begin()
    fault(user, "fill", 0)
    monkeypatch.setattr(EtcdApi, "compact", only_once)
    assert calls_of_repair(user)["readings of a size"] == (freeing_space.SAME_FOR + 1) * 3
