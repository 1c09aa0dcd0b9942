"""etcd's API for keys, leases, members and maintenance, as far as etcdpilot uses it."""

import hashlib
import operator
import re
import zlib
from functools import cache

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.model.etcd.capabilities import Capability
from lab.generators.simulate.world import raft
from lab.generators.simulate.world.auth_api import AuthApi
from lab.generators.simulate.world.calls import refusal
from lab.generators.simulate.world.database import hash_of, sealed
from lab.generators.simulate.world.host import NotSimulated
from lab.generators.simulate.world.network import DEFAULT_QUOTA
from lab.generators.simulate.world.store import Key, Member

FOR_EVERYBODY = ("authenticate", "member_list", "status", "lease_keep_alive")
COMPARISONS = (operator.eq, operator.gt, operator.lt, operator.ne)
NO_KEY = Key(b"", 0, 0, 0, b"", 0)


SINCE = {
    "move_leader": Capability.MOVE_LEADER,
    "hash_kv": Capability.HASH_KEYS,
    "lease_leases": Capability.LIST_LEASES,
}


@cache
def handler_name(method_name):
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", method_name.partition("/")[2]).lower()


class EtcdApi(AuthApi):
    def answer(self, method, request):
        name = handler_name(method.name)
        if not hasattr(self, name):
            raise NotSimulated(method.name)
        if name in SINCE and self.process.line < SINCE[name].since:
            raise refusal("UNIMPLEMENTED", f"unknown method {method.name.partition('/')[2]}", "")
        is_local = name == "status" or getattr(request, "serializable", False)
        if self.is_learner and not is_local:
            raise refusal("UNAVAILABLE", "rpc not supported for learner")
        if method.needs_leader:
            self.require_leader()
        if name not in FOR_EVERYBODY:
            self.require_root()
        fields = getattr(self, name)(request) or {}
        return method.answer(header=self.header, **fields)

    @property
    def is_learner(self):
        own = self.store.members.get(self.process.id)
        return own is not None and own.is_learner

    # ---- keys and leases ----

    def selected(self, request):
        end = b"\xff" if request.range_end == b"\0" else request.range_end or request.key + b"\0"
        keys = self.store.keys_at(getattr(request, "revision", 0))
        return sorted(each for each in keys.values() if request.key <= each.key < end)

    def range(self, request):
        self.require_revision(request.revision)
        if request.range_end:
            self.require_readable()
        keys = list(map(self.as_stored, self.selected(request)))
        return {
            "kvs": [] if request.count_only else [each.message for each in keys],
            "count": len(keys),
        }

    def as_stored(self, key):
        return key._replace(value=b"wrong") if key.key == self.process.data.wrong_key else key

    def require_readable(self):
        if self.process.data.is_unreadable:
            raise refusal("INTERNAL", "input/output error")

    def require_revision(self, revision):
        if revision > self.store.revision:
            raise refusal("OUT_OF_RANGE", "mvcc: required revision is a future revision")
        if 0 < revision < self.store.compacted:
            raise refusal("OUT_OF_RANGE", "mvcc: required revision has been compacted")

    def require_space(self):
        if self.store.is_full:
            raise refusal("RESOURCE_EXHAUSTED", "mvcc: database space exceeded")

    def put(self, request):
        self.require_space()
        self.commit(self.store.put(request.key, request.value, request.lease))

    def delete_range(self, request):
        keys = [each.key for each in self.selected(request)]
        self.commit(self.store.delete(keys))
        return {"deleted": len(keys)}

    def txn(self, request):
        succeeded = all(map(self.holds, request.compare))
        responses = []
        for operation in request.success if succeeded else request.failure:
            name = operation.WhichOneof("request")
            responses.append({name: getattr(self, name)(getattr(operation, name)) or {}})
        return {"succeeded": succeeded, "responses": responses}

    def holds(self, compare):
        name = compare.WhichOneof("operand")
        key = self.store.keys.get(compare.key, NO_KEY)
        return COMPARISONS[compare.result](getattr(key, name), getattr(compare, name))

    def compact(self, request):
        self.require_revision(request.revision)
        if request.revision <= self.store.compacted:
            raise refusal("OUT_OF_RANGE", "mvcc: required revision has been compacted")
        self.change("compacting", self.store.compact(request.revision))

    def lease_grant(self, request):
        self.require_space()
        lease = request.id or self.world.number()
        self.commit(self.store.next(leases=self.store.leases | {lease: request.ttl}))
        return self.lease_keep_alive(pb.LeaseKeepAliveRequest(id=lease))

    def lease_leases(self, request):
        return {"leases": [pb.LeaseStatus(id=lease) for lease in self.store.leases]}

    def lease_keep_alive(self, request):
        seconds = self.store.leases.get(request.id, 0)
        self.world.lease_ends[request.id] = self.world.seconds + seconds
        return {"id": request.id, "ttl": seconds}

    def lease_time_to_live(self, request):
        seconds = self.store.leases.get(request.id, 0)
        return {"id": request.id, "ttl": seconds or -1, "granted_ttl": seconds}

    def lease_revoke(self, request):
        if request.id not in self.store.leases:
            raise refusal("NOT_FOUND", "requested lease not found")
        self.commit(self.store.revoke(request.id))

    # ---- members ----

    def member_list(self, request=None):
        return {"members": [each._asdict() for each in sorted(self.store.members.values())]}

    def member(self, member_id):
        if member_id not in self.store.members:
            raise refusal("NOT_FOUND", "member not found")
        return self.store.members[member_id]

    @property
    def connected(self):
        return {each.id for each in (self.process, *self.process.peers)}

    def require_unused(self, urls, own=0):
        others = (each for each in self.store.members.values() if each.id != own)
        if any(url in each.peer_urls for each in others for url in urls):
            raise refusal("FAILED_PRECONDITION", "Peer URLs already exists")

    def member_add(self, request):
        if not self.connected.issuperset(self.store.voters):
            raise refusal("UNAVAILABLE", "unhealthy cluster")
        self.require_unused(request.peer_urls)
        if request.is_learner and len(self.store.voters) < len(self.store.members):
            raise refusal("FAILED_PRECONDITION", "too many learner members in cluster")
        member_id = int.from_bytes(hashlib.sha256(b"%d" % self.world.number()).digest()[:8])
        member = Member(member_id, tuple(request.peer_urls), is_learner=request.is_learner)
        self.change(f"adding {member.peer_urls[0]}", self.store.with_member(member))
        return {"member": member._asdict(), **self.member_list()}

    def member_remove(self, request):
        """Without etcd's own check of the quorum, on which etcdpilot must not rely."""
        member = self.member(request.id)
        self.change(f"removing {member.peer_urls[0]}", self.store.without_member(member.id))
        for process in [each for each in self.world.processes if each.id == member.id]:
            if process.id in process.store.removed:
                self.world.leave(process)
        return self.member_list()

    def member_update(self, request):
        self.require_unused(request.peer_urls, request.id)
        member = self.member(request.id)._replace(peer_urls=tuple(request.peer_urls))
        self.change(f"moving to {member.peer_urls[0]}", self.store.with_member(member))
        return self.member_list()

    def member_promote(self, request):
        """Like etcd, also of a learner that has stopped since it caught up."""
        member = self.member(request.id)
        if not member.is_learner:
            raise refusal("FAILED_PRECONDITION", "can only promote a learner member")
        if not member.name:
            raise refusal(
                "FAILED_PRECONDITION",
                "can only promote a learner member which is in sync with leader",
            )
        self.change(
            f"promoting {member.name}", self.store.with_member(member._replace(is_learner=False))
        )
        return self.member_list()

    # ---- maintenance ----

    def status(self, request):
        process, store = self.process, self.store
        fields = {
            "version": process.version,
            "db_size": process.data.size,
            "db_size_in_use": store.bytes_in_use,
            "leader": process.leader.id if process.leader else 0,
            "raft_index": store.index,
            "raft_applied_index": store.index,
            "raft_term": store.term,
            "is_learner": self.is_learner,
        }
        if process.line < Capability.REPORT_PROGRESS.since:
            fields |= {"db_size_in_use": 0, "raft_applied_index": 0}
        if process.line >= (3, 6):
            fields["storage_version"] = "{}.{}.0".format(*store.line)
            fields["db_size_quota"] = int(process.options.get("quota-backend-bytes", DEFAULT_QUOTA))
        return fields

    def alarm(self, request):
        alarms = (
            [{"member_id": self.store.voters[0], "alarm": "NOSPACE"}] if self.store.is_full else []
        )
        if request.action == pb.AlarmRequest.DEACTIVATE:
            self.change("disarming the alarm", self.store.next(is_full=False))
        return {"alarms": alarms}

    def defragment(self, request):
        assert not self.process.has_deleted_data, "a deleted database was defragmented"
        with self.world.change("defragmenting"):
            self.process.data.size = self.store.bytes_in_use

    def hash_kv(self, request):
        self.require_revision(request.revision)
        self.require_readable()
        store, revision = self.store, request.revision or self.store.revision
        damage = zlib.crc32(self.process.data.wrong_key)
        return {
            "hash": hash_of(store.history, store.compacted, revision) ^ damage,
            "compact_revision": store.compacted,
            "hash_revision": revision if self.process.line >= (3, 6) else 0,
        }

    def snapshot(self, request):
        return {"blob": sealed(self.world.database(self.store, "backup"))}

    def move_leader(self, request):
        if self.process.leader is not self.process:
            raise refusal("FAILED_PRECONDITION", "not leader")
        successor = next(
            (each for each in self.process.peers if each.id == request.target_id), None
        )
        if successor is None or request.target_id not in self.store.voters:
            raise refusal("FAILED_PRECONDITION", "bad leader transferee")
        with self.world.change("moving the leader"):
            raft.replicate(self.process, self.store.next(term=self.store.term + 1))
            self.process.leader = successor.leader = successor

    def downgrade(self, request):
        if request.action != pb.DowngradeRequest.CANCEL:
            raise NotSimulated("a downgrade")
        raise refusal("FAILED_PRECONDITION", "no inflight downgrade job")
