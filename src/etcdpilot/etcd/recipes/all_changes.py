"""A watch on all keys that delivers etcd's answers as they are, for whoever stores them."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING

import grpc.aio

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import Compacted, Failure
from etcdpilot.etcd.keys import key_range
from etcdpilot.etcd.transport.failures import TryFailed, error_of
from etcdpilot.etcd.transport.methods import WATCH

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient


async def answers_from(
    client: CoreClient, revision: int, *, fragments: bool
) -> AsyncGenerator[pb.WatchResponse]:
    """The answers with events, from one member. It does not resume: it raises Compacted, or another
    EtcdError if the member fails, and the next call then asks another member.

    Without `fragments`, an answer can have a thousand revisions of any size. With them, etcd needs
    seconds for a revision that deletes many keys.
    """
    calls, (start, end) = client._calls, key_range(b"", True, b"")
    connection = calls.current
    create = pb.WatchCreateRequest(
        key=start, range_end=end, start_revision=revision, fragment=fragments
    )
    try:
        async with calls.stream(connection, WATCH) as stream:
            await stream.write(pb.WatchRequest(create=create))
            while (answer := await stream.read()) is not grpc.aio.EOF and not answer.canceled:
                if answer.events:
                    yield answer
        is_ended = answer is grpc.aio.EOF
        why = "the member ended the watch" if is_ended else answer.cancel_reason
        failure = Failure(str(connection.endpoint), "UNAVAILABLE", why)
        if not is_ended and answer.compact_revision:
            what = f"Revision {revision} was compacted."
            raise Compacted(WATCH.name, what, failure, revision=answer.compact_revision)
    except TryFailed as failed:
        failure = failed.failure
    calls.move_on_from(connection)
    raise error_of(WATCH.name, (failure,), changes_something=False)


def try_another_member(client: CoreClient) -> None:
    client._calls.move_on_from(client._calls.current)
