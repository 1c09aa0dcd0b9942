"""Shows what `kv del` would delete."""

import click

from etcdpilot.console import documents
from etcdpilot.console.changing.dialog import confirm, wait_for_answer
from etcdpilot.console.text import printable
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import Denied
from etcdpilot.features.keys.arguments import KeyCluster
from etcdpilot.features.keys.views import key_document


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
