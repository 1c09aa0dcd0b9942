"""Our parser of snapshot responses gives the same result as protobuf."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.transport.snapshot_part import NotAnAnswer, SnapshotPart

WHOLE = st.integers(0, (1 << 63) - 1)


@given(WHOLE, st.binary(max_size=70_000), st.text(max_size=20), WHOLE, st.booleans())
def test_a_snapshot_response_is_parsed_as_by_protobuf(
    remaining: int, blob: bytes, version: str, revision: int, header: bool
) -> None:
    answer = pb.SnapshotResponse(remaining_bytes=remaining, blob=blob, version=version)
    if header:
        answer.header.CopyFrom(
            pb.Header(cluster_id=revision, member_id=1, revision=revision, raft_term=3)
        )
    part = SnapshotPart.read(answer.SerializeToString())
    assert (bytes(part.blob), part.remaining, part.version) == (blob, remaining, version)


@given(st.binary(max_size=60))
def test_invalid_bytes_raise_only_the_expected_error(
    content: bytes,
) -> None:
    with suppress(NotAnAnswer):
        SnapshotPart.read(content)


def test_a_truncated_snapshot_response_is_refused() -> None:
    whole = pb.SnapshotResponse(remaining_bytes=7, blob=b"x" * 300).SerializeToString()
    for length in range(3, len(whole)):
        with pytest.raises(NotAnAnswer):
            SnapshotPart.read(whole[:length])
