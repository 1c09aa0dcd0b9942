"""Requests whose outcome the data does not decide. The decided ones are compared with a real etcd
in tests/local/libs/test_salvage.py."""

from __future__ import annotations

import json
from typing import Any

import pytest

from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.replay.key_requests import KeyOutcome, KeyRange, LiveKey
from etcdpilot.libs.replay.machine import StateMachine, UnknownRequest
from etcdpilot.libs.wal.entries import RaftEntry

PUT = {"put": {"key": b"/theirs", "value": b"1"}}
NESTED_PUT = {"success": [{"txn": {"success": [PUT]}}]}
BOB = {"user": b"bob", "auth_revision": 99}


class NoKeys:
    revision = 5

    def __init__(self, is_sure: bool) -> None:
        self.is_sure, self.lacks_changes = is_sure, not is_sure

    def within(self, keys: KeyRange) -> tuple[list[LiveKey], bool]:
        return [], self.is_sure

    def leased(self, lease: int) -> tuple[list[LiveKey], bool]:
        return [], self.is_sure

    def value(self, key: bytes) -> bytes:
        return b""


def machine(version: str = "3.6.0", members: int = 3, *, is_sure: bool = True) -> StateMachine:
    listed = {b"%x" % n: json.dumps({"id": n}).encode() for n in range(1, members + 1)}
    buckets = {b"cluster": {b"clusterVersion": version.encode()}, b"members": listed}
    return StateMachine(buckets, NoKeys(is_sure), 3)


def applied(state: StateMachine, term: int = 2, **request: Any) -> KeyOutcome:
    data = MESSAGES["Request"](**request).SerializeToString()
    return state.apply(RaftEntry(1, term, False, data)) or KeyOutcome()


def with_auth(state: StateMachine) -> StateMachine:
    for name in (b"root", b"bob"):
        applied(state, user_add={"name": name, "options": {"no_password": True}})
    applied(state, user_grant={"name": b"root", "role": b"root"})
    applied(state, auth_enable={})
    return state


def facts(outcome: KeyOutcome) -> tuple[int, bool]:
    return len(outcome.changes), outcome.is_guess


@pytest.mark.parametrize(
    ("version", "result"), [("3.4.0", (1, True)), ("3.6.0", (0, True)), ("3.7.0", (0, False))]
)
def test_patch_releases_differ_about_the_permissions_of_nested_requests(
    version: str, result: tuple[int, bool]
) -> None:
    assert facts(applied(with_auth(machine(version)), header=BOB, txn=NESTED_PUT)) == result


def test_a_request_that_was_signed_before_a_change_of_users_is_rejected() -> None:
    state = with_auth(machine())
    old, new = ({"user": b"root", "auth_revision": state.auth.revision + n} for n in (-1, 0))
    assert [facts(applied(state, header=each, **PUT)) for each in (old, new)] == [
        (0, False),
        (1, False),
    ]


def test_a_nested_put_during_nospace_is_a_guess() -> None:
    state = machine()
    applied(state, alarm={"action": 1, "member": 1, "alarm": 1})
    assert [facts(applied(state, **each)) for each in (PUT, {"txn": NESTED_PUT})] == [
        (0, False),
        (0, True),
    ]


@pytest.mark.parametrize(
    ("members", "term", "is_guess"), [(1, 2, False), (1, 3, True), (3, 2, True)]
)
def test_etcd_3_5_checks_no_permissions_during_an_alarm_until_it_restarts(
    members: int, term: int, is_guess: bool
) -> None:
    state = with_auth(machine("3.5.0", members))
    applied(state, alarm={"action": 1, "member": 1, "alarm": 1})
    assert applied(state, term, header=BOB, delete={"key": b"/theirs"}).is_guess is is_guess


@pytest.mark.parametrize(("version", "is_guess"), [("3.6.0", True), ("3.7.0", False)])
def test_members_before_3_7_disagree_about_a_write_with_a_compacted_read(
    version: str, is_guess: bool
) -> None:
    txn = {"success": [{"range": {"key": b"a", "revision": 2}}, PUT]}
    assert facts(applied(machine(version), txn=txn)) == (0, is_guess)


@pytest.mark.parametrize(
    ("doubt", "revision"), [("revisions", 6), ("compaction", 2), ("compaction", -1)]
)
def test_a_read_is_a_guess_if_the_bounds_of_the_history_are_unknown(
    doubt: str, revision: int
) -> None:
    state = machine(members=1)
    txn = {"success": [{"range": {"key": b"a", "revision": revision}}, PUT]}
    assert facts(applied(state, txn=txn)) == (0, False)
    setattr(state.unsure, doubt, True)
    assert facts(applied(state, txn=txn)) == (0, True)


def test_a_denied_revocation_does_not_show_that_a_lease_is_gone() -> None:
    state = with_auth(machine())
    state.unsure.leases.add(7)
    theirs = LiveKey(b"/theirs", 2, 2, 1, 7, 0)
    state._view.leased = lambda _: ([theirs], True)
    assert facts(applied(state, header=BOB, lease_revoke={"id": 7})) == (0, False)
    assert state.unsure.leases == {7}


def test_a_compare_of_a_key_that_may_be_lost_is_a_guess() -> None:
    txn = {"compares": [{"target": 2, "key": b"/theirs", "mod_revision": 4}], "success": [PUT]}
    assert [facts(applied(machine(is_sure=each), txn=txn)) for each in (True, False)] == [
        (0, False),
        (1, True),
    ]


@pytest.mark.parametrize(
    "data", [b"\xff\xff", b"\x08\x01\xfa\x7f\x00"], ids=["noise", "a newer kind"]
)
def test_an_unknown_request_is_not_skipped_silently(data: bytes) -> None:
    with pytest.raises(UnknownRequest):
        machine().apply(RaftEntry(1, 2, False, data))
