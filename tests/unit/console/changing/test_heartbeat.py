"""The silence of a repair counts from the start of its command."""

import time
from queue import Queue

import pytest

from etcdpilot.console.changing.progress import ProgressDisplay
from etcdpilot.console.repair import heartbeat
from etcdpilot.model.reports.progress import DownloadProgress


@pytest.mark.parametrize("transfer", [None, "snapshot of etcd-0"])
def test_a_slow_start_counts_as_silence_and_the_line_names_the_work(monkeypatch, transfer):
    lines, display = Queue(), ProgressDisplay()
    display(transfer and DownloadProgress(transfer, 1, 2))
    monkeypatch.setattr(heartbeat, "DISPLAY", display)
    monkeypatch.setattr(heartbeat.Terminal, "is_asking", False)
    monkeypatch.setattr(heartbeat, "SILENT_SECONDS", 1000)
    monkeypatch.setattr(heartbeat.click, "echo", lambda line, err: lines.put(line))
    with heartbeat.Heartbeat().beating(time.monotonic() - 1000, err=False):
        assert (transfer or heartbeat.CHECKING) in lines.get(timeout=60)
    assert lines.empty()
