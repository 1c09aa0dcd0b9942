"""Writes the records of a WAL file."""

from google_crc32c import extend

from etcdpilot.libs.varint import varint
from etcdpilot.libs.wal.frames import CHECKSUM, ENTRY, METADATA, STATE
from lab.support.samples.sample_wal import framed

Record = tuple[int, bytes]


def entry(index: int, term: int = 2, size: int = 0) -> Record:
    value = b"value %d of term %d" % (index, term) + b"v" * size
    head = b"\x10" + varint(term) + b"\x18" + varint(index)
    return ENTRY, head + b"\x22" + varint(len(value)) + value


def entries(first: int, last: int, term: int = 2) -> list[Record]:
    return [entry(index, term) for index in range(first, last + 1)]


def commit(index: int) -> Record:
    return STATE, b"\x08\x02\x18" + varint(index)


def file_of(*records: Record) -> bytes:
    content, checksum = framed(CHECKSUM, 0, b""), 0
    for kind, data in ((METADATA, b"\x08\x0a\x10\x0b"), *records):
        checksum = extend(checksum, data)
        content += framed(kind, checksum, data)
    return content
