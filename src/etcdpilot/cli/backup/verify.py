"""`backup verify`: checks snapshots, without etcd."""

from __future__ import annotations

import asyncio
import sys
from dataclasses import replace

import click

from etcdpilot.console import backups as views
from etcdpilot.console import documents
from etcdpilot.console.advice import shown
from etcdpilot.console.backup_stores import Finder, is_path, with_keys, with_store
from etcdpilot.console.completion import complete_backups
from etcdpilot.console.endpoints import ExternalCluster, choose_cluster, opened
from etcdpilot.console.invocation import FILE, OUTPUT, Invocation, shared
from etcdpilot.libs.snapshot.values import Expected, Fault, FaultKind, Manifest, Verdict
from etcdpilot.model.errors import SpecError

NO_DAMAGE = (FaultKind.WRONG_CLUSTER, FaultKind.KEYS_DIFFER)  # the cluster may be at fault
NOT_READ = (FaultKind.NOT_A_SNAPSHOT, FaultKind.NO_KEY, FaultKind.NOT_AUTHENTIC)


@click.command()
@shared(FILE, OUTPUT)
@with_store
@with_keys
@click.argument("names", metavar="[FILE|NAME|latest]...", nargs=-1, shell_complete=complete_backups)
@click.option(
    "--live",
    is_flag=True,
    help="Compare the keys with those of the running cluster at the snapshot's revision.",
)
@click.option(
    "--cluster-id",
    default=None,
    help="Expected cluster ID, in hex. A snapshot of another cluster is an error.",
)
def verify(
    call: Invocation, url: str | None, names: tuple[str, ...], live: bool, cluster_id: str | None
) -> None:
    """Verify snapshots. This does not need etcd. Without a name, all backups of the cluster are
    verified. Exits with 1 if one is damaged or cannot be read.

    FILE may be encrypted, compressed, an archive, a copy of member/snap/db or a data directory.
    """
    expected = Expected(cluster_id=parse_cluster_id(cluster_id))
    finder = Finder(call.file, call.state, url)
    found = asyncio.run(verify_all(finder, names, expected, live=live))
    click.echo(
        documents.dump([views.verdict_document(*each) for each in found])
        if call.wants_json
        else "\n".join(views.verdict_text(*each) for each in found)
    )
    sys.exit(0 if found and all(verdict.sound for _, verdict in found) else 1)


async def verify_all(
    finder: Finder, names: tuple[str, ...], expected: Expected, *, live: bool
) -> list[tuple[str, Verdict]]:
    incomplete: list[tuple[str, Verdict]] = []
    if not names:
        from etcdpilot.backups.lineage import timeline_of
        from etcdpilot.backups.verification import backups

        stored = await backups(finder.where.store, finder.where.cluster)
        own = {x.manifest_name for x in stored.manifests if stored.attribution.selects_backup(x)}
        if not own:
            stored.attribution.require_one(
                (), map(timeline_of, stored.manifests), finder.where.store.url
            )
        names = tuple(manifest.name for manifest in stored.backups)
        truncated = Fault(FaultKind.TRUNCATED, "its snapshot is missing or incomplete")
        incomplete += [
            (name, Verdict((truncated,))) for name in stored.without_snapshot if name in own
        ]
        names += tuple(x.name for x, _ in stored.untrusted if x.manifest_name in own)
        incomplete += [
            (name, Verdict((Fault(FaultKind.UNREADABLE, why),))) for name, why in stored.unreadable
        ]
    found = [(name, await verify_one(finder, name, expected, live=live)) for name in names]
    return [*found, *incomplete]


async def verify_one(finder: Finder, name: str, expected: Expected, *, live: bool) -> Verdict:
    from etcdpilot.backups.catalogue import mark_verdict
    from etcdpilot.backups.plain_snapshot import NoSnapshot
    from etcdpilot.backups.verification import judge, judge_against_cluster
    from etcdpilot.workflows.backup.backups import record_damage, record_verdict

    try:
        async with finder.snapshot(name, quiet=True) as snapshot:
            if live:
                options = ExternalCluster()
                chosen = choose_cluster(finder.file, finder.state, options)
                async with opened(chosen, options) as context:
                    verdict = await judge_against_cluster(snapshot, context.connection, expected)
            else:
                verdict = await judge(snapshot, expected)
    except NoSnapshot as error:
        advice = " ".join(shown(error.advice).split())
        was_read = error.fault.kind not in NOT_READ
        if error.name and not is_path(name):
            record_damage(finder.where.chosen.state, error.name)
            if was_read:
                await mark_verdict(finder.where.store, error.name, is_damaged=True)
        return Verdict((error.fault,), notes=(advice,) if advice else (), was_read=was_read)
    if snapshot.manifest is not None and not is_path(name) and not live:
        where = finder.where
        record_verdict(where.chosen.state, where.store, snapshot.manifest, sound=verdict.sound)
    verdict = await with_v2_keys(verdict, finder, name, snapshot.manifest)
    if snapshot.manifest is not None and not is_path(name) and verdict.was_read:
        is_damaged = any(each.kind not in NO_DAMAGE for each in verdict.faults)
        await mark_verdict(finder.where.store, snapshot.manifest.name, is_damaged=is_damaged)
    return verdict


async def with_v2_keys(
    verdict: Verdict, finder: Finder, name: str, manifest: Manifest | None
) -> Verdict:
    if manifest is None or manifest.v2 is None:
        return verdict
    try:
        await finder.v2_export(name, manifest)
    except SpecError as error:
        return replace(verdict, faults=(*verdict.faults, Fault(FaultKind.V2_KEYS, error.what)))
    return replace(verdict, v2_keys=manifest.v2.keys)


def parse_cluster_id(text: str | None) -> int | None:
    try:
        return None if text is None else int(text, 16)
    except ValueError:
        raise SpecError(
            f"{text!r} is not a cluster ID.", remedy="Write it in hex, as etcdctl prints it."
        ) from None
