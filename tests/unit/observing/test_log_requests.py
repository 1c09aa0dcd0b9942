"""When the newest keys of a member stand for its whole log."""

import pytest

from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.observing.starts.wal_contents import ends_with_keys, is_write, writes_in


def request(**fields):
    return MESSAGES["Request"](**fields).SerializeToString()


PUT, DELETE = request(put={"key": b"k"}), request(delete={"key": b"k"})
USER, LEASE = request(user_add={"name": b"u"}), request(lease_grant={"id": 7, "ttl": 9})
READ, ELECTION = request(auth_status={"name": b"x"}), b""


@pytest.mark.parametrize(
    ("entries", "applied", "expected"),
    [
        ((PUT, READ, ELECTION), 1, True),
        ((LEASE, PUT), 2, True),
        ((PUT, LEASE, READ), 3, False),
        ((PUT, USER), 2, False),
        ((USER, PUT), 2, False),
        ((PUT, DELETE), 1, False),
    ],
)
def test_only_applied_writes_of_keys_show_in_a_sample(entries, applied, expected):
    assert ends_with_keys(dict(enumerate(entries, 1)), len(entries), applied) is expected


def test_entries_that_are_not_committed_do_not_count():
    assert ends_with_keys({1: PUT, 2: USER}, 1, 1)


def v2(method, path):
    return request(v2=MESSAGES["V2"](method=method, path=path).SerializeToString())


def test_changes_without_a_revision_are_writes_but_reads_and_starts_are_not():
    assert all(map(is_write, (PUT, DELETE, USER, LEASE, v2(b"PUT", b"/1/k"), b"\xff")))
    of_members = (ELECTION, v2(b"PUT", b"/0/version"))
    assert not any(map(is_write, (READ, request(alarm={}), v2(b"QGET", b""), *of_members)))


def test_a_delete_is_a_write():
    assert list(writes_in({1: PUT, 2: READ, 3: DELETE})) == [(1, (b"k",)), (3, ())]
