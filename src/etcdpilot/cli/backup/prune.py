"""`backup prune`: deletes old backups, and kept copies."""

from __future__ import annotations

import asyncio
import sys
from copy import replace
from typing import TYPE_CHECKING

import click

from etcdpilot.console.changing.dialog import confirm
from etcdpilot.console.documents import dump
from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.store_selection import (
    BackupLocation,
    find_where,
    with_lineage,
    with_store,
    without_signature,
)
from etcdpilot.console.results import backup_output
from etcdpilot.console.selecting.invocation import (
    DRY_RUN,
    ENDPOINTS,
    FILE,
    OUTPUT,
    Invocation,
    shared,
)
from etcdpilot.console.selecting.shared_options import KEEP, KEEP_RULES, TOOLS_IMAGE, data_directory
from etcdpilot.console.shown_advice import say
from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.model.errors import HostFailed
from etcdpilot.workflows.context.dry_run import end_if_dry

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.prune import Pruned


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME]…")
@shared(FILE, OUTPUT, DRY_RUN)
@with_store
@with_lineage
@without_signature
@KEEP
@flag(
    "--old-cluster-ended",
    help="The cluster from which this one was restored on other hosts is gone for good, so its backups may expire.",
)
@flag("--kept-copies", help="Delete kept copies of old data: all, or those with these NAMEs.")
@flag(
    "--accept-data-loss",
    help="Delete a named copy even if it may be the only data left. That loses writes.",
)
@data_directory("Prune the kept copies of this data directory.", must_exist=False)
@TOOLS_IMAGE
@flag("--yes", help="Confirm the deletion. Without it, backups are only listed.")
@shared(ENDPOINTS)
def prune(
    call: Invocation,
    names: tuple[str, ...],
    url: str | None,
    old_cluster_ended: bool,
    kept_copies: bool,
    accept_data_loss: bool,
    data_dir: str | None,
    wal_dir: str | None,
    tools_image: str,
    **keep: int,
) -> None:
    """Delete old backups. Without --yes, only list them.

    The cluster file's `keep` applies to backups that a schedule has taken. An edit that keeps less
    needs `apply` first. The --keep options apply to all backups of this cluster.

    --kept-copies shows which keys only the kept copies contain, asks, and deletes them. It needs
    no cluster file and no quorum. Backups are then pruned only if you add a --keep option.
    """
    from etcdpilot.workflows.backup.prune import Pruned

    numbers = [keep[each] for each in KEEP_RULES]
    policy = RetentionPolicy(*numbers) if any(numbers) else None
    prunes_store = bool(policy or old_cluster_ended or not kept_copies)
    if (names or accept_data_loss) and not kept_copies:
        raise click.UsageError("NAME and --accept-data-loss need --kept-copies.")
    if prunes_store and (data_dir or call.external.is_named):
        raise click.UsageError("Without a cluster file, only --kept-copies can be pruned.")
    where = find_where(call.file, call.state, url) if prunes_store else None
    done, exit_code, about_copies = call.yes and not call.dry_run, 0, {}
    if kept_copies:
        from etcdpilot.console.recovery.kept_copy_pruning import PruneRequest, pruning_document

        call = replace(call, external=call.external.with_password())
        request = PruneRequest(call, names, accept_data_loss, data_dir, wal_dir, tools_image)
        pruning = asyncio.run(request.carry_out())
        exit_code, about_copies = request.exit_code(pruning), pruning_document(pruning)
    pruned = prune_backups(call, where, policy, old_cluster_ended) if where else Pruned((), ())
    if call.wants_json:
        click.echo(dump(backup_output.pruned_document(pruned, done=done) | about_copies))
    elif where:
        say(backup_output.pruned_text(pruned, done=done))
    sys.exit(HostFailed.exit_code if pruned.has_failed else exit_code)


def prune_backups(
    call: Invocation, where: BackupLocation, policy: RetentionPolicy | None, old_cluster_ended: bool
) -> Pruned:
    from etcdpilot.workflows.backup.prune import Pruned, end_old_cluster, prune_store

    deletes = call.yes and not call.dry_run
    if old_cluster_ended:
        end_if_dry("Would record that the old cluster has ended, so that its backups can expire.")
        if not call.yes:
            confirm("Is the old cluster gone for good?")
        end_old_cluster(where.chosen)
        say("The old cluster counts as ended. The next backup records that in the store.", err=True)
    settings, pruned = where.chosen.wanted.backup, Pruned((), ())
    if policy or (settings and settings.keep) or not old_cluster_ended:
        pruned = asyncio.run(
            prune_store(where.chosen, where.store, policy, delete=deletes, by_hand=True)
        )
    return pruned
