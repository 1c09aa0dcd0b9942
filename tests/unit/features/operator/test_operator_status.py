"""What the operator records: conditions, failed changes, and who is the leader."""

from __future__ import annotations

import asyncio
import subprocess
import urllib.request
from datetime import UTC, datetime, timedelta

import pytest

from etcdpilot.features.operator import election, metrics
from etcdpilot.features.operator.backup_status import recording_condition
from etcdpilot.features.operator.conditions import (
    ResourceCondition,
    for_reader,
    timestamp,
    with_conditions,
)
from etcdpilot.features.operator.definition import first_status
from etcdpilot.features.operator.election import Leadership
from etcdpilot.features.operator.readiness import expects_endpoints, readiness
from etcdpilot.features.operator.requests import read_request
from etcdpilot.features.operator.setback import Setback
from etcdpilot.kube.api_types import KubeConflict, KubeUnreachable
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, LockLost
from etcdpilot.model.json_values import to_json
from etcdpilot.model.reports.recording_notes import Recording
from etcdpilot.model.spec.resources import ResourceName

NOW = datetime(2030, 1, 1, tzinfo=UTC)


def test_a_condition_keeps_its_time_until_its_status_changes():
    def after(before, holds, hours):
        new = [ResourceCondition("Available", holds, f"Reason{hours}")]
        return with_conditions(before, new, 1, NOW + timedelta(hours=hours))

    same = after(after([], True, 0), True, 1)
    assert (same[0]["lastTransitionTime"], same[0]["reason"]) == ("2030-01-01T00:00:00Z", "Reason1")
    assert after(same, None, 2)[0]["lastTransitionTime"] == "2030-01-01T02:00:00Z"


def test_a_condition_does_not_keep_the_time_of_the_definitions_default():
    new = [ResourceCondition("Stalled", False, "Serving")]
    conditions = with_conditions(first_status()["conditions"], new, 1, NOW)
    assert conditions[-1]["lastTransitionTime"] == timestamp(NOW)


def test_missing_endpoints_make_it_unready_and_are_soon_looked_for_again():
    available = with_conditions([], [ResourceCondition("Available", True, "HasQuorum")], 1, NOW)
    status = {"observedGeneration": 1, "appliedGeneration": 1, "clientEndpoints": 0}
    summary = readiness(status | {"conditions": available}, 1)
    assert [each.holds for each in summary] == [False, True, False]
    status["conditions"] = with_conditions(available, summary, 1, NOW)
    assert expects_endpoints(status, NOW)
    assert not expects_endpoints(status, NOW + timedelta(minutes=5))


async def test_the_liveness_probe_fails_only_while_the_loop_stands_still():
    def answer(path: str) -> bytes:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://127.0.0.1:{server.server_port}{path}") as response:
            return response.read()

    operator = metrics.OperatorMetrics()
    server = metrics.serve_metrics(operator, "127.0.0.1", 0)
    operator.last_beat -= metrics.STUCK_SECONDS + 1
    try:
        with pytest.raises(OSError, match="503") as refused:
            answer("/healthz")
        refused.value.close()
        beating = asyncio.create_task(operator.beat())
        await asyncio.sleep(0)
        beating.cancel()
        assert answer("/healthz") == b"ok\n" and b"etcdpilot_operator_leader" in answer("/metrics")
    finally:
        server.shutdown()
        server.server_close()


def test_a_change_that_keeps_failing_is_tried_less_and_less_often():
    error = ClusterFailed("etcd-1 did not start.", remedy=Remedy("Run:", Command("doctor")))
    setback, waits = Setback.read(None), []
    for _ in range(100):
        stored = to_json(Setback.after(setback, error, ResourceName("shop", "demo"), NOW))
        setback = Setback.read(stored)
        waits.append((setback.until - NOW).total_seconds())
    assert waits[:3] == [30, 60, 120] and waits[-1] == 3600
    assert "etcdpilot doctor -f etcdcluster/shop/demo" in str(
        setback.problem("ChangeFailed").remedy
    )


