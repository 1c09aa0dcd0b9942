"""Parts of the snapshot reader, each tested separately."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as some

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.libs.identifiers import cluster_id
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import Corrupt
from etcdpilot.libs.snapshot.cluster_identity import MOST_MEMBERS, is_of_cluster
from etcdpilot.libs.snapshot.key_records import key_of, key_value, name_after, revision_of
from etcdpilot.libs.snapshot.sizes import group_of
from etcdpilot.libs.snapshot.table_values import (
    AlarmKind,
    AppliedProgress,
    StoredAlarm,
    StoredMember,
    Tables,
)
from etcdpilot.libs.snapshot.trailer import has_room_for_trailer

numbers = some.integers(0, 2**63 - 1)
pairs = some.builds(
    KeyValue,
    some.binary(min_size=1, max_size=300),
    some.binary(max_size=300),
    numbers,
    numbers,
    numbers,
    numbers,
)


@given(pairs)
def test_a_record_written_by_protobuf_is_read_unchanged(pair: KeyValue) -> None:
    message = pb.KeyValue(
        key=pair.key,
        value=pair.value,
        create_revision=pair.create_revision,
        mod_revision=pair.mod_revision,
        version=pair.version,
        lease=pair.lease,
    )
    raw = message.SerializeToString()
    assert key_value(raw) == pair and key_of(raw) == pair.key


@given(some.binary(max_size=60))
def test_any_bytes_are_a_valid_record_or_reported_as_corrupt(raw: bytes) -> None:
    for read in (key_of, key_value, revision_of):
        try:
            read(raw)
        except Corrupt:
            continue


@given(numbers, numbers)
def test_record_names_sort_by_revision(main: int, sub: int) -> None:
    name = main.to_bytes(8, "big") + b"_" + sub.to_bytes(8, "big")
    assert revision_of(name) == revision_of(name + b"t") == (main, sub)
    assert name < name + b"t" < name_after(main) and (main == 0 or name > name_after(main - 1))


@pytest.mark.parametrize(
    ("key", "depth", "group"),
    [
        (b"/registry/pods/default/x", 1, b"/registry/"),
        (b"/registry/pods/default/x", 2, b"/registry/pods/"),
        (b"/registry/pods", 9, b"/registry/"),
        (b"apps/x", 1, b"apps/"),
        (b"plain", 1, b""),
        (b"//x", 2, b"//"),
        (b"", 1, b""),
    ],
)
def test_keys_are_grouped_by_their_first_parts(key: bytes, depth: int, group: bytes) -> None:
    assert group_of(key, depth) == group


def tables(members: list[int], removed: list[int], *alarms: StoredAlarm) -> Tables:
    stored = tuple(StoredMember(identity, f"m{identity}", (), (), False) for identity in members)
    return Tables(stored, tuple(removed), alarms, (), (), (), False, 0, AppliedProgress())


def test_a_snapshot_is_assigned_to_its_cluster_even_if_members_have_changed() -> None:
    first = [11, 22, 33]
    assert is_of_cluster(tables([22, 44, 55], [11, 33, 66]), cluster_id(first)) is True
    assert is_of_cluster(tables(first, []), cluster_id(first)) is True
    assert is_of_cluster(tables([22, 44, 55], [11, 66]), cluster_id(first)) is False


def test_a_snapshot_that_cannot_be_assigned_to_a_cluster_is_reported_as_unknown() -> None:
    assert is_of_cluster(tables([], []), 1) is None
    assert is_of_cluster(tables([1, 2, 3], list(range(10, 10 + MOST_MEMBERS))), 1) is None


def test_an_alarm_of_a_removed_member_is_recognised() -> None:
    ghost, real = StoredAlarm(99, AlarmKind.NOSPACE), StoredAlarm(1, AlarmKind.NOSPACE)
    assert tables([1], [], ghost, real).ghost_alarms == (ghost,)


def test_a_checksum_is_expected_only_at_the_right_file_size() -> None:
    assert [size for size in (0, 32, 512, 544, 4096, 4128, 4129) if has_room_for_trailer(size)] == [
        544,
        4128,
    ]
