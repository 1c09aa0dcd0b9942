"""Deletes a prefix in one request, and finds out what has happened if no answer comes. A dry run
shows what `kv del` would delete."""

import time
from contextlib import suppress
from copy import replace

import click

from etcdpilot.console import documents
from etcdpilot.console.changing.dialog import confirm, wait_for_answer
from etcdpilot.console.text import printable
from etcdpilot.etcd.call_errors import Denied, EtcdError, Unavailable, UnknownOutcome
from etcdpilot.etcd.core_client import TIMEOUT_SECONDS, CoreClient
from etcdpilot.features.keys.arguments import KeyCluster
from etcdpilot.features.keys.views import key_document
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import DeleteResult, RangeResult
from etcdpilot.model.units import plural

SECONDS_PER_KEY = 1e-4  # ten times what etcd needs on an idle machine
COUNTING_SECONDS = 30.0


async def delete_prefix(client: CoreClient, prefix: bytes) -> DeleteResult:
    """Wait for the answer as long as the number of keys justifies."""
    try:
        before = await first_key(client, prefix)
    except Denied:  # a user may write what it may not read
        return await client.kv.delete(prefix, prefix=True, timeout=COUNTING_SECONDS)
    seconds = TIMEOUT_SECONDS + before.count * SECONDS_PER_KEY
    try:
        return await client.kv.delete(prefix, prefix=True, timeout=seconds)
    except UnknownOutcome:  # etcd gives up after 7 s by itself, and goes on deleting
        with suppress(EtcdError):
            if before.kvs and (result := await read_back(client, prefix, before, seconds)):
                return result
        raise


async def first_key(client: CoreClient, prefix: bytes, revision: int = 0) -> RangeResult:
    """Return the first key below the prefix, and the number of all."""
    return await client.kv.range(
        prefix, prefix=True, limit=1, keys_only=True, revision=revision, timeout=COUNTING_SECONDS
    )


async def read_back(
    client: CoreClient, prefix: bytes, before: RangeResult, seconds: float
) -> DeleteResult | None:
    """Return the lost answer, or None if the keys were not deleted at one revision.

    Raises ClusterFailed if the first key of `before` is still there.
    """
    witness = before.kvs[0]

    async def is_deleted(revision: int) -> bool:
        then = await client.kv.get(witness.key, revision=revision, timeout=seconds)
        return then is None or then.create_revision != witness.create_revision

    now = await after_accepted_writes(client, prefix, seconds)
    kept, deleted = before.header.revision, now.header.revision
    if not await is_deleted(deleted):
        undo = Command("kv undo {} --revision {} --only-missing", prefix, deleted)
        raise ClusterFailed(
            f"etcd has not answered, and has not deleted the {plural(now.count, 'key')} so far.",
            why="It may still do that.",
            remedy=Remedy("Run this again. Or, to bring them back if they go after all:", undo),
        )
    while deleted - kept > 1:
        middle = (kept + deleted) // 2
        kept, deleted = (kept, middle) if await is_deleted(middle) else (middle, deleted)
    if (await first_key(client, prefix, deleted)).count:
        return None
    count = (await first_key(client, prefix, kept)).count
    return DeleteResult(replace(now.header, revision=deleted), count, ())


async def after_accepted_writes(client: CoreClient, prefix: bytes, seconds: float) -> RangeResult:
    """Read the first key. etcd answers that only after it has applied what it has accepted."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return await first_key(client, prefix)
        except Unavailable:
            if time.monotonic() > deadline:
                raise


async def list_doomed(where: KeyCluster, key: bytes, prefix: bool) -> int:
    """Print the keys that would be deleted, and return their number. Reads no values."""
    async with where.client() as client:
        first = await client.kv.range(key, prefix=prefix, keys_only=True, limit=1)
        found = list(first.kvs)
        if first.more:
            revision = first.header.revision
            found = [x async for x in client.kv.scan(key, revision=revision, keys_only=True)]
    if where.call.wants_json:
        keys = [key_document(each, secrets=False, keys_only=True) for each in found]
        click.echo(documents.dump({"deleted": 0, "would_delete": len(keys), "kvs": keys}))
    else:
        lines = [printable(each.key) for each in found]
        click.echo("\n".join([*lines, f"{len(found)} would be deleted. Nothing was changed."]))
    return len(found)


async def confirm_deletion(client: CoreClient, prefix: bytes) -> None:
    try:
        count: int | str = (await client.kv.range(prefix, prefix=True, count_only=True)).count
    except Denied:  # a user may write what it may not read
        count = "all"
    if count not in (0, 1):
        question = f"Delete {count} keys that begin with {printable(prefix)}?"
        await wait_for_answer(lambda: confirm(question))
