"""`backup prune`: deletes old backups."""

import asyncio
import sys

import click

from etcdpilot.console import backups as views
from etcdpilot.console import documents
from etcdpilot.console.advice import say
from etcdpilot.console.backup_stores import find_where, with_lineage, with_store, without_signature
from etcdpilot.console.dialog import confirm
from etcdpilot.console.invocation import FILE, OUTPUT, Invocation, shared
from etcdpilot.console.retention import KEEP, RULES
from etcdpilot.libs.snapshot.values import RetentionPolicy
from etcdpilot.model.errors import HostFailed


@click.command()
@shared(FILE, OUTPUT)
@with_store
@with_lineage
@without_signature
@KEEP
@click.option(
    "--old-cluster-ended",
    is_flag=True,
    help="The cluster from which this one was restored on other hosts is gone for good, so its backups may expire.",
)
@click.option("--yes", is_flag=True, help="Confirm the deletion. Without it, they are only listed.")
def prune(call: Invocation, url: str | None, old_cluster_ended: bool, **keep: int) -> None:
    """Delete old backups. Without --yes, only list them.

    The cluster file's `keep` applies to backups that a schedule has taken. The --keep options apply
    to all backups of this cluster.
    """
    from etcdpilot.workflows.backup.prune import Pruned, end_old_cluster, prune_store

    where = find_where(call.file, call.state, url)
    numbers = [keep[each] for each in RULES]
    policy = RetentionPolicy(*numbers) if any(numbers) else None
    if old_cluster_ended:
        if not call.yes:
            confirm("Is the old cluster gone for good?")
        end_old_cluster(where.chosen)
        say("The old cluster counts as ended. The next backup records that in the store.", err=True)
    settings, pruned = where.chosen.wanted.backup, Pruned((), ())
    if policy or (settings and settings.keep) or not old_cluster_ended:
        pruned = asyncio.run(prune_store(where.chosen, where.store, policy, delete=call.yes))
    if call.wants_json:
        click.echo(documents.dump(views.pruned_document(pruned, done=call.yes)))
    else:
        say(views.pruned_text(pruned, done=call.yes))
    sys.exit(HostFailed.exit_code if pruned.has_failed else 0)
