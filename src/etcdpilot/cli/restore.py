"""`restore`: restores a whole cluster from a snapshot."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import click

from etcdpilot.console.advice import say
from etcdpilot.console.backup_stores import Finder, is_path, key_options, store_option, with_keys
from etcdpilot.console.cluster_selection import select_cluster
from etcdpilot.console.completion import complete_backups
from etcdpilot.console.dialog import Terminal
from etcdpilot.console.groups import RenamedOption
from etcdpilot.console.invocation import DIFF, EVENTS, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.moments import (
    IGNORE_HASH,
    at_option,
    later_recording,
    one_moment,
    revision_option,
    snapshot_or_moment,
)
from etcdpilot.console.restores import (
    CONFIRMED,
    KEEP_REVISIONS,
    LOST,
    MEANT,
    after_text,
    backup_text,
    confirm_restore,
)
from etcdpilot.console.state_copies import TRUST_STATE_COPY, believes, given_recovery_key
from etcdpilot.console.text import clean
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.moments import PastMoment
from etcdpilot.workflows.context.selected_cluster import SelectedCluster

tell = partial(say, err=True)


@click.command()
@shared(FILE, OUTPUT)
@click.argument(
    "snapshot_name", metavar="[FILE|NAME|latest]", required=False, shell_complete=complete_backups
)
@at_option("Restore the cluster as it was at")
@revision_option("Restore the cluster as it was at")
@IGNORE_HASH
@click.option(
    "--into",
    "--to",
    "into",
    cls=RenamedOption,
    default=None,
    metavar="CLUSTER.YAML",
    help="File of the cluster to restore into.  [default: this cluster]",
)
@store_option()
@with_keys
@TRUST_STATE_COPY
@click.option("--without-state", is_flag=True, help="If the state is lost, create new CAs.")
@LOST
@click.option(
    "--without-checksum",
    is_flag=True,
    help="Accept a copy of member/snap/db, which has no checksum.",
)
@click.option(
    "--of-another-cluster",
    "of_another",
    is_flag=True,
    help="Accept a snapshot of another cluster.",
)
@KEEP_REVISIONS
@CONFIRMED
@MEANT
@shared(EVENTS, DIFF)
def restore(
    call: Invocation,
    url: str | None,
    snapshot_name: str | None,
    at: PastMoment | None,
    revision: int | None,
    ignore_hash: bool,
    into: str | None,
    trust_state_copy: bool,
    without_state: bool,
    lost: tuple[str, ...],
    without_checksum: bool,
    of_another: bool,
    keep_revisions: bool,
    meant: str | None,
) -> None:
    """Restore the whole cluster from a backup, or to a recorded moment. The cluster loses
    everything that was written after that.

    All members stop for a moment and start as a new cluster. The old data is renamed and stays on
    the hosts. FILE may be encrypted, compressed, an archive, or a data directory, whose WAL is
    applied. If the hosts and the state are lost, the state comes from the store too.

    Without FILE or a moment, an interrupted restore continues. To bring back only some keys, see
    `kv undo`.
    """
    from etcdpilot.backups.lineage import ANOTHER_CLUSTER, REQUESTED
    from etcdpilot.workflows.backup.restore import (
        SnapshotFile,
        completed_restore,
        interrupted_at,
        restoring,
        terms_for,
    )
    from etcdpilot.workflows.backup.restore_plans import RestoreOptions
    from etcdpilot.workflows.change.execute import execute
    from etcdpilot.workflows.state.lost_site import continues_without_state, warn_of_other_cas

    select_target = partial(select_cluster, into, None) if into else call.select_cluster

    async def restore_from(snapshot: SnapshotFile | None) -> None:
        target = select_target()  # advice is about it, not about the cluster of the backup
        options = RestoreOptions(lost=lost, keep_revisions=keep_revisions)
        terminal = Terminal(confirm_restore(meant, yes=call.yes), call.format)
        change = restoring(target.state, snapshot, options, continues=continues)
        await execute(target.file, target.state, change, terminal)

    async def restore_named(word: str) -> None:
        REQUESTED.set(REQUESTED.get() or (ANOTHER_CLUSTER if of_another and not into else ""))
        finder = Finder(call.file, call.state, url)
        async with snapshot_or_moment(finder, word, moment, ignore_hash=ignore_hash) as found:
            if word == "latest" and not into and (advice := later_recording(finder, found)):
                tell(advice)
            if not into and not (word and is_path(word)):
                command = restore_command(url, word, moment)
                await warn_of_other_cas(chosen, finder.where.store, word, command, tell)
            if found.manifest is not None and moment is None and call.prints_text:
                say(backup_text(found.name, found.manifest, datetime.now(UTC)))
            terms = terms_for(
                source_state(call),
                found.manifest,
                without_checksum=without_checksum,
                of_another=of_another or bool(REQUESTED.get()),
            )
            terms = replace(terms, moment=moment)
            await restore_from(SnapshotFile(found.path, found.name, terms, found.is_temporary))

    moment = one_moment(at, revision, snapshot_name)
    continues = snapshot_name is None and moment is None
    chosen = select_target()
    word = snapshot_name or ""
    if not (continues or into or of_another or (word and is_path(word))):
        prepare_state(
            chosen, url, word, moment, is_trusted=trust_state_copy, is_wanted=not without_state
        )
        of_another = continues_without_state(chosen)
    source = None if word else interrupted_at(chosen.state, moment)
    if source is not None:
        click.echo(f"Continuing the interrupted restore of {clean(source.name)}.", err=True)
        continues = True
    elif continues and (last := completed_restore(chosen.state)):
        call.print_result(
            {"cluster": chosen.wanted.name, "changes": False},
            f"Nothing to do: the last restore, from {clean(last.source.name)}, is complete.",
        )
        return
    try:
        asyncio.run(restore_from(None) if continues else restore_named(word))
    except Refused as refusal:
        if refusal.code != "REF-040" or source is None or source.moment is None:
            raise
        # Another machine has the snapshot, so it is built again.
        moment = replace(source.moment, revision=source.revision)
        asyncio.run(restore_named(word))
    if call.prints_text:
        say(after_text(chosen.wanted, completed_restore(chosen.state)))


def prepare_state(
    cluster: SelectedCluster,
    url: str | None,
    word: str,
    moment: PastMoment | None,
    *,
    is_trusted: bool,
    is_wanted: bool,
) -> None:
    """Bring back the state of a lost site, or check that `latest` means the right cluster."""
    from etcdpilot.workflows.state import lost_site, take_over

    if asyncio.run(lost_site.is_site_lost(cluster)):
        private = given_recovery_key(cluster.wanted) if is_wanted else ""
        decide = partial(believes, is_trusted=is_trusted)
        again = replace(restore_command(url, word, moment).plus("{}", key_options()), again=True)
        request = take_over.StateRequest(private, again, decide, tell, word)
        asyncio.run(lost_site.recover_state(cluster, request, url))
    elif word == "latest" or (moment and not moment.time and not moment.revision):
        asyncio.run(lost_site.check_predecessor(cluster, url, tell))


def restore_command(url: str | None, word: str, moment: PastMoment | None) -> Command:
    command = Command("restore {}", [word] if word else []).option("--store", url)
    if moment is not None:
        command = command.option("--at", moment.words).option("--revision", moment.revision or None)
    return command


def source_state(call: Invocation) -> Path | None:
    """That of the cluster whose file is here. There may be none when restoring into another one."""
    try:
        return call.select_cluster().state
    except SpecError:
        return None
