"""The digest of a snapshot stream, which ends with the digest of its content."""

from __future__ import annotations

import asyncio
import hashlib

from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.etcd.api.snapshot_stream import TrailingDigest


@given(st.binary(max_size=5000), st.lists(st.integers(1, 900), max_size=20))
def test_the_digest_of_a_stream_excludes_its_trailer_however_it_is_split(
    body: bytes, cuts: list[int]
) -> None:
    async def digest() -> tuple[bytes, bytes, int]:
        found, rest = TrailingDigest(), stream
        for size in cuts:
            await found.feed(rest[:size])
            rest = rest[size:]
        await found.feed(rest)
        return (*await found.finish(), found.size)

    stream = body + hashlib.sha256(body).digest()
    assert asyncio.run(digest()) == (stream[-32:], stream[-32:], len(stream))
