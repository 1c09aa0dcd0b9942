"""Failed requests, load and elections are reported unless ordinary work explains them."""

from __future__ import annotations

from copy import replace

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.thresholds import MANY_PENDING
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.etcd.metric_table import METRICS
from etcdpilot.model.knowledge import Unknown
from etcdpilot.observing.members.client_path_probes import is_proxied
from etcdpilot.observing.probes.http_pages import read_metrics
from etcdpilot.workflows.doctor.last_hour import parse_elections
from tests.unit.doctor_evidence import NOW, cluster_evidence, member

HOUR = 3600


def findings(hours=1, elections=None, **metrics):
    metrics["started"] = NOW.timestamp() - hours * HOUR
    evidence = cluster_evidence(*(member(n, metrics=metrics) for n in (1, 2, 3)))
    return diagnose(replace(evidence, elections=elections))


def severities(**given):
    return [each.severity.value for each in findings(**given)]


@pytest.mark.parametrize(
    ("code", "method", "count", "hours", "expected"),
    [
        ("InvalidArgument", "Txn", 500, 1, ["warning"]),
        ("InvalidArgument", "Txn", 500, 100, ["info"]),
        ("InvalidArgument", "Txn", 20, 5000, []),
        ("InvalidArgument", "Range", 500, 1, []),  # as many as Status: our own
        ("InvalidArgument", "Range", 900, 1, ["warning"]),
        ("Internal", "Put", 500, 1, ["warning"]),
        ("Unavailable", "Put", 500, 1, ["info"]),
        ("Unavailable", "Watch", 500, 1, []),
        ("Canceled", "Watch", 500, 1, []),
        ("FailedPrecondition", "MemberPromote", 500, 1, []),
    ],
)
def test_failed_requests_count_by_their_kind_and_rate(code, method, count, hours, expected):
    requests = ((method, 1000), ("Status", 500))
    assert (
        severities(hours=hours, refused=(((code, method), count),), requests=requests) == expected
    )


@pytest.mark.parametrize("metric", sorted(METRICS["limits"].keys() - {"files"}))
def test_a_high_value_is_reported_unless_another_explains_it(metric):
    limit = METRICS["limits"][metric]
    page = f"{metric} {limit['base'] + 1}\n"
    assert [each.rule for each in findings(totals=read_metrics(page).totals)] == [
        limit.get("code", "CONS-013")
    ]
    for other in limit["per"]:
        left = findings(totals=read_metrics(f'{page}{other}{{a="b"}} 200\n').totals)
        assert not any(limit["what"] in each.what for each in left)


def test_doctor_and_the_alert_have_one_limit_for_waiting_writes():
    assert METRICS["limits"]["etcd_server_proposals_pending"]["base"] + 1 == MANY_PENDING


def log_with(terms, handovers=(), time=f"{NOW:%FT%T}"):
    lines = [f"{time} INFO: raft.node: a1 elected leader b2 at term {term}" for term in terms]
    lines += [f"a1 [term {term - 1}] starts to transfer leadership to b2" for term in handovers]
    return "\n".join(["newRaft a1", *lines])


def test_the_first_election_and_handovers_are_no_finding():
    elections = parse_elections([log_with(range(2, 9), range(3, 9))])
    assert not findings(leader_changes=7, elections=elections)


def test_one_election_is_noted_with_its_time():
    elections = parse_elections([log_with([2, 3], time=f"raft{NOW:%Y/%m/%d %T}")])
    (found,) = findings(leader_changes=2, elections=elections)
    assert found.severity.value == "info" and f"{NOW:%F %T}" in found.what


def test_an_election_every_night_is_a_warning_if_the_logs_show_it():
    elections = parse_elections([log_with(range(2, 8))])
    assert severities(hours=120, leader_changes=6, elections=elections) == ["warning"]
    assert severities(hours=120, leader_changes=6) == ["info"]
    assert severities(hours=5000, leader_changes=6) == []


@pytest.mark.parametrize(
    ("host", "no_proxy", "expected"),
    [
        ("127.0.0.1", "", False),
        ("0.0.0.0", "localhost", True),
        ("10.0.1.1", "a, 10.0.0.0/8", False),
        ("etcd.example.com", ".example.com:2379", False),
        ("etcd.example.com", "ample.com", True),
        ("etcd", "*", False),
    ],
)
def test_proxy_variables_count_as_in_go(host, no_proxy, expected, monkeypatch):
    monkeypatch.setenv("HTTPS_PROXY", "http://127.0.0.1:1")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.setenv(name, no_proxy)
    assert is_proxied(MemberUrl("http", host, 2379)) is expected


@pytest.mark.parametrize(
    ("version", "flags", "streams", "is_full"),
    [
        ("3.5.1", (), 250, True),
        ("3.5.1", (), 200, False),
        ("3.6.18", (), 250, False),
        ("3.6.18", ("--max-concurrent-streams=100",), 100, True),
    ],
)
def test_a_silent_gateway_is_reported_if_watches_fill_it(version, flags, streams, is_full):
    first = member(1, status={"version": version}, metrics={"watch_streams": streams})
    arguments = replace(first.arguments, value=("--name", "m1", *flags))
    evidence = cluster_evidence(replace(first, gateway=Unknown("silent"), arguments=arguments))
    assert ("CONS-004" in {each.rule for each in diagnose(evidence)}) == is_full


def test_the_time_of_an_election_keeps_the_zone_of_its_log() -> None:
    elections = parse_elections([log_with([2, 3], time="2026-01-31T14:05:30.123+0100")])
    assert elections.times[-1] == "2026-01-31 14:05:30 +0100"
