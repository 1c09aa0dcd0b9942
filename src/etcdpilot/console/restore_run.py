"""Runs `restore` on a terminal: finds the state and the data, asks, and restores."""

import asyncio
import time
from contextlib import ExitStack, nullcontext
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache, partial
from itertools import takewhile
from pathlib import Path
from typing import Any

import click

from etcdpilot.backups.lineage import ANOTHER_CLUSTER, REQUESTED
from etcdpilot.console.changing import plan_output
from etcdpilot.console.changing.dialog import Terminal, confirm
from etcdpilot.console.changing.way_back_output import way_back_document, way_back_text
from etcdpilot.console.recovery.member_snapshot_output import latest_text
from etcdpilot.console.recovery.moment_options import chains_of, snapshot_or_moment
from etcdpilot.console.recovery.restore_dialog import (
    backup_text,
    confirm_restore,
    print_ending,
    tasks_after_restore,
    tasks_text,
)
from etcdpilot.console.recovery.state_copy_questions import believes, given_keys
from etcdpilot.console.recovery.store_selection import Finder, is_path, key_options
from etcdpilot.console.repair.repair_screen import PlanPrinter, RepairScreen
from etcdpilot.console.selecting.cluster_selection import select_cluster
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import clean, wrapped
from etcdpilot.model.advice import Command
from etcdpilot.model.code_names import RESTORE_SNAPSHOT_GONE
from etcdpilot.model.errors import ClusterFailed, Refused, SpecError
from etcdpilot.model.moments import LATEST, PastMoment
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.steps.adoption_steps import StopControlPlane
from etcdpilot.model.steps.restore_steps import (
    PrepareData,
)
from etcdpilot.workflows.backup import snapshot_restore
from etcdpilot.workflows.backup.cancel_restore import cancelling
from etcdpilot.workflows.backup.latest_on_members import (
    interrupted_latest,
    require_no_newer_snapshot,
)
from etcdpilot.workflows.backup.restore_checks import RESTORE, require_newest
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.change.change_interface import Dialog
from etcdpilot.workflows.change.execute import execute, preview
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN
from etcdpilot.workflows.context.kept_copies import is_kept
from etcdpilot.workflows.state import lost_site
from etcdpilot.workflows.state.stored_states import StateRequest

tell = partial(say, err=True)


@dataclass
class RestorePrinter(PlanPrinter):
    """Shows a restore on one screen. It lists only the steps that not every restore has."""

    sets_plan_apart = False

    def text_of_steps(self, plan: Plan) -> str:
        """Word the plan in full with --details, in a dry run, or if it continues a restore."""
        steps = [each.step for each in plan.steps]
        before = list(takewhile(lambda step: not isinstance(step, PrepareData), steps))
        if self.screen.shows_details or self.details or IS_DRY_RUN.get() or before == steps:
            return super().text_of_steps(plan)
        of_clients = (step for step in steps if isinstance(step, StopControlPlane))
        unusual = dict.fromkeys((*before, *of_clients))
        lines = (wrapped("  also: ", clean(step.title)) for step in unusual)
        return "\n".join([wrapped("", plan_output.plan_heading(plan)), *lines])

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """Remember the error of a restore that has left the cluster unhealthy."""
        click.get_current_context().obj["unhealthy"] = unhealthy


@dataclass
class Agreed:
    """Goes on, without asking again, with a restore whose plan the user has confirmed."""

    terminal: Terminal

    def show_plan(self, plan: Plan) -> None:
        """Print the plan only if it has refusals, because the user has already seen it."""
        if plan.refusals:
            self.terminal.show_plan(plan)

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        """Ask nothing, because the user has already agreed."""

    def __getattr__(self, name: str) -> Any:
        """Leave the progress and the end to the terminal."""
        return getattr(self.terminal, name)


