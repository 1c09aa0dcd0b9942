"""One record of the key bucket: its revision, and the key-value pair in it.

A record's name is the main revision (u64, big endian), `_`, the sub revision, and `t` for a
tombstone. Its value is the protobuf message mvccpb.KeyValue: key 1, create_revision 2, mod_revision
3, version 4, value 5, lease 6.
"""

__lazy_modules__ = ["google.protobuf.message", "etcdpilot.libs.etcd_messages"]

import struct
from collections.abc import Iterator
from typing import Any

from google.protobuf.message import DecodeError

from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import Corrupt, Leaf
from etcdpilot.libs.varint import read_varint

REVISION = struct.Struct(">QcQ")
LIVE_SIZE, TOMBSTONE_SIZE = 17, 18  # bytes of a record's name
UNSIGNED = 2**64 - 1


def revision_of(name: bytes) -> tuple[int, int]:
    """Main and sub revision of a record's name. Corrupt if it has none."""
    if len(name) not in (LIVE_SIZE, TOMBSTONE_SIZE) or name[8] != 0x5F:
        raise Corrupt(f"{name!r} is not the revision of a record")
    main, _, sub = REVISION.unpack_from(name)
    return main, sub


def name_after(revision: int) -> bytes:
    """A name that sorts after every record of `revision` and before every later one."""
    return (revision + 1).to_bytes(8, "big")


def is_tombstone(name: bytes) -> bool:
    return len(name) == TOMBSTONE_SIZE and name[17] == 0x74


def key_of(record: bytes) -> bytes:
    """The key. etcd writes it first, so only the beginning is read."""
    if (
        len(record) > 1 and record[0] == 0x0A and (size := record[1]) < 0x80
    ):  # field 1, a length of one byte
        key = record[2 : 2 + size]
        if len(key) == size:
            return key
    return key_value(record).key


def keys_in(leaf: Leaf, starts: list[int]) -> list[bytes]:
    """The `key_of` each record, which has this start. Values can be long, and are not copied."""
    data = leaf.data
    return [
        data[at + 2 : at + 2 + size]
        if length > 1 and data[at] == 0x0A and (size := data[at + 1]) < 0x80 and size <= length - 2
        else key_of(data[at : at + length])
        for at, length in zip(starts, leaf.value_sizes, strict=True)
    ]


def names_and_keys(leaf: Leaf) -> Iterator[tuple[bytes, bytes]]:
    data, starts = leaf.data, leaf.value_starts()
    names = [data[end - size : end] for end, size in zip(starts, leaf.key_sizes, strict=True)]
    return zip(names, keys_in(leaf, starts), strict=True)


def message_of(record: bytes) -> Any:
    """The message with the key and its value. Corrupt if the bytes are no such message."""
    try:
        return MESSAGES["KeyValue"].FromString(record)
    except DecodeError:
        raise Corrupt("a record is not a key with its value") from None


def key_value(record: bytes) -> KeyValue:
    kv = message_of(record)
    lease = kv.lease & UNSIGNED  # as the table of leases is read
    return KeyValue(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, lease)


def fields(message: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Number and value of each field of a protobuf message, in order; Corrupt when it does not
    parse.

    Varints come as integers of 64 bits, what has a length as bytes; fixed32 and fixed64 as bytes.
    """
    at, end = 0, len(message)
    while at < end:
        tag, at = read_varint(message, at, Corrupt)
        match tag & 7:
            case 0:
                value, at = read_varint(message, at, Corrupt)
                yield tag >> 3, value
                continue
            case 2:
                size, at = read_varint(message, at, Corrupt)
            case 1:
                size = 8
            case 5:
                size = 4
            case kind:
                raise Corrupt(f"a record has a field of the unknown kind {kind}")
        if at + size > end:
            raise Corrupt("a field of a record goes beyond its end")
        yield tag >> 3, message[at : at + size]
        at += size
