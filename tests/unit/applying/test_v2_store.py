"""Deciding about the v2 store, and deleting it while a client may still write."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from copy import replace
from unittest.mock import AsyncMock, MagicMock

import pytest

from etcdpilot.applying.v2_data import drop_v2_store
from etcdpilot.backups.export_lines import read_line
from etcdpilot.backups.v2_backups import export_bytes, lines_of_v2, nodes_of
from etcdpilot.hosts.data_directory.v2_store import hidden_keys
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.v2_api import V2Content, V2Logins, V2Node
from etcdpilot.model.etcd.v2_summary import digest_of
from etcdpilot.model.steps.release_steps import DropV2Store
from etcdpilot.observing.keys import v2_store_reader
from etcdpilot.rendering.process_options import with_present_names

NODES = (
    V2Node("/a", None, 100),
    V2Node("/a/longer", "1", 500),
    V2Node("/a/shorter", "2", 20),
    V2Node("/b", ""),
)
LOGINS = V2Logins(True, (("app", ("reader",)),), (("reader", ("/*",), ()),))
CONTENT = V2Content("etcd-0", NODES, LOGINS, has_hidden=True, is_current=True)


def test_an_export_is_read_as_it_was_written_and_no_key_outlives_its_directory():
    texts = export_bytes(CONTENT).decode().splitlines()
    lines = [read_line(text, at, "file") for at, text in enumerate(texts, 1)]
    assert lines == list(lines_of_v2(CONTENT)) and LOGINS in lines
    assert [each.ttl for each in nodes_of(lines)] == [100, 0, 20, 0]


def test_every_hidden_part_of_a_path_is_a_candidate():
    found = hidden_keys(b'/1/a/_b/c/_d"\n/1/_\\u003cx"\n')
    assert found >= {"/a/_b", "/a/_b/c/_d", "/_<x"} and "/a/_b/c" not in found


def test_the_ca_file_of_old_releases_also_demands_certificates():
    assert with_present_names({"peer-ca-file": "/ca"}) == {
        "peer-trusted-ca-file": "/ca",
        "peer-client-cert-auth": "true",
    }


def drop(monkeypatch: pytest.MonkeyPatch, now: V2Content, client: AsyncMock) -> None:
    @asynccontextmanager
    async def connected(*_):
        yield client

    async def run() -> None:
        await drop_v2_store(DropV2Store("", digest_of(CONTENT)), MagicMock())

    monkeypatch.setattr(v2_store_reader, "read_v2_store", AsyncMock(return_value=now))
    monkeypatch.setattr(v2_store_reader, "v2_client", connected)
    asyncio.run(run())


def test_nothing_is_deleted_if_the_store_differs_from_the_verified_one(monkeypatch):
    client = AsyncMock()
    with pytest.raises(ClusterFailed, match="still in use"):
        drop(monkeypatch, replace(CONTENT, nodes=(*NODES, V2Node("/new", "1"))), client)
    assert not client.method_calls


def test_deleting_ends_at_a_key_that_was_changed_meanwhile(monkeypatch):
    client = AsyncMock()
    client.delete.side_effect = [True, False]
    with pytest.raises(ClusterFailed, match="still in use"):
        drop(monkeypatch, CONTENT, client)
    assert [call.args[0].key for call in client.delete.call_args_list] == ["/b", "/a/shorter"]
    client.delete_logins.assert_not_called()
