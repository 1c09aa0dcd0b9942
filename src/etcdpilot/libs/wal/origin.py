"""Reads from the first WAL file how its cluster began.

A cluster that starts empty adds its first members in entries of term 1. They then publish their
URLs. The ID of a request has two bytes of its member's ID, five of the milliseconds at which that
process started, and a counter (pkg/idutil of etcd). A restore writes a snapshot record instead.
"""

from typing import NamedTuple

from etcdpilot.libs.wal import frames
from etcdpilot.libs.wal.summary import OF_MEMBERS

FIRST_FILE = "0000000000000000-0000000000000000.wal"
REQUEST_HEADER = 100  # has the ID of a v3 request
PERIOD = 1 << 40  # of the milliseconds: 35 years


class LogOrigin(NamedTuple):
    """All members and copies of one history have the same `began`."""

    began: float  # seconds since 1970
    founders: frozenset[int]
    member_id: int
    cluster_id: int


def read_origin(head: bytes, written: int) -> LogOrigin | None:
    """Return None unless the log reaches back to an empty start. `written`: the file's mtime."""
    founders, member_id, cluster_id = set[int](), 0, 0
    for _, kind, data in frames.intact_records(head):
        if kind == frames.METADATA:
            member_id, cluster_id = frames.number(data, 1), frames.number(data, 2)
        if kind == frames.SNAPSHOT and frames.number(data, 1):
            return None
        request = frames.numbers_and_texts(data).get(4) if kind == frames.ENTRY else None
        if not (request and isinstance(request, bytes)):
            continue
        if frames.number(data, 1) != OF_MEMBERS:
            began = time_of(request, written)
            return LogOrigin(began, frozenset(founders), member_id, cluster_id) if began else None
        if frames.number(data, 2) == 1:
            founders.add(frames.number(request, 3))
    return None


def first_request_time(head: bytes, written: int) -> float | None:
    """Tell when a restored cluster first ran. Unlike the time of a file, a copy keeps that."""
    for _, kind, data in frames.intact_records(head):
        request = frames.numbers_and_texts(data).get(4) if kind == frames.ENTRY else None
        if request and isinstance(request, bytes) and frames.number(data, 1) != OF_MEMBERS:
            return time_of(request, written)
    return None


def time_of(request: bytes, near: int) -> float | None:
    header = frames.numbers_and_texts(request).get(REQUEST_HEADER)
    request_id = frames.number(header if isinstance(header, bytes) else request, 1)
    if not request_id:
        return None
    milliseconds = (request_id >> 8) % PERIOD
    return (milliseconds + round((near * 1000 - milliseconds) / PERIOD) * PERIOD) / 1000
