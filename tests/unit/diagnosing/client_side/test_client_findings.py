"""Many watchers and leases are a finding only if they cannot all be needed."""

from __future__ import annotations

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.scanned_keys import Contents, LeaseCount, Undecodable
from etcdpilot.observing.probes.http_pages import read_metrics
from tests.unit.doctor_evidence import cluster_evidence, member


def watching(watchers, streams, connections, keys):
    return {"watchers": watchers, "watch_streams": streams, "open_files": connections, "keys": keys}


HEALTHY = {
    "a large Kubernetes": watching(2000, 2000, 2000, 400_000) | {"new_leases": 3000},
    "Kubernetes without its watch cache": watching(150_000, 300, 300, 400_000),
    "many clients that watch a few keys": watching(150_000, 50_000, 50_000, 400_000),
    "many clients that watch one key": watching(40_000, 40_000, 40_000, 1),
    "one client that watches each key": watching(50_000, 1, 30, 50_000),
    "a lease for each key": {"new_leases": 200_000, "keys": 199_000},
    "a watcher that catches up": {"slow_watchers": 2, "pending_events": 3},
    "a burst of events": {"slow_watchers": 0, "pending_events": 5000},
}
LEAKING = {
    "on one stream": watching(10_000, 1, 30, 100),
    "a stream for each watcher": watching(30_000, 30_000, 30, 100),
    "among the watchers of Kubernetes": watching(250_000, 400, 400, 20_000),
}


def rules(**metrics):
    return [each.rule for each in diagnose(cluster_evidence(member(1, metrics=metrics)))]


@pytest.mark.parametrize("case", HEALTHY)
def test_a_busy_cluster_gets_no_finding(case):
    assert rules(**HEALTHY[case]) == []


@pytest.mark.parametrize("case", LEAKING)
def test_leaked_watchers_are_found(case):
    assert rules(**LEAKING[case]) == ["CONS-007"]


def test_leases_from_before_the_last_restart_are_found_by_the_scan():
    contents = Known(Contents((), leases=LeaseCount(9000, 8000, (60, 3600, 3600))))
    (found,) = diagnose(cluster_evidence(contents=contents))
    assert "8000 of 9000" in found.what and "3600 s" in found.what


def test_a_gauge_below_zero_does_not_spoil_the_other_metrics():
    found = read_metrics("etcd_debugging_mvcc_slow_watcher_total -7\nprocess_open_fds 9\n")
    assert (found.slow_watchers, found.open_files) == (0, 9)


def test_damaged_keys_beyond_the_first_ten_are_listed_and_counted():
    damaged = tuple(Undecodable(b"/registry/pods/a/%d" % n, "cut short", 5) for n in range(12))
    *single, rest = diagnose(cluster_evidence(contents=Known(Contents((), damaged, 15))))
    assert len(single) == 10 and "/registry/pods/a/11, and 3 others" in rest.what