@dataclass
class RestoreRun:
    """Holds the arguments of one `restore` command, and carries it out.

    After the loss of a site, `site` is the state from the store. `assumed_state` keeps it in
    effect, unwritten, until the user has agreed to the plan.
    """

    call: Invocation
    options: RestoreOptions
    snapshot_name: str  # of a backup or a file; empty for a moment, or to continue
    moment: PastMoment | None
    url: str | None  # of the store that --store names
    into: str | None  # the file of the cluster to restore into
    meant: str | None  # the name of the cluster, as the user has confirmed it
    of_another: bool = False
    ignore_hash: bool = False
    without_checksum: bool = False
    details: bool = False
    site: lost_site.SiteState | None = None
    assumed_state: ExitStack = field(default_factory=ExitStack)

    def target(self) -> Cluster:
        """Select and return the cluster to restore into: that of `--into`, or else the usual one.

        Advice is then about this cluster, and not about the cluster of the backup.
        """
        return select_cluster(self.into, None) if self.into else self.call.select_cluster()

    @property
    def is_file(self) -> bool:
        """Tell whether the user has named a path, and not a backup in a store."""
        return bool(self.snapshot_name) and is_path(self.snapshot_name)

    @property
    def command(self) -> Command:
        """Return the `restore` command that names the same backup or moment, and the same store."""
        command = Command("restore {}", [self.snapshot_name] if self.snapshot_name else [])
        if self.moment:
            command = command.option("--at", self.moment.words)
            command = command.option("--revision", self.moment.revision or None)
        return command.option("--store", self.url)

    def find_state(self, *, is_trusted: bool, rehearse: bool) -> None:
        """Use the store's copy of the state, if the hosts are lost and this machine lacks it.

        That copy also replaces an outdated export. It is only assumed: nothing is written before
        the user has agreed to the plan.
        """
        cluster, url = self.target(), self.url
        read_only = asyncio.run(lost_site.stores_of_rehearsal(cluster, url)) if rehearse else ()
        is_lost = asyncio.run(lost_site.is_site_lost(cluster))
        ask_keys = cache(partial(given_keys, cluster.wanted))
        may_replace = not (is_lost or self.options.with_former_cas or self.is_file)
        replaces = may_replace and asyncio.run(
            lost_site.has_only_old_export(cluster, url, ask_keys)
        )
        is_imported = rehearse and asyncio.run(lost_site.has_import_for_empty_hosts(cluster))
        if is_lost or replaces or is_imported:
            needs_copy = (is_lost or replaces) and not self.options.without_state
            keys = ask_keys() if needs_copy else ()
            again = self.command.plus("{} {}", key_options(), ["--rehearse"] if rehearse else [])
            decide = partial(believes, is_trusted=is_trusted)
            request = StateRequest(
                keys, replace(again, again=True), decide, tell, self.snapshot_name
            )
            site = asyncio.run(lost_site.find_site_state(cluster, request, url, replaces=replaces))
            site.read_only, site.forgets_hosts = read_only, is_imported
            if site.changes_state:
                self.site = site
                self.assumed_state.enter_context(site.assumed())
        self.of_another = lost_site.continues_without_state(cluster)

    def run(self) -> None:
        """Restore the named data, or continue an interrupted restore, and print what to do next."""
        cluster = self.target()
        if self.call.prints_text and lost_site.is_rehearsal(cluster):
            say(clean(f"This is a rehearsal, on the members that {cluster.file} names."))
        continues = not self.snapshot_name and self.moment is None
        interrupted = (
            None
            if self.snapshot_name
            else snapshot_restore.interrupted_at(cluster.state, self.moment)
        )
        if interrupted is not None:
            click.echo(
                f"Continuing the interrupted restore of {clean(interrupted.name)}.", err=True
            )
            continues = True
        elif continues and (completed := snapshot_restore.completed_restore(cluster.state)):
            self.print_nothing_to_do(cluster, completed)
            return
        try:
            asyncio.run(self.carry_out(None) if continues else self.open_and_restore())
        except Refused as refusal:
            is_snapshot_gone = refusal.code == RESTORE_SNAPSHOT_GONE
            if not is_snapshot_gone or interrupted is None or interrupted.moment is None:
                raise
            # Another machine has the snapshot, so it is built again.
            self.moment = replace(interrupted.moment, revision=interrupted.revision)
            asyncio.run(self.open_and_restore(continues=True))
        if self.call.prints_text:
            completed = snapshot_restore.completed_restore(cluster.state)
            last_task = lost_site.closing_advice(cluster)
            print_ending(cluster, completed, last_task, shows_details=self.details)

    def print_nothing_to_do(self, cluster: Cluster, last: Restore) -> None:
        """Say that the last restore is complete, and how to undo it if that was never shown."""
        document: dict[str, object] = {"cluster": cluster.wanted.name, "changes": False}
        text = f"Nothing to do: the last restore, from {clean(last.source.name)}, is complete."
        if ways_back := snapshot_restore.take_unshown_ways_back(cluster.state):
            document["way_back"] = [way_back_document(way_back) for way_back in ways_back]
            tasks = tasks_text(tasks_after_restore(cluster, last))
            text += f"\n{way_back_text(ways_back)}\n\n{tasks}"
        self.call.print_result(document, text)

    def cancel(self) -> None:
        """Cancel the interrupted restore after one confirmation, and start the old members."""
        cluster = self.target()
        ask_once = cache(partial(confirm, "Cancel the restore, and start the old members?"))

        def ask(context: ClusterContext, plan: Plan) -> None:
            """Ask for confirmation once, for all stages, unless `--yes` was given."""
            if not self.call.yes:
                ask_once()

        terminal = Terminal(ask, self.call.format)
        asyncio.run(execute(cluster, cancelling(cluster.state), terminal))
        if self.call.prints_text:
            say(f"✓ The restore is cancelled. {cluster.wanted.name} has its data as before.")

    async def open_and_restore(self, *, continues: bool = False) -> None:
        """Fetch the named backup or file, or build the snapshot of the moment, and restore it.

        `latest` is refused unless it is clearly the newest data. With `continues`, the options of
        the interrupted restore apply.
        """
        call, name, moment = self.call, self.snapshot_name, self.moment
        cluster = self.target()
        if self.of_another and not self.into and not REQUESTED.get():
            REQUESTED.set(ANOTHER_CLUSTER)
        finder = Finder(call.file, call.state, self.url)
        if name == LATEST:
            name = await self.meaning_of_latest(finder, cluster)
        opening = snapshot_or_moment(finder, name, moment, ignore_hash=self.ignore_hash)
        is_at_latest = moment and not moment.time and not moment.revision
        if name == LATEST or is_at_latest:
            newest = await require_newest(
                chains_of(finder), cluster.state, is_recorded=not name, tell=tell
            )
            if is_at_latest and newest.recorded and interrupted_latest(cluster.state) is None:
                require_no_newer_snapshot(newest, await finder.latest_on_members(RESTORE))
            if name == LATEST or newest.snapshot_repeats_recording:
                opening = finder.snapshot(LATEST, in_store=True)
        async with opening as file:
            if not (self.into or (name and is_path(name))):
                store = finder.where.store
                await lost_site.warn_of_other_cas(cluster, store, name, self.command, tell)
            if file.manifest is not None and moment is None and call.prints_text and self.details:
                say(backup_text(file.name, file.manifest, datetime.now(UTC)))
            accepts_any_cluster = (
                self.of_another or bool(REQUESTED.get()) or is_kept(name, cluster.state)
            )
            terms = snapshot_restore.terms_for(
                source_state(call),
                file.manifest,
                without_checksum=self.without_checksum,
                of_another=accepts_any_cluster,
            )
            terms = replace(terms, moment=moment)
            snapshot = snapshot_restore.SnapshotFile.of(file, terms)
            await self.carry_out(snapshot, continues=continues)

    async def meaning_of_latest(self, finder: Finder, cluster: Cluster) -> str:
        """Return the name of a member's snapshot if that is the newest, and else `latest`."""
        if name := interrupted_latest(cluster.state):
            return name
        newest = await finder.latest_on_members(RESTORE)
        if newest is None:
            return LATEST
        tell(latest_text(newest))
        return newest.name

    async def carry_out(
        self, file: snapshot_restore.SnapshotFile | None, *, continues: bool = False
    ) -> None:
        """Plan, confirm and apply the restore of `file`, or of the interrupted one if that is None.

        The state of a lost site is written only after the user has agreed to a preview of the plan.
        """
        target = self.target()
        question, screen = (
            confirm_restore(self.meant, yes=self.call.yes),
            RepairScreen(self.details),
        )
        terminal: Dialog = Terminal(question, self.call.format)
        if self.call.prints_text:
            terminal = RestorePrinter(question, screen=screen)
        change = snapshot_restore.restoring(target.state, file, self.options, continues=continues)
        if self.site is not None and not self.call.dry_run:
            await preview(target, change, terminal)
            self.assumed_state.close()
            self.site.install()
            assert isinstance(terminal, Terminal)
            terminal = Agreed(terminal)
        beating = screen.heartbeat.beating(time.monotonic(), err=False)
        with beating if self.call.prints_text else nullcontext():
            await execute(target, change, terminal)


def source_state(call: Invocation) -> Path | None:
    """Return the state directory of the selected cluster, whose backup is restored.

    Return None without a cluster file, as is possible when restoring into another cluster.
    """
    try:
        return call.select_cluster().state
    except SpecError:
        return None
