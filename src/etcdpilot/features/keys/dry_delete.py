"""`kv del --dry-run`."""

from __future__ import annotations

import click

from etcdpilot.console import documents
from etcdpilot.console.text import printable
from etcdpilot.features.keys.arguments import KeyCluster
from etcdpilot.features.keys.views import key_document


async def list_doomed(where: KeyCluster, key: bytes, prefix: bool, as_json: bool) -> int:
    """Print the keys that would be deleted, and return their number. Reads no values."""
    async with where.client() as client:
        first = await client.kv.range(key, prefix=prefix, keys_only=True, limit=1)
        found = list(first.kvs)
        if first.more:
            revision = first.header.revision
            found = [x async for x in client.kv.scan(key, revision=revision, keys_only=True)]
    if as_json:
        keys = [key_document(each, secrets=False, keys_only=True) for each in found]
        click.echo(documents.dump({"deleted": 0, "would_delete": len(keys), "kvs": keys}))
    else:
        lines = [printable(each.key) for each in found]
        click.echo("\n".join([*lines, f"{len(found)} would be deleted. Nothing was changed."]))
    return len(found)
