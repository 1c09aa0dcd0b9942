"""The factor for the deadlines of probes."""

import pytest

from etcdpilot.cli.main import run_command
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.transport.calls import connect_seconds
from etcdpilot.etcd.transport.channels import settings
from etcdpilot.etcd.transport.probe_deadlines import SCALE_VARIABLE
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, time_to_answer


@pytest.mark.parametrize(("text", "factor"), [("", 1), ("2.5", 2.5), ("10", 10)])
def test_the_time_to_answer_grows_by_the_factor_beyond_its_usual_limit(monkeypatch, text, factor):
    connection = ClusterConnection({}, None, user="root")
    monkeypatch.delenv(SCALE_VARIABLE, raising=False)
    usual = time_to_answer(connection, DECIDING_SECONDS)
    monkeypatch.setenv(SCALE_VARIABLE, text)
    assert time_to_answer(connection, DECIDING_SECONDS) == pytest.approx(factor * usual)


@pytest.mark.parametrize("text", ["0", "0.5", "-2", "11", "nan", "inf", "3s", "1,5"])
def test_a_bad_factor_is_refused_before_a_command_begins(monkeypatch, capsys, tmp_path, text):
    monkeypatch.setenv(SCALE_VARIABLE, text)
    monkeypatch.setattr("sys.argv", ["etcdpilot", "-f", str(tmp_path / "none.yaml"), "status"])
    assert run_command() == 2
    assert f"${SCALE_VARIABLE} must be a number from 1 to 10" in capsys.readouterr().err


def test_a_large_factor_also_gives_more_time_to_connect(monkeypatch):
    monkeypatch.setenv(SCALE_VARIABLE, "10")
    assert connect_seconds() >= 10
    assert dict(settings())["grpc.min_reconnect_backoff_ms"] == 10_000
