"""The tasks behind locks, registrations and mirrors neither give up silently nor block others."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot import Compacted, Denied, Unavailable
from etcdpilot.etcd.recipes import claims, mirrors, registration
from etcdpilot.etcd.sync_client import SyncMirror
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import EventType, WatchEvent

DENIED = Denied("KV/Range", "permission denied")
KEY = KeyValue(b"a/1", b"", 2, 2, 1, 1)


def kept_lease():
    return SimpleNamespace(id=1, ttl=0, lost=asyncio.Event())


def client_with_watch(revisions):
    watch = Mock(next_revision=1, revisions=revisions, aclose=AsyncMock())
    return Mock(watch=Mock(return_value=watch), _calls=Mock(spawn=asyncio.create_task))


@pytest.mark.parametrize("last_read", [DENIED, None])
async def test_a_lock_whose_watch_is_refused_is_lost_once_its_key_is_not_shown(
    monkeypatch, last_read
):
    monkeypatch.setattr(claims, "PAUSE", 0)
    monkeypatch.setattr(claims, "until_deleted", AsyncMock(side_effect=DENIED))
    client, lease = AsyncMock(), kept_lease()
    client.kv.get.side_effect = [KEY, Unavailable("KV/Range", "down"), last_read]
    held = claims.Held("a", "a/1", 2, 1, lease)
    await claims.LockClaim(client, "a", "", 10)._notice_deletion(held, lease)
    assert lease.lost.is_set()
    assert client.kv.get.await_count == 3


async def test_a_registration_rewrites_its_key_when_its_permission_is_back():
    client, lease = AsyncMock(), kept_lease()
    client.kv.range.side_effect = [DENIED, DENIED, *[SimpleNamespace(kvs=())] * 9]
    client.kv.txn.side_effect = lambda *_, **__: lease.lost.set()
    await asyncio.wait_for(registration.KeptKey(client, "a", "1", 10)._keep_with(lease), 10)
    client.kv.txn.assert_awaited()
    client.kv.put.assert_awaited_once()


async def test_following_a_leader_raises_when_the_permission_is_withdrawn(monkeypatch):
    monkeypatch.setattr(mirrors.PrefixCopy, "load", AsyncMock(side_effect=[None, DENIED]))
    leaders = mirrors.follow_leader(client_with_watch(Mock(side_effect=DENIED)), "a")
    assert await anext(leaders) is None
    with pytest.raises(Denied):
        await anext(leaders)


async def test_a_large_mirror_lets_other_tasks_run_between_transactions(monkeypatch):
    async def revisions():
        for _ in range(2):
            yield (WatchEvent(EventType.PUT, KEY),) * 2

    monkeypatch.setattr(mirrors, "SLOW_TO_COPY", 0)
    changes = mirrors.PrefixCopy(client_with_watch(revisions), "a/").changes()
    await anext(changes)
    renew = Mock()
    asyncio.get_running_loop().call_soon(renew)
    await anext(changes)
    renew.assert_called_once()
    await changes.aclose()


async def test_a_registration_that_keeps_failing_warns_once(monkeypatch, caplog):
    monkeypatch.setattr(registration, "PAUSE", 0)
    client = Mock()
    client.leases.keep.side_effect = [DENIED, DENIED, RuntimeError("closed")]
    kept = registration.KeptKey(client, "a", "1", 10)
    kept.written.set_result(None)
    with pytest.raises(RuntimeError):
        await kept.run()
    assert caplog.text.count("permission denied") == 1


async def test_following_a_leader_warns_once_while_it_is_out_of_date(monkeypatch, caplog):
    async def load(copy):
        for _ in range(5):
            await asyncio.sleep(0)
        if copy._watch is not None:
            copy.keys = {KEY.key: KEY}

    monkeypatch.setattr(mirrors, "REPORT_SECONDS", 0)
    monkeypatch.setattr(mirrors.PrefixCopy, "load", load)
    client = client_with_watch(Mock(side_effect=Compacted("Watch/Watch", "was compacted")))
    leaders = mirrors.follow_leader(client, "a")
    assert [await anext(leaders), await anext(leaders)] == [None, KEY]
    await leaders.aclose()
    assert caplog.text.count("was compacted") == 1


async def test_a_closed_mirror_has_trouble(monkeypatch):
    monkeypatch.setattr(mirrors.PrefixCopy, "load", AsyncMock())
    async with mirrors.Mirror(client_with_watch(None), "a/") as mirror:
        assert not mirror.trouble
    assert mirror.trouble


def test_a_loop_over_a_mirror_shows_one_revision():
    mirror = mirrors.Mirror(Mock(), "")
    mirror._copy.keys = {key: KeyValue(key, b"old", 2, 2, 1, 0) for key in (b"a", b"b")}
    items, values = iter(SyncMirror(Mock(), mirror).items()), iter(mirror.values())
    assert (next(items), next(values)) == (("a", b"old"), b"old")
    mirror._copy.keys.clear()
    assert (list(items), list(values)) == ([("b", b"old")], [b"old"])
