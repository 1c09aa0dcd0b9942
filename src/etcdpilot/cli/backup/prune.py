"""`backup prune`: deletes old backups."""

import asyncio
import sys

import click

from etcdpilot.console import backups as views
from etcdpilot.console.advice import say
from etcdpilot.console.backup_stores import find_where, with_lineage, with_store, without_signature
from etcdpilot.console.dialog import confirm
from etcdpilot.console.groups import flag
from etcdpilot.console.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.options import KEEP, KEEP_RULES
from etcdpilot.libs.snapshot.values import RetentionPolicy
from etcdpilot.model.errors import HostFailed
from etcdpilot.workflows.context.dry_run import end_if_dry


@click.command()
@shared(FILE, OUTPUT, DRY_RUN)
@with_store
@with_lineage
@without_signature
@KEEP
@flag(
    "--old-cluster-ended",
    help="The cluster from which this one was restored on other hosts is gone for good, so its backups may expire.",
)
@flag("--yes", help="Confirm the deletion. Without it, they are only listed.")
def prune(call: Invocation, url: str | None, old_cluster_ended: bool, **keep: int) -> None:
    """Delete old backups. Without --yes, only list them.

    The cluster file's `keep` applies to backups that a schedule has taken. The --keep options apply
    to all backups of this cluster.
    """
    from etcdpilot.workflows.backup.prune import Pruned, end_old_cluster, prune_store

    where = find_where(call.file, call.state, url)
    numbers = [keep[each] for each in KEEP_RULES]
    policy = RetentionPolicy(*numbers) if any(numbers) else None
    deletes = call.yes and not call.dry_run
    if old_cluster_ended:
        end_if_dry("Would record that the old cluster has ended, so that its backups can expire.")
        if not call.yes:
            confirm("Is the old cluster gone for good?")
        end_old_cluster(where.chosen)
        say("The old cluster counts as ended. The next backup records that in the store.", err=True)
    settings, pruned = where.chosen.wanted.backup, Pruned((), ())
    if policy or (settings and settings.keep) or not old_cluster_ended:
        pruned = asyncio.run(prune_store(where.chosen, where.store, policy, delete=deletes))
    document = views.pruned_document(pruned, done=deletes)
    call.print_report(document, views.pruned_text(pruned, done=deletes))
    sys.exit(HostFailed.exit_code if pruned.has_failed else 0)
