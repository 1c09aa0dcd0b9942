"""The refusals that our own checks cause are no evidence, however often they run."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from etcdpilot.model.unreachable import PROBE_NAME, RELAY_NAME
from etcdpilot.observing.starts.recent_logs import events_in

NOW = datetime(2030, 1, 7, tzinfo=UTC)


KEY_TYPE = "tls: peer doesn't support any of the certificate's signature algorithms"


def refusal(port, seconds_ago, name="", caller="10.0.0.5", **more):
    entry = {
        "level": "warn",
        "ts": (NOW - timedelta(seconds=seconds_ago)).isoformat(),
        "msg": f"rejected connection on {port} endpoint",
        "error": "tls: client didn't provide a certificate",
        "remote-addr": f"{caller}:4711",
        "server-name": name,
    }
    return json.dumps(entry | more)


@pytest.mark.parametrize("real_clients", [0, 1])
def test_a_watch_is_not_taken_for_a_refused_client_and_hides_none(real_clients):
    ports = ["peer", "client", *["client"] * real_clients]
    lines = [refusal(port, ago) for ago in range(120, 0, -5) for port in ports]
    refused = [each.refused for each in events_in("etcd-0", lines, NOW)]
    assert refused.count("client") == real_clients


@pytest.mark.parametrize("name", [PROBE_NAME, "db.example"])
@pytest.mark.parametrize("count", [15, 2500])
def test_checks_before_and_after_a_client_do_not_extend_its_episode(name, count):
    checks = [refusal(port, ago, name) for ago in (900, 310, 295, 1) for port in ("peer", "client")]
    lines = [*checks[:4], *[refusal("client", 300)] * count, *checks[4:]]
    (event,) = events_in("etcd-0", lines, NOW)
    assert (event.count, event.episodes, event.is_over) == (count, 1, True)
    assert event.first == event.last


@pytest.mark.parametrize("others", [[], ["10.0.0.9"]])
def test_our_grpc_is_told_from_a_client_that_fails_with_the_same_key(others):
    lines = []
    for ago in range(100, 0, -5):
        lines += [refusal("client", ago, "", x, error=KEY_TYPE) for x in ("10.0.0.5", *others)]
        lines.append(refusal("client", ago - 1, RELAY_NAME, error="EOF"))
    assert [host for x in events_in("etcd-0", lines, NOW) for host in x.hosts] == others


def test_a_client_at_another_address_still_counts_when_it_backs_off():
    lines = [refusal("client", ago, caller="10.0.0.9") for ago in (*[400] * 12, 260, 140, 20)]
    (event,) = events_in("etcd-0", [*lines, refusal("client", 1, PROBE_NAME)], NOW)
    assert (event.count, event.is_over) == (15, False)


def test_two_floods_are_not_taken_for_a_watch():
    lines = [refusal(port, ago / 10) for ago in range(200, 0, -1) for port in ("peer", "client")]
    assert [each.refused for each in events_in("etcd-0", lines, NOW)] == ["peer", "client"]
