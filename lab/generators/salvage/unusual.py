"""Requests that clients rarely send, listed from the branches of etcd's source (server/ in 3.6).

| source | cases |
|---|---|
| etcdserver/txn, checkRange | revisions below -1, -1, 1, around the compaction and the present |
| etcdserver/txn, compareKV | unknown targets and results; a missing, foreign or negative operand |
| etcdserver/txn, mkGteRange | empty, reversed and open ranges |
| etcdserver/txn, checkPut | keeping both the value and the lease |
| api/v3rpc, checkIntervals | overlaps that it misses; empty transactions; deep nesting |
| storage/mvcc, updateCompactRev | negative, 0, repeated and future compactions |
| lease, Grant and Revoke | chosen, negative and reused IDs; too long a TTL; the ID 0 |
| etcdserver/apply, Alarm | CORRUPT; the kind NONE; ending an alarm that is not raised |
"""

from __future__ import annotations

from lab.generators.salvage.load import Fields, Load


class UnusualLoad(Load):
    def run(self, requests: int, *, admin: bool = False) -> None:
        kinds = [self.odd_read, self.odd_read, self.odd_compare, self.odd_range, self.odd_put]
        kinds += [self.odd_shape, self.odd_compaction, self.odd_lease]
        kinds += [self.odd_alarm] if admin else []
        for _ in range(requests):
            if self.chance.random() < (0.4 if self.is_tiny else 0.1):
                self.chance.choice(kinds)()
            else:
                super().run(1, admin=admin)

    def write(self) -> Fields:
        return {"put": self.put_request(plain=True)}

    def revision(self) -> int:
        return int(self.session.call("Range", key=b"x").header.revision)

    def odd_read(self) -> None:
        now, compacted = self.revision(), self.compacted
        revision = self.chance.choice([-2, -1, -1, -1, 1, compacted - 1, compacted, now, now + 1])
        read = {"range": {"key": self.key(), "revision": revision, "limit": -1}}
        read = self.chance.choice([read, {"txn": {"success": [read]}}])
        self.session.attempt("Txn", success=self.chance.sample([read, self.write()], 2))

    def odd_compare(self) -> None:
        operand = self.chance.choice([{}, {"version": -1}, {"value": b""}, {"mod_revision": 2}])
        kind = {"target": self.chance.randrange(6), "result": self.chance.randrange(5)}
        compare = self.odd_keys() | kind | operand
        self.session.attempt(
            "Txn", compare=[compare], success=[self.write()], failure=[self.write()]
        )

    def odd_keys(self) -> Fields:
        key = self.key()
        return {"key": key, "range_end": self.chance.choice([b"", key, b"/", key + b"\0", b"\0\0"])}

    def odd_range(self) -> None:
        self.session.attempt("Txn", success=[{"delete_range": self.odd_keys()}, self.write()])

    def odd_put(self) -> None:
        self.session.attempt("Put", key=self.key(), ignore_value=True, ignore_lease=True)
        self.session.attempt("Put", key=self.chance.choice([b"\0", b"\xff\xfe", b"/" * 130]))

    def odd_shape(self) -> None:
        put = {"put": {"key": b"/z", "value": self.value()}}
        delete = {"delete_range": {"key": b"/y", "range_end": b"\0"}}
        nested = {"txn": {"success": [{"txn": {"success": [{"txn": {"success": [put]}}]}}]}}
        shapes = [[], [{"txn": {}}], [put, delete], [delete, put], [delete, delete], [nested]]
        self.session.attempt("Txn", success=self.chance.choice(shapes))

    def odd_compaction(self) -> None:
        revision = self.chance.choice([-2, -1, 0, self.compacted, self.revision() + 1])
        self.session.attempt("Compact", revision=revision, physical=True)

    def odd_lease(self) -> None:
        lease = self.chance.choice([-5, 7, 2**63 - 1])
        self.session.attempt("LeaseRevoke", id=self.chance.choice([0, lease]))
        self.session.attempt("LeaseGrant", id=lease, ttl=self.chance.choice([9000, 9_000_000_001]))
        self.session.attempt("Put", key=self.key(), lease=lease)

    def odd_alarm(self) -> None:
        member = self.session.call("Range", key=b"x").header.member_id
        alarm = {"member_id": member, "alarm": self.chance.choice([0, 2])}
        self.session.call("Alarm", action=self.chance.choice([1, 2]), **alarm)
        for action in (self.put, self.delete, self.grant, self.revoke):
            action()
        self.session.call("Alarm", action=2, **alarm)
