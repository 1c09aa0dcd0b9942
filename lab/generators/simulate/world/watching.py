"""A watch on all keys, and the snapshots that etcdpilot builds from what it has told."""

import asyncio

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.continuation import write_extended
from etcdpilot.libs.snapshot.key_records import is_tombstone, revision_of
from etcdpilot.libs.snapshot.mvcc import live_keys
from lab.generators.simulate.world.calls import Call, refusal

WRITE_SECONDS = 0.7


class WatchStream:
    """While it waits, the client writes."""

    def __init__(self, connection, metadata):
        self.connection, self.metadata = connection, metadata

    async def write(self, request):
        self.next = request.create.start_revision
        self.is_created = False

    async def read(self):
        while not (answer := self.answer()):
            await asyncio.sleep(WRITE_SECONDS)
            self.connection.world.settle()
        return answer

    def answer(self):
        world, process = self.connection.world, self.connection.process
        if not self.connection.is_ready:
            raise refusal("UNAVAILABLE", "Socket closed", prefix="")
        call = Call(world, process, self.connection.user, dict(self.metadata))
        call.require_leader()
        call.require_root()
        store = call.store
        if not self.is_created:
            self.is_created = True
            return pb.WatchResponse(header=call.header, created=True)
        if self.next < store.compacted:
            return pb.WatchResponse(canceled=True, compact_revision=store.compacted)
        events = [
            event_of(name, value)
            for name, value in store.history
            if value and revision_of(name)[0] >= self.next
        ]
        self.next = store.revision + 1
        world.watched[store.revision] = store
        return pb.WatchResponse(header=call.header, events=events) if events else None

    def cancel(self):
        pass

    def done(self):
        return True


def event_of(name, value):
    kv = pb.KeyValue.FromString(value)
    kv.mod_revision = revision_of(name)[0]
    return pb.Event(type="DELETE" if is_tombstone(name) else "PUT", kv=kv)


def extended(world, base, target, records, ttls):
    """`write_extended`. The result must have the keys that the cluster had at that revision."""
    records = list(records)
    assumed = write_extended(base, target, records, ttls)
    store, source = world.databases[base.read_bytes()[-32:]]
    if records and (then := world.watched.get(revision_of(records[-1][0])[0])):
        history = (*store.history, *records)
        store = store.next(
            keys=then.keys, revision=then.revision, writes=then.writes, history=history
        )
        with BoltFile.open(target) as database:
            found = {each.key: each.mod_revision for each in live_keys(database)}
        if found != {each.key: each.mod_revision for each in then.keys.values()}:
            world.promises.broken.append("A recorded moment differs from the original.")
    world.databases[target.read_bytes()[-32:]] = store, source
    return assumed
