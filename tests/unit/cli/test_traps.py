"""Everyday calls that look right, and must not silently do something else."""

import sys
from datetime import UTC, datetime

import click
import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.console.results.journal_output import journal_lines
from etcdpilot.console.text import columns
from etcdpilot.model.etcd.answers import Header, TxnResult
from etcdpilot.state.journal import JournalEntry
from etcdpilot.workflows.doctor.member_logs import entries_since, lines_in


@pytest.mark.parametrize(("command", "advised"), [("up", "member start"), ("down", "member stop")])
def test_a_member_is_not_taken_for_a_cluster(tmp_path, monkeypatch, command, advised):
    monkeypatch.chdir(tmp_path)
    text = "name: prod\netcd: {version: 3.6.18}\nmembers: [{name: etcd-1, host: 127.0.0.1}]\n"
    (tmp_path / "cluster.yaml").write_text(text)
    ended = CliRunner().invoke(main, [command, "etcd-1"])
    assert ended.exception.advice.commands[0].verb == advised
    assert ended.exception.what == "etcd-1 is a member of prod, not a cluster."
    assert not (tmp_path / ".etcdpilot/etcd-1").exists()


def test_a_failed_transaction_stays_true_and_warns(recwarn):
    assert TxnResult(Header(0, 0, 0, 0), True, ())
    assert not [each for each in recwarn if each.category is RuntimeWarning]
    with pytest.warns(RuntimeWarning, match="succeeded"):
        assert TxnResult(Header(0, 0, 0, 0), False, ())


def test_a_client_certificate_is_not_listed_under_the_command_before():
    at = "2026-12-23T12:00:00+00:00"
    step = JournalEntry(at, "1", "ann", "started", "hand over", command="member move-leader")
    issued = JournalEntry(at, "client", "ann", "done", "issue")
    lines = list(map(click.unstyle, journal_lines([(step, None), (issued, issued)])))
    assert lines[::2] == ["member move-leader:", "pki client:"]


def test_a_wide_table_breaks_between_words_on_a_terminal(monkeypatch):
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    row = ["etcd-0", "https://127.0.0.1:2380", "https://127.0.0.1:2379"]
    table = columns(["name", "peer", "client"], [row])
    assert max(map(len, table.splitlines())) <= 40
    assert sorted(table.split()[3:]) == sorted(row)


def test_a_log_since_a_time_keeps_a_panic_with_the_line_before():
    entry = '{{"level":"info","ts":"2026-01-01T{}:00:00.5+0200","msg":"{}"}}'.format
    lines = lines_in("\n".join([entry(11, "old"), "old panic", entry(13, "new"), "new panic"]))
    recent = filter(entries_since(datetime(2026, 1, 1, 10, tzinfo=UTC)), lines)
    assert [each.message for each in recent] == ["new", "new panic"]
