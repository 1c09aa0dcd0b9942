"""A watch tells a restored cluster from its own, although revision and cluster ID are the same."""

from contextlib import nullcontext
from unittest.mock import AsyncMock

import pytest

from etcdpilot import Compacted, Unavailable
from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api import watch_history
from etcdpilot.etcd.api.watch_history import WatchedHistory


class PastStore:
    """Each word is a revision: `a1` writes 1 into a, and `a-` deletes it. z is not watched."""

    pinned, timeout, compacted, is_down = False, 60, 0, False

    def __init__(self, changes):
        self.changes = changes.split()

    def header(self, cluster_id=1):
        return pb.Header(cluster_id=cluster_id, revision=len(self.changes))

    def event(self, revision):
        key, value = self.changes[revision - 1]
        kv = pb.KeyValue(key=key.encode(), value=value.encode(), mod_revision=revision)
        return pb.Event(type="DELETE" if value == "-" else "PUT", kv=kv)

    async def unary(self, method, request):
        if self.is_down:
            raise Unavailable(method.name, "down")
        if isinstance(request, pb.StatusRequest):
            return pb.StatusResponse(version=self.version)
        if 0 < request.revision < self.compacted:
            raise Compacted(method.name, "compacted")
        last = {each.kv.key: each for each in map(self.event, range(1, request.revision + 1))}
        end = request.range_end or request.key + b"\0"
        kvs = [each.kv for key, each in last.items() if request.key <= key < end and not each.type]
        kvs.sort(key=lambda each: -each.mod_revision)
        newest = [] if request.count_only else kvs[:1]
        return pb.RangeResponse(header=self.header(), count=len(kvs), kvs=newest)


async def followed(changes, since):
    """Return the store, and the history of a watch that began after the revision `since`."""
    store = PastStore(changes)
    history = WatchedHistory(store, b"a", b"z")
    await history.join(store.header(), since + 1)
    for revision in range(since + 1, len(store.changes) + 1):
        if store.event(revision).kv.key == b"z":
            await history.pass_quietly(revision, is_filtered=False)
        else:
            history.witness = store.event(revision)
    return store, history


@pytest.mark.parametrize("since", [0, 2, 3])
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("a1 b1 a2", "a1 b1"),
        ("a1 b1 a2", "a1 b1 z1 z1"),
        ("a1 b1 a2", "a1 b1 a3 z1"),
        ("a1 b1 a-", "a1 b1 z1 z1"),
        ("a1 b1 b-", "a1 c1 z1 z1"),
        ("a1 b1 z1", "a1 b1 a2 z1"),
        ("a1 b1 z1", "a1 b1 a- z1"),
        ("z1 z1 z1", "z1 z1 a1 z1"),
    ],
)
async def test_a_watch_resumes_only_in_its_own_history(old, new, since):
    store, history = await followed(old, since)
    await history.join(store.header(), 4)
    store.changes = new.split()
    with pytest.raises(Compacted, match="restored"):
        await history.join(store.header(), 4)


async def test_the_cluster_id_decides_if_the_keys_were_only_counted(monkeypatch):
    monkeypatch.setattr(watch_history, "MOST_SORTED", 1)
    store, history = await followed("a1 b1 z1", 3)
    await history.join(store.header(), 4)
    with pytest.raises(Compacted, match="restored"):
        await history.join(store.header(cluster_id=2), 4)


async def test_a_compaction_is_left_to_etcd_which_tells_where_to_continue():
    store, history = await followed("a1", 0)
    store.changes, store.compacted = ["z1"] * 9, 9
    await history.join(store.header(cluster_id=2), 2)


async def test_a_watch_does_not_resume_while_its_witness_cannot_be_read():
    store, history = await followed("a1", 0)
    store.is_down = True
    with pytest.raises(Unavailable):
        await history.join(store.header(), 2)


async def test_a_reader_that_disagrees_with_the_cluster_has_to_read_again():
    async def disagree(revision):
        return revision != 2

    store = PastStore("a1 a2 a3")
    history = WatchedHistory(store, b"a", b"z")
    history.begin_after_read(2, disagree, read_at=0)
    with pytest.raises(Compacted, match="restored"):
        await history.join(store.header(), 3)


async def test_a_header_that_a_proxy_made_up_neither_feigns_nor_hides_a_restore():
    store = PastStore("a1 z1")
    history = WatchedHistory(store, b"a", b"z")
    await history.join(pb.Header(revision=3), 3)
    await history.join(store.header(), 3)
    store.changes = ["a1"]
    with pytest.raises(Compacted, match="went back"):
        await history.join(pb.Header(revision=3), 3)


async def test_a_key_that_one_transaction_deleted_and_created_is_no_sign_of_a_restore():
    store, history = await followed("a1 a-", 0)
    reads = [pb.RangeResponse(kvs=[pb.KeyValue(create_revision=at)]) for at in (2, 1)]
    store.unary = AsyncMock(side_effect=reads)
    await history.join(store.header(), 3)


@pytest.mark.parametrize(
    ("version", "compacted", "is_lost"),
    [
        ("3.4.33", 2, True),
        ("3.5.15", 2, True),
        ("3.5.15", 1, False),
        ("3.5.16", 2, False),
        ("3.6.0", 2, False),
    ],
)
async def test_a_watch_does_not_resume_where_etcd_has_dropped_deletions(
    version, compacted, is_lost
):
    store, history = await followed("a1 a-", 0)
    store.version, store.compacted = version, compacted
    with pytest.raises(Compacted) if is_lost else nullcontext():
        await history.require_deletions(2)


async def test_an_audit_finds_a_restore_although_the_last_event_is_from_the_new_history():
    store, history = await followed("a1 a2", 0)
    await history.audit(3)
    await history.audit(3)
    store.changes = ["a1", "b1", "a3"]
    history.witness = store.event(3)
    with pytest.raises(Compacted, match="restored"):
        await history.audit(4)
