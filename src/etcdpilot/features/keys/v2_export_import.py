"""Exports the keys of etcd's v2 API, and writes an export back to that API."""

from collections.abc import AsyncIterator

from etcdpilot.backups.export_lines import Line, read_line
from etcdpilot.backups.v2_backups import below, lines_of_v2, nodes_of
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.shown_advice import warn
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.features.keys.arguments import KeyCluster
from etcdpilot.features.keys.export_files import ExportFile
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, SpecError
from etcdpilot.model.etcd.v2_api import REMOVED, V2Logins
from etcdpilot.model.etcd.v2_summary import gaps_of
from etcdpilot.model.etcd.versions import Version
from etcdpilot.observing.keys import v2_store_reader
from etcdpilot.workflows.keys.writes import Imported


async def v2_lines(where: KeyCluster, prefix: bytes, backup: str | None) -> AsyncIterator[Line]:
    lines = await (of_cluster(where) if backup is None else of_backup(where, backup))
    for line in below(lines, prefix):
        yield line


async def of_cluster(where: KeyCluster) -> list[Line]:
    async with opened(where.call.choose_cluster()) as context:
        hidden = v2_store_reader.hidden_on_hosts(context.wanted, context.hosts)
        content = await v2_store_reader.read_v2_store(context.connection, hidden)
        if content is None:
            raise await not_served(context.connection)
    warn(*gaps_of(content))
    return list(lines_of_v2(content))


async def of_backup(where: KeyCluster, name: str) -> list[Line]:
    async with where.finder.snapshot(name) as snapshot:
        manifest = snapshot.manifest
    content = await where.finder.v2_export(name, manifest)
    assert manifest is not None and manifest.v2 is not None
    warn(*gaps_of(manifest.v2))
    return [read_line(text, at, name) for at, text in enumerate(content.decode().splitlines(), 1)]


async def not_served(connection: ClusterConnection) -> ClusterFailed:
    what = "The cluster does not serve the v2 API."
    release = Version.parse((await connection.client().maintenance.status()).version)
    if release.line >= REMOVED:
        return ClusterFailed(
            what,
            why=f"etcd {release} does not have it.",
            remedy=Remedy(
                "Backups from before the upgrade may have v2 keys. To copy them to v3:",
                Command("kv export --api v2 --backup NAME > v2-keys.jsonl"),
                Command("kv import v2-keys.jsonl --only-missing --leases"),
            ),
        )
    return ClusterFailed(
        what,
        why="Its members run without the option enable-v2.",
        remedy=Remedy(
            "Set `enable-v2: true` under etcd.options in the cluster file, and run:",
            Command("apply"),
        ),
    )


async def import_to_v2(
    where: KeyCluster, file: ExportFile, on_purpose: Command | None, *, only_missing: bool
) -> Imported:
    """The whole export is checked before the first key is written. It can be repeated."""
    lines = [line async for block in file.checked_lines(on_purpose) for line in block]
    try:
        nodes = list(nodes_of(lines))
    except UnicodeDecodeError:
        raise SpecError(
            f"{file.source} has a key or a value that is not text. Nothing was imported.",
            why="The v2 API stores only UTF-8.",
        ) from None
    logins = (line for line in lines if isinstance(line, V2Logins))
    done = Imported(v2_users=tuple(name for each in logins for name, _ in each.users))
    async with where.connection() as connection:
        member = await v2_store_reader.serving_member(connection)
        if member is None:
            raise await not_served(connection)
        async with v2_store_reader.v2_client(connection, member) as client:
            for node in nodes:
                is_written = await client.write(node, only_missing=only_missing)
                if node.value is not None:
                    done.written += is_written
                    done.same += not is_written
    return done
