"""The commands for keys, without a cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest
from click.testing import CliRunner

from etcdpilot.backups.export_lines import End, Head, LeaseLine, Line, Pair, read_line
from etcdpilot.cli.main import main
from etcdpilot.etcd.api.txn import Get, Put
from etcdpilot.etcd.call_errors import Denied, Failure
from etcdpilot.features.keys.arguments import KeyCluster
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.answers import Header, RangeResult
from etcdpilot.workflows.keys.writes import KeyImport


@pytest.mark.parametrize(
    ("words", "place"),
    [
        ("get /app", "/app"),
        ("get /app --prefix", "/app --prefix"),
        ("ls /app", "/app --prefix"),
        ("export /app", "/app --prefix"),
        ("export", "'' --prefix"),
    ],
)
def test_the_advice_after_permission_denied_allows_all_keys_that_the_command_reads(
    monkeypatch: pytest.MonkeyPatch, words: str, place: str
) -> None:
    @asynccontextmanager
    async def refused(_cluster: KeyCluster) -> AsyncIterator[None]:
        failure = Failure("http://h:1", "PERMISSION_DENIED", "etcdserver: permission denied")
        raise Denied("KV/Range", "The etcd user may not read these keys.", failure)
        yield

    monkeypatch.setattr(KeyCluster, "client", refused)
    options = ["--endpoints", "http://h:1", "--user", "a:b"]
    ended = CliRunner().invoke(main, ["kv", *words.split(), *options])
    assert str(ended.exception).endswith(f"grant-permission ROLE read {place}")
    assert "has the section `auth`, allow it there" in str(ended.exception)


def test_a_host_that_is_taken_for_a_key_gets_the_advice_to_use_commas() -> None:
    ended = CliRunner().invoke(main, ["kv", "get", "--host", "127.0.0.1", "127.0.0.2", "/app"])
    assert "--host HOST,HOST" in str(ended.exception) and "range" not in str(ended.exception)


async def test_an_import_does_not_count_lost_leases_of_keys_that_it_leaves_unchanged() -> None:
    """The cluster has /old already, and lacks /new."""

    class Keys:
        async def txn(self, _conditions: Any, operations: Any, **_: Any) -> Any:
            found = [answer(each) for each in operations]
            return SimpleNamespace(succeeded=True, results=found)

    def answer(operation: Get | Put) -> RangeResult | None:
        if isinstance(operation, Put):
            return None
        there = KeyValue(b"/old", b"v", 1, 1, 1, 77)
        kvs = (there,) if operation.key == b"/old" else ()
        return RangeResult(Header(1, 1, 5, 2), kvs, len(kvs), more=False)

    async def lines() -> AsyncIterator[list[Line]]:
        yield [
            Head(b"/", 5, 2),
            LeaseLine(77, 60),
            Pair(b"/new", b"v", 77),
            Pair(b"/old", b"v", 77),
            End(2),
        ]

    client: Any = SimpleNamespace(kv=Keys())
    done = await KeyImport(client, only_missing=True).run(lines())
    assert (done.written, done.same, done.leaseless) == (1, 1, 1)


def test_the_command_that_continues_an_import_still_grants_leases() -> None:
    client: Any = None
    assert KeyImport(client, only_missing=True, with_leases=True).again == [
        "--only-missing",
        "--leases",
    ]


@pytest.mark.parametrize(
    "option", [("--endpoints", "http://h:1"), ("--host", "h"), ("--pods", "other/etcd")]
)
def test_another_cluster_is_not_read_from_the_recording_of_the_file_here(
    option, tmp_path, monkeypatch
) -> None:
    monkeypatch.chdir(tmp_path)
    init = ["init", "192.0.2.1", "--etcd-version", "3.6.18"]  # without one, it would download etcd
    (tmp_path / "cluster.yaml").write_text(CliRunner().invoke(main, init).stdout)
    ended = CliRunner().invoke(main, ["kv", "get", "/key", "--at", "10m", *option])
    assert "found through the cluster file" in str(ended.exception)


@pytest.mark.parametrize("words", [("get", "/key", "--at", "1m"), ("export", "/", "--at", "1m")])
def test_a_time_without_a_recording_leads_to_the_revisions_that_etcd_has(
    words, tmp_path, monkeypatch
) -> None:
    monkeypatch.chdir(tmp_path)
    init = ["init", "192.0.2.1", "--etcd-version", "3.6.18"]
    (tmp_path / "cluster.yaml").write_text(CliRunner().invoke(main, init).stdout)
    error = CliRunner().invoke(main, ["kv", *words]).exception
    assert "No changes" in error.what and "--revision" in str(error.advice)
    assert error.advice.commands[0].verb == "kv history"


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ('{"header":{"revision":2},"kvs":[{"key":"YQ==","value":"Yg=="}],"count":1}', "etcdctl"),
        ('{"header":{"revision":2}}', "etcdctl"),
        ('{"action":"get","node":{"dir":true}}', "v2 API"),
        ("{", "JSON of several lines"),
    ],
)
def test_the_json_of_other_programs_is_named_when_it_is_refused(line, said) -> None:
    with pytest.raises(SpecError) as refused:
        read_line(line, 1, "keys.json")
    assert said in refused.value.summary
    assert [each.verb for each in refused.value.advice.commands] == ["kv export"]
