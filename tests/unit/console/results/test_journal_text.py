"""What `etcdpilot journal` prints."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path

import click

from etcdpilot.console.results.journal_output import journal_line
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.journal import Journal, entries
from etcdpilot.workflows.change.journal_reading import ClusterHistory
from tests.support.states import writing


def test_the_journal_shows_each_step_once_with_its_result(tmp_path: Path) -> None:
    begin = datetime(2026, 12, 23, 12, 0, tzinfo=UTC)
    first, second = (Journal(writing(tmp_path), run, "ann") for run in ("1", "2"))
    first.write("started", "start etcd-0", begin)
    second.write("stale", "stop etcd-1", begin + timedelta(seconds=1), "the leader changed")
    second.write("started", "start etcd-0", begin + timedelta(seconds=2))
    second.write("done", "start etcd-0", begin + timedelta(seconds=4))
    second.write("started", "stop etcd-1", begin + timedelta(seconds=5))
    second.write("failed", "stop etcd-1", begin + timedelta(seconds=6), "no answer")
    shown = [
        journal_line(*step) for step in ClusterHistory(tuple(entries(StateFolder(tmp_path)))).steps
    ]
    assert [click.unstyle(line) for line in shown] == [
        "2026-12-23 12:00:00 UTC  ann  ✗ unfinished  start etcd-0",
        "2026-12-23 12:00:01 UTC  ann  ✗ stale       stop etcd-1: the leader changed",
        "2026-12-23 12:00:02 UTC  ann  ✓ 2.0 s       start etcd-0",
        "2026-12-23 12:00:05 UTC  ann  ✗ failed      stop etcd-1: no answer",
    ]
