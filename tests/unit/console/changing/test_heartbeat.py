"""The silence of a repair counts from the start of its command."""

import time
from queue import Queue

import pytest

from etcdpilot.console.changing.progress_bars import ProgressDisplay
from etcdpilot.console.repair import activity_line
from etcdpilot.model.reports.progress import DownloadProgress


@pytest.mark.parametrize("transfer", [None, "snapshot of etcd-0"])
def test_a_slow_start_counts_as_silence_and_the_line_names_the_work(monkeypatch, transfer):
    lines, display = Queue(), ProgressDisplay()
    display(transfer and DownloadProgress(transfer, 1, 2))
    monkeypatch.setattr(activity_line, "DISPLAY", display)
    monkeypatch.setattr(activity_line.Terminal, "is_asking", False)
    monkeypatch.setattr(activity_line, "SILENT_SECONDS", 1000)
    monkeypatch.setattr(activity_line.click, "echo", lambda line, err: lines.put(line))
    with activity_line.Heartbeat().beating(time.monotonic() - 1000, err=False):
        assert (transfer or activity_line.CHECKING) in lines.get(timeout=60)
    assert lines.empty()


def test_a_step_is_named_with_the_bytes_and_the_time_left_of_its_transfer(monkeypatch):
    now, display, beat = 100.0, ProgressDisplay(), activity_line.Heartbeat()
    monkeypatch.setattr("time.monotonic", lambda: now)
    monkeypatch.setattr(activity_line, "DISPLAY", display)
    beat.note_work("[1/7] unpack")
    display(DownloadProgress("unpacking", 50 << 20, 100 << 20))  # its first half was not shown
    now += 2
    display(DownloadProgress("unpacking", 60 << 20, 100 << 20))
    assert beat._present_work() == (
        "[1/7] unpack; unpacking: 60.0 MiB of 100.0 MiB, 5.0 MiB/s, 8 s left"
    )
    display(None)
    assert beat._present_work() == "[1/7] unpack"
