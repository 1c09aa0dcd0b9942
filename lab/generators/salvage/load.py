"""Random requests of every kind, of which etcd rejects many."""

from __future__ import annotations

import random
from typing import Any

from lab.generators.salvage.server import PASSWORD, Session, Stored, stored

FOLDERS = (b"/a/", b"/b/", b"/c/")
KEYS_PER_FOLDER = 300
OPERANDS = ("version", "create_revision", "mod_revision", "value", "lease")
WRITER = "writer"  # may write /a/ and read /b/
Fields = dict[str, Any]


class Load:
    def __init__(self, session: Session, seed: int, *, is_tiny: bool = False) -> None:
        """A tiny load writes short values to few keys."""
        self.is_tiny, self.compacted = is_tiny, -1
        self.session, self.chance = session, random.Random(seed)
        self.leases: list[int] = []  # also revoked ones
        self.has_auth = False

    def enable_auth(self) -> None:
        call = self.session.call
        for name in ("root", WRITER, *(f"user-{each}" for each in range(14))):
            call("UserAdd", name=name, password=PASSWORD, options={})
            call("RoleAdd", name=name)
            call("UserGrantRole", user=name, role=name)
        for kind, key, end in ((2, b"/a/", b"/a/150"), (2, b"/a/150", b"/a0"), (0, b"/b/", b"/b0")):
            call(
                "RoleGrantPermission",
                name=WRITER,
                permission={"type": kind, "key": key, "range_end": end},
            )
        call("AuthEnable")
        self.has_auth = True
        assert self.session.log_in("root") and self.session.log_in(WRITER)

    def run(self, requests: int, *, admin: bool = False) -> None:
        """`admin`: also change users and roles, and raise alarms."""
        kinds = {
            self.put: 40,
            self.update: 20,
            self.txn: 20,
            self.delete: 7,
            self.grant: 5,
            self.revoke: 2,
        }
        kinds |= {self.change_auth: 4, self.alarm: 1} if admin else {}
        for action in self.chance.choices(list(kinds), list(kinds.values()), k=requests):
            action()

    def put(self) -> None:
        self.session.attempt("Put", self.user(), **self.put_request())

    def delete(self) -> None:
        self.session.attempt("DeleteRange", self.user(), **self.delete_request())

    def update(self) -> None:
        """As Kubernetes writes."""
        key = self.key()
        compare = {"target": 2, "key": key, "mod_revision": self.read(key)[2]}
        put = {"put": {"key": key, "value": self.value()}}
        self.session.attempt(
            "Txn", self.user(), compare=[compare], success=[put], failure=[{"range": {"key": key}}]
        )

    def txn(self) -> None:
        """Patch releases differ in what they check of a user's nested requests. So only root sends
        those."""
        user = self.user()
        self.session.attempt("Txn", user, **self.txn_request(2 if user == "root" else -1))

    def grant(self) -> None:
        again = self.chance.choice(self.leases) if self.leases and self.chance.random() < 0.1 else 0
        if answer := self.session.attempt(
            "LeaseGrant", ttl=self.chance.randrange(9000, 90000), id=again
        ):
            self.leases.append(answer.id)

    def revoke(self) -> None:
        self.session.attempt("LeaseRevoke", self.user(), id=self.lease())

    def alarm(self) -> None:
        alarm = {"member_id": self.session.call("Range", key=b"x").header.member_id, "alarm": 1}
        self.session.call("Alarm", action=1, **alarm)
        for action in (self.put, self.update, self.delete, self.grant, self.revoke, self.put):
            action()
        self.session.call("Alarm", action=2, **alarm)

    def change_auth(self) -> None:
        name, role = (f"user-{self.chance.randrange(18)}" for _ in range(2))
        keys = self.chance.choice(
            [
                {"key": b"/c/", "range_end": b"/c0"},
                {"key": b"/c/1", "range_end": b"\0"},
                {"key": b"/b/007"},
            ]
        )
        role = WRITER if self.chance.random() < 0.3 else role
        method, fields = self.chance.choice(
            [
                ("UserAdd", {"name": name, "password": PASSWORD, "options": {}}),
                ("UserDelete", {"name": name}),
                ("UserChangePassword", {"name": name, "password": "changed"}),
                ("UserGrantRole", {"user": self.chance.choice([name, WRITER]), "role": role}),
                ("UserRevokeRole", {"name": name, "role": role}),
                ("RoleAdd", {"name": role}),
                ("RoleDelete", {"role": name}),
                (
                    "RoleGrantPermission",
                    {"name": role, "permission": {"type": self.chance.randrange(3), **keys}},
                ),
                ("RoleRevokePermission", {"role": role, **keys}),
            ]
        )
        self.session.attempt(method, self.user(), **fields)

    def user(self) -> str:
        return WRITER if self.has_auth and self.chance.random() < 0.25 else "root"

    def key(self) -> bytes:
        return self.chance.choice(FOLDERS) + b"%03d" % self.chance.randrange(
            4 if self.is_tiny else KEYS_PER_FOLDER
        )

    def value(self) -> bytes:
        if self.is_tiny:
            return self.chance.randbytes(self.chance.randrange(6))
        size = self.chance.choices([0, 8, 200, 1500, 9000, 60000], [2, 30, 50, 14, 3.5, 0.5])[0]
        return self.chance.randbytes(size + self.chance.randrange(size + 1))

    def lease(self) -> int:
        return self.chance.choice(self.leases) if self.leases else 7

    def read(self, key: bytes) -> Stored:
        found = self.session.call("Range", key=key, serializable=True).kvs
        return stored(found[0]) if found else (b"", 0, 0, 0, 0)

    def keys(self) -> Fields:
        key, draw = self.key(), self.chance.random()
        end = key[:3] + b"%03d" % (int(key[3:]) + self.chance.randrange(12))
        if draw < 0.05:
            return {"key": b"/c/295", "range_end": b"\0"}
        return {"key": key, "range_end": end} if draw < 0.35 else {"key": key}

    def put_request(self, *, plain: bool = False) -> Fields:
        request: Fields = {"key": self.key(), "value": self.value()}
        draw = 1 if plain else self.chance.random()
        if draw < 0.06:
            request |= {"value": b"", "ignore_value": True}
        elif draw < 0.12:
            request |= {"ignore_lease": True}
        elif draw < 0.2:
            request |= {"prev_kv": True}
        if 0.2 <= draw < 0.4 or draw < 0.03:
            request["lease"] = self.lease()
        return request

    def delete_request(self) -> Fields:
        return self.keys() | {"prev_kv": self.chance.random() < 0.2}

    def compare(self) -> Fields:
        keys, target = self.keys(), self.chance.randrange(5)
        value, created, changed, version, lease = self.read(keys["key"])
        operand = (version, created, changed, value, lease)[target]
        if self.chance.random() < 0.3:
            operand = b"m" if target == 3 else self.chance.randrange(3)
        result = self.chance.choices(range(4), [4, 1, 1, 1])[0]
        return keys | {"target": target, "result": result, OPERANDS[target]: operand}

    def txn_request(self, depth: int) -> Fields:
        compares = [self.compare() for _ in range(self.chance.randrange(3))]
        success, failure = (
            [self.operation(depth) for _ in range(self.chance.randrange(n))] for n in (5, 3)
        )
        return {"compare": compares, "success": success, "failure": failure}

    def operation(self, depth: int) -> Fields:
        draw = self.chance.random()
        if draw < 0.2 and depth > 0:
            return {"txn": self.txn_request(depth - 1)}
        if draw < 0.3:
            return {"range": self.keys() | {"revision": self.chance.choice([0, 0, 0, 2, 10**9])}}
        if draw < 0.45:
            return {"delete_range": self.delete_request()}
        return {"put": self.put_request(plain=depth < 0)}
