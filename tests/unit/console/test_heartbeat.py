"""The silence of a repair counts from the start of its command."""

import time
from queue import Queue

from etcdpilot.console.repair import heartbeat


def test_a_slow_start_counts_as_silence(monkeypatch):
    lines = Queue()
    monkeypatch.setattr(heartbeat, "SILENT_SECONDS", 1000)
    monkeypatch.setattr(heartbeat.click, "echo", lambda line, err: lines.put(line))
    with heartbeat.Heartbeat().beating(time.monotonic() - 1000, err=False):
        assert heartbeat.CHECKING in lines.get(timeout=60)
    assert lines.empty()
