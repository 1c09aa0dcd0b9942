"""`restore`: restores a whole cluster from a snapshot."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING

import click

from etcdpilot.console.advice import select, selection, shown
from etcdpilot.console.backup_stores import Finder, is_path
from etcdpilot.console.completion import complete_backups
from etcdpilot.console.dialog import Question, Terminal, confirm, confirm_name, format_of
from etcdpilot.console.options import DIFF, EVENTS
from etcdpilot.console.selecting import SelectedCluster, select_cluster, with_file, with_output
from etcdpilot.console.suggestions import say
from etcdpilot.console.text import clean
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.restore_steps import PrepareData
from etcdpilot.state.restores import last_restore

if TYPE_CHECKING:
    from etcdpilot.model.plans import Plan
    from etcdpilot.workflows.execute import Change
    from etcdpilot.workflows.opening import ClusterContext
    from etcdpilot.workflows.recovering import RestoreOptions


@dataclass(frozen=True, slots=True)
class Consent:
    """How the user confirmed. `--yes` is only enough for a local cluster; on real hosts, the name
    is needed."""

    yes: bool
    meant: str | None


@dataclass(frozen=True, slots=True)
class SnapshotChoice:
    """The chosen snapshot, and which checks the user has disabled."""

    snapshot_name: str | None
    without_checksum: bool
    of_another: bool


LOST = click.option(
    "--lost",
    multiple=True,
    metavar="MEMBER",
    help="A member whose machine is gone for good. It is left out. Can be repeated.",
)
KEEP_REVISIONS = click.option(
    "--keep-revisions",
    is_flag=True,
    help="Keep the revision of the data. Without this option it is raised, so that watches notice the change.",
)
CONFIRMED = click.option(
    "--yes",
    is_flag=True,
    help="Do not ask for confirmation. Clusters that are not local also need --yes-i-mean.",
)
MEANT = click.option(
    "--yes-i-mean",
    "meant",
    default=None,
    metavar="NAME",
    help="Confirm with the name of the cluster. Without this option, you are asked for it, unless the cluster is local.",
)


@click.command()
@with_file
@with_output
@click.argument(
    "snapshot_name", metavar="[FILE|NAME|latest]", required=False, shell_complete=complete_backups
)
@click.option(
    "--to",
    "into",
    default=None,
    metavar="CLUSTER.YAML",
    help="File of the cluster to restore into.  [default: this cluster]",
)
@click.option(
    "--from",
    "url",
    envvar="ETCDPILOT_BACKUPS",
    default=None,
    help="Where backups are: a directory, or s3://bucket/prefix.",
)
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
@EVENTS
@DIFF
def restore(
    file: str | None,
    state: str | None,
    output: str,
    url: str | None,
    snapshot_name: str | None,
    into: str | None,
    lost: tuple[str, ...],
    without_checksum: bool,
    of_another: bool,
    keep_revisions: bool,
    yes: bool,
    meant: str | None,
    events: bool,
) -> None:
    """Restore the whole cluster from a backup. The cluster loses everything that was written after
    the backup.

    All members stop for a moment and start as a new cluster. The old data is renamed and stays on
    the hosts. Without FILE, an interrupted restore continues. To bring back only some keys, see `kv
    export --backup`.
    """
    from etcdpilot.workflows.recovering import RestoreOptions

    finder = Finder(file, state, url)
    chosen = select_cluster(into, None) if into else select_cluster(file, state)
    choice = SnapshotChoice(snapshot_name, without_checksum, of_another)
    options = RestoreOptions(lost=lost, keep_revisions=keep_revisions)
    asyncio.run(
        restore_snapshot(
            chosen, finder, choice, options, Consent(yes, meant), events=events or output == "json"
        )
    )


async def restore_snapshot(
    chosen: SelectedCluster,
    finder: Finder,
    choice: SnapshotChoice,
    options: RestoreOptions,
    consent: Consent,
    *,
    events: bool,
) -> None:
    from etcdpilot.observing.restoring import Terms
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.workflows.restore import SnapshotFile, SnapshotRestore, continued

    state, selecting = StateFolder(chosen.state), selection()
    before = last_restore(state)
    if choice.snapshot_name is None:
        if before is not None and before.done:
            if not events:
                click.echo(
                    f"Nothing to do: the last restore, from {clean(before.source.name)}, is complete."
                )
            return
        await carry_out(
            chosen, SnapshotRestore(None, continued(options, state)).change, consent, events=events
        )
    else:
        is_file = is_path(choice.snapshot_name)
        async with finder.snapshot(choice.snapshot_name) as (found, recorded):
            terms = Terms(
                source_clusters(finder),
                recorded.manifest,
                choice.without_checksum,
                choice.of_another,
            )
            name = (
                choice.snapshot_name if is_file or not recorded.manifest else recorded.manifest.name
            )
            snapshot = SnapshotFile(found, name, terms, fetched=not is_file)
            # Messages are about this cluster again, not about the one that the backup is of.
            select(selecting)
            await carry_out(
                chosen, SnapshotRestore(snapshot, options).change, consent, events=events
            )
    if not events:
        say(after_text(chosen))


def source_clusters(finder: Finder) -> tuple[str, ...]:
    """IDs of the cluster whose file is here; empty if there is none, as when restoring into another
    cluster."""
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.workflows import recovering

    try:
        return recovering.clusters_of(StateFolder(select_cluster(finder.file, finder.state).state))
    except SpecError:
        return ()


async def carry_out(
    chosen: SelectedCluster, change: Change, consent: Consent, *, events: bool
) -> None:
    from etcdpilot.workflows.execute import execute

    question = confirm_restore(consent)
    await execute(
        chosen.file, chosen.state, change, Terminal(question, format_of("", events=events))
    )


def confirm_restore(consent: Consent) -> Question:
    """On real hosts the user confirms with the name of the cluster: it stops, and continues from an
    earlier state."""

    def ask(context: ClusterContext, plan: Plan) -> None:
        name = context.wanted.name
        source = next(
            (each.step.source for each in plan.steps if isinstance(each.step, PrepareData)),
            "the snapshot",
        )
        if not context.wanted.abilities.is_confirmed_by_name:
            if not consent.yes and consent.meant != name:
                confirm(f"Restore {name} from {source}? Everything written since then is lost.")
            return
        refused = Refused(
            f"{name} was not restored.",
            why="Restoring a cluster on real hosts must be confirmed with its name.",
            remedy=f"To confirm, add this to your command:\n    --yes-i-mean {name}",
        )
        question = (
            f"This stops {name} on {len(context.wanted.members)} hosts and restores {source}."
        )
        confirm_name(context, consent.meant, question=question, refused=refused)

    return ask


def after_text(chosen: SelectedCluster) -> str:
    """What to do with the programs that use the cluster."""
    from etcdpilot.state.directory import StateFolder

    restore = last_restore(StateFolder(chosen.state))
    programs = restore.source.programs.after_restore if restore is not None else ()
    others = "Restart programs that watch keys, so that they read them again."
    if restore is not None and restore.bump:
        others = (
            f"The revision was raised to {restore.first_revision}, so that programs that watch keys notice the restore. "
            "Restart those that do not notice it, such as APISIX."
        )
    lines = ["", f"{chosen.wanted.name} is restored and verified."]
    if restore is not None:
        lines += [f"! {clean(each)}" for each in restore.source.accepted_loss]
    if restore is not None and restore.kept:
        lines.append("The data from before was kept on the hosts:")
        lines += [f"    {member}: {clean(path)}" for member, path in restore.kept]
    lines += (clean(shown(each)) for each in programs or (others,))
    if chosen.wanted.auth is not None:
        lines.append(
            shown(
                Remedy(
                    "Its users and passwords are those of the backup. To correct them:",
                    Command("apply"),
                )
            )
        )
    return "\n".join(lines)
