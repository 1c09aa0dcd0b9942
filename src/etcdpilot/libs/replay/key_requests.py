"""What a request does to the keys (server/etcdserver/txn of etcd).

The keys before it may be known only in part. Then the result is the likely one, and says so.
"""

import operator
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, NamedTuple, Protocol

from etcdpilot.libs.etcd_messages import Parsed
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.replay.auth_requests import limit_of

EQUAL = 0
RESULTS: dict[int, Callable[[Any, Any], bool]] = {
    EQUAL: operator.eq,
    1: operator.gt,
    2: operator.lt,
    3: operator.ne,
}
VERSION, CREATE, MOD, VALUE, LEASE = range(5)
TARGETS = {VERSION: "version", CREATE: "create_revision", MOD: "mod_revision", LEASE: "lease"}

KeyRange = tuple[bytes, bytes | None]  # the first key, and the first one after the range
Operation = tuple[str, Parsed]  # range, put or delete; and its request


class Doubt(IntEnum):
    NONE = 0
    NUMBERS = 1  # the key has this value and lease, but perhaps other revisions or another version
    ALL = 2  # it may have been changed or deleted


class LiveKey(NamedTuple):
    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int
    doubt: int


ABSENT = LiveKey(b"", 0, 0, 0, 0, Doubt.NONE)


class KeysBefore(Protocol):
    """The keys at `revision`. Lists are in the order of the keys, and come with whether they
    certainly have the right keys."""

    revision: int

    @property
    def lacks_changes(self) -> bool: ...

    def within(self, keys: KeyRange) -> tuple[list[LiveKey], bool]: ...

    def leased(self, lease: int) -> tuple[list[LiveKey], bool]: ...

    def value(self, key: bytes) -> bytes: ...


@dataclass(slots=True)
class KeyOutcome:
    """The changes of one request, which are one revision. A deletion has the version 0."""

    changes: list[KeyValue] = field(default_factory=list)
    vague: set[bytes] = field(default_factory=set)  # keys whose version and creation are unknown
    is_partial: bool = False  # it may have deleted other keys, which are not known, or fewer
    is_guess: bool = False  # etcd may have rejected it, or taken another branch
    has_certain_change: bool = False
    puts: Sequence[Parsed] = ()  # all that it can put, in any branch
    deletes: Sequence[KeyRange] = ()  # all that it can delete

    @property
    def is_exact(self) -> bool:
        return not (self.vague or self.is_partial or self.is_guess)

    @property
    def may_shift(self) -> bool:
        """Whether it is unknown if the request made a revision."""
        return self.is_guess or (self.is_partial and not self.has_certain_change)

    def can_make(self, change: KeyValue) -> bool:
        if not change.version:
            return any(is_within(change.key, each) for each in self.deletes)
        return any(
            each.key == change.key and (each.ignore_value or each.value == change.value)
            for each in self.puts
        )


def always(*_: object) -> bool:
    """As etcd judges a compare of an unknown kind."""
    return True


def is_within(key: bytes, keys: KeyRange) -> bool:
    return keys[0] <= key and (keys[1] is None or key < keys[1])


def range_of(request: Parsed) -> KeyRange:
    return request.key, limit_of(request.key, request.range_end)


def operations_in(txn: Parsed, depth: int = 0) -> Iterator[tuple[int, str, Parsed]]:
    """Depth, kind and request of each compare and operation, in all branches."""
    for compare in txn.compares:
        yield depth, "compare", compare
    for kind, request in direct(txn.success) + direct(txn.failure):
        if kind == "txn":
            yield from operations_in(request, depth + 1)
        else:
            yield depth, kind, request


def direct(branch: Parsed) -> list[Operation]:
    return [(kind.name, request) for each in branch for kind, request in each.ListFields()[:1]]


class OutcomeBuilder:
    """Computes the outcome of one request."""

    def __init__(self, view: KeysBefore) -> None:
        self._view, self.outcome = view, KeyOutcome()
        self._changed: dict[bytes, KeyValue] = {}

    def chosen(self, txn: Parsed) -> Iterator[Operation]:
        """The operations of the branches that are taken. All compares, also the nested ones, see
        the keys as they were before the transaction."""
        for kind, request in direct(txn.success if self._all_hold(txn) else txn.failure):
            if kind == "txn":
                yield from self.chosen(request)
            else:
                yield kind, request

    def finds_key(self, put: Parsed) -> bool:
        """A put that keeps the value or the lease needs the key."""
        if not (put.ignore_value or put.ignore_lease):
            return True
        found, is_sure = self._view.within((put.key, put.key + b"\0"))
        self.outcome.is_guess |= not is_sure
        return bool(found)

    def put(self, request: Parsed) -> None:
        key, revision = request.key, self._view.revision + 1
        found, is_sure = self._view.within((key, key + b"\0"))
        before = self._changed.get(key) or (found[0] if found else ABSENT)
        if not is_sure or (found and found[0].doubt):
            self.outcome.vague.add(key)
        self.outcome.has_certain_change = True
        self._add(
            KeyValue(
                key,
                self._value(key) if request.ignore_value else request.value,
                before.create_revision or revision,
                revision,
                before.version + 1,
                before.lease if request.ignore_lease else request.lease,
            )
        )

    def delete(self, keys: KeyRange) -> None:
        found, is_sure = self._view.within(keys)
        live = {each.key for each in found if each.key not in self._changed}
        live |= {key for key, x in self._changed.items() if x.version and is_within(key, keys)}
        self.outcome.is_partial |= not is_sure
        self._delete(sorted(live), found)

    def delete_leased(self, lease: int) -> None:
        found, is_sure = self._view.leased(lease)
        self.outcome.is_partial |= not is_sure
        self.outcome.deletes = [(b"", None)]
        self._delete([each.key for each in found], found)

    def _delete(self, keys: list[bytes], found: list[LiveKey]) -> None:
        self.outcome.has_certain_change |= any(each.doubt < Doubt.ALL for each in found)
        for key in keys:
            self._add(KeyValue(key, b"", 0, 0, 0, 0))

    def _add(self, change: KeyValue) -> None:
        self.outcome.changes.append(change)
        self._changed[change.key] = change

    def _value(self, key: bytes) -> bytes:
        return self._changed[key].value if key in self._changed else self._view.value(key)

    def _all_hold(self, txn: Parsed) -> bool:
        results = [self._holds(each) for each in txn.compares]
        if (False, True) in results:
            return False
        self.outcome.is_guess |= not all(is_sure for _, is_sure in results)
        return all(holds for holds, _ in results)

    def _holds(self, compare: Parsed) -> tuple[bool, bool]:
        """Whether it holds, and whether that is certain."""
        found, is_sure = self._view.within(range_of(compare))
        fits = RESULTS.get(compare.result, always)
        if compare.target == VALUE:
            values = (self._view.value(each.key) for each in found)
            return bool(found) and all(fits(each, compare.value) for each in values), is_sure
        if compare.target not in TARGETS:
            return fits(0, 0), True
        name = TARGETS[compare.target]
        wanted = getattr(compare, name)
        if wanted and compare.target != LEASE:  # with 0, it only asks whether the key exists
            is_sure &= not any(each.doubt for each in found)
        if not is_sure and self._view.lacks_changes and wanted and compare.result == EQUAL:
            return True, False  # clients compare with what they have just read
        return all(fits(getattr(each, name), wanted) for each in found or [ABSENT]), is_sure