def test_an_advised_restore_is_a_new_request_for_kubectl():
    line = for_reader(Remedy(Command("restore latest --lost etcd-1")), ResourceName("shop", "demo"))
    words = subprocess.check_output(["sh", "-c", f"printf '%s\\n' {line}"], text=True).splitlines()
    request = words[-1].removeprefix("etcdpilot.invalid/request=")
    assert words[:2] == ["kubectl", "annotate"] and request.rpartition("# ")[2].isdigit()
    assert read_request(request).text == "restore latest --lost etcd-1"
    assert "--field-manager=etcdpilot" in words  # or Flux would remove it


def test_only_the_sentences_of_advice_get_the_terms_of_the_operator():
    advice = Remedy("Correct the cluster file:", Command("kv get {}", "cluster file"))
    assert for_reader(advice, ResourceName("shop", "demo")) == (
        "Correct the spec:\n    etcdpilot kv get 'cluster file' -f etcdcluster/shop/demo"
    )


class OneLease:
    def __init__(self) -> None:
        self.lease, self.version, self.answers = None, 0, True

    async def get(self, *place):
        if not self.answers:
            raise KubeUnreachable("server", "No answer.")
        return self.lease

    async def replace(self, lease):
        if lease["metadata"].get("resourceVersion", "0") != str(self.version):
            raise KubeConflict("server", "It has changed.")
        self.version += 1
        self.lease = lease | {"metadata": {"resourceVersion": str(self.version)}}
        return self.lease

    create = replace


@pytest.fixture
def api(monkeypatch) -> OneLease:
    for name in ("RENEW_SECONDS", "LOOK_SECONDS"):
        monkeypatch.setattr(election, name, 0.01)
    return OneLease()


async def test_a_second_operator_waits_until_the_first_resigns(api, monkeypatch):
    monkeypatch.setattr(election, "LOOK_SECONDS", 0.2)
    first, second = (Leadership(api, "ns", "lease", name) for name in ("first", "second"))
    await first.win(print)
    told = asyncio.Queue()
    waiting = asyncio.create_task(second.win(told.put_nowait))
    assert "first is the leader" in await told.get() and not waiting.done()
    await first.resign()
    await waiting
    with pytest.raises(LockLost, match="second holds it"):
        await first.renew()


async def test_the_lease_of_a_dead_operator_is_taken_after_its_life(api, monkeypatch):
    monkeypatch.setattr(election, "LIFE_SECONDS", 0.05)
    for name in ("dead", "next"):
        await Leadership(api, "ns", "lease", name).win(print)
    assert api.lease["spec"]["holderIdentity"] == "next"


async def test_an_operator_that_cannot_renew_stops_before_another_may_begin(api, monkeypatch):
    assert election.GIVE_UP_SECONDS < election.LIFE_SECONDS
    monkeypatch.setattr(election, "GIVE_UP_SECONDS", 0.05)
    leader = Leadership(api, "ns", "lease", "first")
    await leader.win(print)
    api.answers = False
    with pytest.raises(LockLost, match="could not be renewed"):
        await leader.keep()


OLD = NOW - timedelta(minutes=5)


@pytest.mark.parametrize(
    ("noted", "starting_since", "verdict"),
    [
        (None, NOW, (False, "NotConfigured")),
        (Recording(), NOW, (None, "Starting")),
        (Recording(), OLD, (False, "Stopped")),
        (Recording(trouble="Access denied."), NOW, (False, "Failing")),
        (Recording(cluster_id="new", until=NOW), OLD, (True, "Recording")),
        (Recording(cluster_id="new", until=OLD), NOW, (False, "Stopped")),
        (Recording(cluster_id="before-restore", until=NOW), NOW, (None, "Starting")),
    ],
)
def test_only_recent_changes_of_this_cluster_count_as_a_recording(noted, starting_since, verdict):
    before = {"reason": "Starting", "lastTransitionTime": timestamp(starting_since)}
    condition = recording_condition(noted, "new", before, NOW)
    assert (condition.holds, condition.reason) == verdict
