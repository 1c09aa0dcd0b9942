"""The refusals that our own checks cause are no evidence, however often they run."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from etcdpilot.observing.starts.recent_logs import events_in

NOW = datetime(2030, 1, 7, tzinfo=UTC)


def refusal(port, seconds_ago):
    entry = {
        "level": "warn",
        "ts": (NOW - timedelta(seconds=seconds_ago)).isoformat(),
        "msg": f"rejected connection on {port} endpoint",
        "error": "tls: client didn't provide a certificate",
    }
    return json.dumps(entry)


@pytest.mark.parametrize("real_clients", [0, 1])
def test_a_watch_is_not_taken_for_a_refused_client_and_hides_none(real_clients):
    ports = ["peer", "client", *["client"] * real_clients]
    lines = [refusal(port, ago) for ago in range(120, 0, -5) for port in ports]
    refused = [each.refused for each in events_in("etcd-0", lines, NOW)]
    assert refused.count("client") == real_clients
