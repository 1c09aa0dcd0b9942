"""Reads the keys of a cluster as records: in the form in which a snapshot stores them.

So the same write has the same bytes in both, and comparing it needs no decoding.
"""

from collections.abc import AsyncIterator, Iterable
from contextlib import aclosing
from itertools import batched

from msgspec.structs import asdict

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api import responses
from etcdpilot.etcd.api.range_pages import LARGEST_PAGE, Pager
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.keys import key_range
from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.key_records import message_of

type RecordPages = AsyncIterator[list[bytes]]  # in the order of their keys


async def served_records(client: CoreClient, prefix: bytes = b"", revision: int = 0) -> RecordPages:
    pager = Pager(*key_range(prefix, True, b""))
    async with aclosing(client.ranges.pages(pager, revision=revision)) as pages:
        async for page in pages:
            yield records_in(page)


def records_in(page: pb.RangeResponse) -> list[bytes]:
    """Return each key of a page as a record, in one encoding for all releases and proxies."""
    page.DiscardUnknownFields()
    records: list[bytes] = MESSAGES["Page"].FromString(page.SerializeToString()).records[:]
    return records


async def as_records(kvs: Iterable[KeyValue]) -> RecordPages:
    """Encode sorted keys that come from neither a cluster nor a snapshot."""
    for page in batched(kvs, LARGEST_PAGE, strict=False):
        yield [pb.KeyValue(**asdict(kv)).SerializeToString() for kv in page]


def as_served(record: bytes) -> KeyValue:
    """Decode a record as etcd would return it: with a signed lease."""
    return responses.key_value(message_of(record))
