"""Transactions: conditions, and the operations for both outcomes."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum
from typing import Literal

from msgspec import Struct

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.keys import HasLeaseId, as_bytes, key_range, lease_id

Operator = Literal["=", "==", "!=", ">", "<"]
RESULTS = {
    "=": pb.Compare.EQUAL,
    "==": pb.Compare.EQUAL,
    ">": pb.Compare.GREATER,
    "<": pb.Compare.LESS,
    "!=": pb.Compare.NOT_EQUAL,
}


class Aspect(Enum):
    """The property of a key that is compared. For a key that does not exist, version and revisions
    are 0."""

    VALUE = "value"
    VERSION = "version"
    CREATE_REVISION = "create_revision"
    MOD_REVISION = "mod_revision"
    LEASE = "lease"


TARGETS = {
    Aspect.VALUE: pb.Compare.VALUE,
    Aspect.VERSION: pb.Compare.VERSION,
    Aspect.CREATE_REVISION: pb.Compare.CREATE,
    Aspect.MOD_REVISION: pb.Compare.MOD,
    Aspect.LEASE: pb.Compare.LEASE,
}


class SortBy(Enum):
    """What the keys of an answer are sorted by."""

    KEY = "key"
    VERSION = "version"
    CREATE_REVISION = "create_revision"
    MOD_REVISION = "mod_revision"
    VALUE = "value"


SORT_TARGETS = {
    SortBy.KEY: pb.RangeRequest.KEY,
    SortBy.VERSION: pb.RangeRequest.VERSION,
    SortBy.CREATE_REVISION: pb.RangeRequest.CREATE,
    SortBy.MOD_REVISION: pb.RangeRequest.MOD,
    SortBy.VALUE: pb.RangeRequest.VALUE,
}


class If(Struct, frozen=True):
    """A condition of a transaction: `If.missing("a")`, `If.value("a", "=", "1")`. With `prefix`, it
    must hold for all keys that begin with `key`."""

    key: str | bytes
    aspect: Aspect
    operator: str
    operand: str | bytes | int
    prefix: bool = False

    def __post_init__(self) -> None:
        if self.operator not in RESULTS:
            raise ValueError(f"operator must be =, !=, < or >, not {self.operator!r}")

    @classmethod
    def missing(cls, key: str | bytes) -> If:
        """There is no such key."""
        return cls(key, Aspect.CREATE_REVISION, "=", 0)

    @classmethod
    def exists(cls, key: str | bytes) -> If:
        return cls(key, Aspect.CREATE_REVISION, "!=", 0)

    @classmethod
    def value(
        cls, key: str | bytes, operator: Operator, value: str | bytes, *, prefix: bool = False
    ) -> If:
        return cls(key, Aspect.VALUE, operator, as_bytes(value, "value"), prefix)

    @classmethod
    def version(
        cls, key: str | bytes, operator: Operator, version: int, *, prefix: bool = False
    ) -> If:
        """How often the key was changed since it was created: 1 for a new key."""
        return cls(key, Aspect.VERSION, operator, version, prefix)

    @classmethod
    def create_revision(
        cls, key: str | bytes, operator: Operator, revision: int, *, prefix: bool = False
    ) -> If:
        return cls(key, Aspect.CREATE_REVISION, operator, revision, prefix)

    @classmethod
    def mod_revision(
        cls, key: str | bytes, operator: Operator, revision: int, *, prefix: bool = False
    ) -> If:
        """`If.mod_revision(kv.key, "=", kv.mod_revision)`: the key has not changed since."""
        return cls(key, Aspect.MOD_REVISION, operator, revision, prefix)


class Get(Struct, frozen=True):
    """Read in a transaction: one key, a prefix, or up to `range_end`."""

    key: str | bytes
    prefix: bool = False
    range_end: str | bytes = b""
    limit: int = 0
    keys_only: bool = False
    count_only: bool = False
    sort_by: SortBy | None = None
    descending: bool = False


class Put(Struct, frozen=True):
    """Write in a transaction. `previous` returns what was there."""

    key: str | bytes
    value: str | bytes
    lease: int | HasLeaseId | None = None
    previous: bool = False


class Delete(Struct, frozen=True):
    """Delete in a transaction: one key, a prefix, or up to `range_end`."""

    key: str | bytes
    prefix: bool = False
    range_end: str | bytes = b""
    previous: bool = False


class Txn(Struct, frozen=True):
    """If all conditions in `when` hold, etcd carries out `then`, else `otherwise`: in order, at one
    revision."""

    when: tuple[If, ...] = ()
    then: tuple[Get | Put | Delete | Txn, ...] = ()
    otherwise: tuple[Get | Put | Delete | Txn, ...] = ()

    @property
    def only_reads(self) -> bool:
        """Whether neither branch writes. Such a transaction may be repeated."""
        return all(
            isinstance(operation, Get) or (isinstance(operation, Txn) and operation.only_reads)
            for operation in self.then + self.otherwise
        )


def all_of(
    operations: Get | Put | Delete | Txn | Iterable[Get | Put | Delete | Txn],
) -> tuple[Get | Put | Delete | Txn, ...]:
    return (operations,) if isinstance(operations, Get | Put | Delete | Txn) else tuple(operations)


def request_of(txn: Txn) -> pb.TxnRequest:
    """Its parts are dictionaries: protobuf would copy each message, at three times the cost."""
    return pb.TxnRequest(
        compare=map(_compare, txn.when),
        success=map(_operation, txn.then),
        failure=map(_operation, txn.otherwise),
    )


def _compare(condition: If) -> dict[str, object]:
    key, end = key_range(condition.key, condition.prefix, b"")
    operand, aspect = condition.operand, condition.aspect
    return {
        "result": RESULTS[condition.operator],
        "target": TARGETS[aspect],
        "key": key,
        "range_end": end,
        aspect.value: operand if isinstance(operand, int) else as_bytes(operand, "operand"),
    }


def _operation(operation: Get | Put | Delete | Txn) -> dict[str, object]:
    match operation:
        case Put():
            key, value = as_bytes(operation.key, "key"), as_bytes(operation.value, "value")
            lease, previous = lease_id(operation.lease), operation.previous
            return {"put": {"key": key, "value": value, "lease": lease, "prev_kv": previous}}
        case Get():
            return {"range": get_request(operation)}
        case Delete():
            return {"delete_range": delete_request(operation)}
        case Txn():
            return {"txn": request_of(operation)}


def get_request(get: Get) -> pb.RangeRequest:
    key, end = key_range(get.key, get.prefix, get.range_end)
    request = pb.RangeRequest(
        key=key, range_end=end, limit=get.limit, keys_only=get.keys_only, count_only=get.count_only
    )
    set_order(request, get.sort_by, get.descending)
    return request


def set_order(request: pb.RangeRequest, sort_by: SortBy | None, descending: bool) -> None:
    if sort_by is not None or descending:
        request.sort_target = SORT_TARGETS[sort_by or SortBy.KEY]
        request.sort_order = pb.RangeRequest.DESCEND if descending else pb.RangeRequest.ASCEND


def delete_request(delete: Delete) -> pb.DeleteRangeRequest:
    key, end = key_range(delete.key, delete.prefix, delete.range_end)
    return pb.DeleteRangeRequest(key=key, range_end=end, prev_kv=delete.previous)
