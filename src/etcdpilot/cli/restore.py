"""Defines the command `restore`, which restores a whole cluster from a snapshot."""

import click

from etcdpilot.console.groups import flag, spelling_of
from etcdpilot.console.recovery.moment_options import (
    IGNORE_HASH,
    at_option,
    one_moment,
    revision_option,
)
from etcdpilot.console.recovery.restore_dialog import (
    CONFIRMED,
    DETAILS,
    KEEP_REVISIONS,
    LOST,
    WITHOUT_AUTH,
)
from etcdpilot.console.recovery.state_copy_questions import TRUST_STATE_COPY
from etcdpilot.console.recovery.store_selection import with_keys, with_store
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions
from etcdpilot.console.selecting.invocation import (
    DIFF,
    ENDPOINTS,
    EVENTS,
    FILE,
    OUTPUT,
    Invocation,
    shared,
)
from etcdpilot.console.selecting.shared_options import MEANT, TOOLS_IMAGE
from etcdpilot.console.selecting.tab_completion import complete_backups
from etcdpilot.model.moments import PastMoment

# These are about the cluster file, its state directory or its record of a restore.
NEED_FILE = (
    "into",
    "trust_state_copy",
    "without_state",
    "with_former_cas",
    "rehearse",
    "cancel",
    "keep_revisions",
)


@click.command()
@shared(FILE, OUTPUT)
@click.argument(
    "snapshot_name", metavar="[FILE|NAME|latest]", required=False, shell_complete=complete_backups
)
@at_option("Restore the data at")
@revision_option("Restore the data at")
@IGNORE_HASH
@click.option(
    "--into",
    metavar="CLUSTER.YAML",
    help="File of the cluster to restore into.  [default: this cluster]",
)
@with_store
@with_keys
@TRUST_STATE_COPY
@flag("--without-state", help="If the state is lost, create new CAs.")
@flag("--with-former-cas", help="Accept a state whose CAs were replaced.")
@flag(
    "--rehearse",
    help="Rehearse the loss of the site on spare hosts. That cluster never writes to the backup stores.",
)
@flag("--cancel", help="Cancel an interrupted restore or recovery. The old members start again.")
@LOST
@flag("--without-checksum", help="Accept a copied member/snap/db: it has no checksum.")
@flag("--of-another-cluster", "of_another", help="Accept a snapshot of another cluster.")
@KEEP_REVISIONS
@WITHOUT_AUTH
@DETAILS
@CONFIRMED
@MEANT
@shared(EVENTS, DIFF)
@TOOLS_IMAGE
@shared(ENDPOINTS)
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
    with_former_cas: bool,
    rehearse: bool,
    cancel: bool,
    lost: tuple[str, ...],
    without_checksum: bool,
    of_another: bool,
    keep_revisions: bool,
    without_auth: bool,
    details: bool,
    meant: str | None,
    tools_image: str,
) -> None:
    """Restore the whole cluster from a backup, or to a recorded moment. The cluster loses
    everything that was written after that.

    `latest` is the newest backup in the store, or a newer snapshot on a member's host.

    All members stop for a moment and start as a new cluster. The old data is renamed and stays on
    the hosts, so `undo` can go back to it. FILE may be encrypted, compressed, an archive, or a data
    directory, whose WAL is applied. If the hosts and the state are lost, the state comes from the
    store too.

    With --host or --pods, it replaces only the data of members that something else runs, and needs
    no cluster file.

    Without FILE or a moment, a restore that was interrupted after its first stop continues.
    To bring back only some keys, see
    `kv undo`.
    """
    from etcdpilot.console.restore_run import RestoreRun
    from etcdpilot.workflows.backup.restore_plans import RestoreOptions

    moment = one_moment(at, revision, snapshot_name)
    if call.external.hosts.hosts or call.external.pods.pods:
        from etcdpilot.console.restore_terminal import RestoreTerminal

        refuse_options_for_file()
        source = (
            f"the recorded moment {moment.revision or moment.words}" if moment else snapshot_name
        )
        terminal = RestoreTerminal(
            call,
            call.dry_run,
            tools_image=tools_image,
            source=source,
            moment=moment,
            store=url,
            ignore_hash=ignore_hash,
            meant=meant,
        )
        terminal.restore(shows_details=details)
        return
    if call.external != ClusterOptions():
        raise click.UsageError("--endpoints, --user and the certificates need --host or --pods.")
    if cancel:
        if snapshot_name or moment or rehearse or lost:
            raise click.UsageError("--cancel takes no backup, moment, --rehearse or --lost.")
        RestoreRun(call, RestoreOptions(), "", None, url, into, meant).cancel()
        return
    names_data = snapshot_name is not None or moment is not None
    is_own_backup = names_data and not (into or of_another)
    if rehearse and not is_own_backup:
        raise click.UsageError("--rehearse needs a backup or a moment, and no other cluster.")
    options = RestoreOptions(
        lost=lost,
        keep_revisions=keep_revisions,
        store=None if into else url,
        without_state=without_state or of_another or bool(into),
        with_former_cas=with_former_cas,
        without_auth=without_auth,
    )
    restore_run = RestoreRun(
        call,
        options,
        snapshot_name or "",
        moment,
        url,
        into,
        meant,
        of_another=of_another,
        ignore_hash=ignore_hash,
        without_checksum=without_checksum,
        details=details,
    )
    with restore_run.assumed_state:
        if is_own_backup:
            restore_run.find_state(is_trusted=trust_state_copy, rehearse=rehearse)
        restore_run.run()


def refuse_options_for_file() -> None:
    """Raise UsageError for an option that has no meaning without a cluster file."""
    ctx = click.get_current_context()
    for option in ctx.command.params:
        if option.name in NEED_FILE and ctx.params[option.name]:
            raise click.UsageError(
                f"{spelling_of(option)} needs a cluster file, and no --host or --pods."
            )
