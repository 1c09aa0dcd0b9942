"""One run of `restore`: finds the state and the data, asks, and restores."""

import asyncio
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import cache, partial
from pathlib import Path

import click

from etcdpilot.backups.lineage import ANOTHER_CLUSTER, REQUESTED
from etcdpilot.console.advice import say
from etcdpilot.console.backup_stores import Finder, is_path, key_options
from etcdpilot.console.cluster_selection import select_cluster
from etcdpilot.console.dialog import Terminal, confirm
from etcdpilot.console.invocation import Invocation
from etcdpilot.console.moments import chains_of, snapshot_or_moment
from etcdpilot.console.restores import after_text, backup_text, confirm_restore
from etcdpilot.console.state_copies import believes, given_keys
from etcdpilot.console.text import clean
from etcdpilot.console.way_back import way_back_document, way_back_text
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.moments import LATEST, PastMoment
from etcdpilot.model.plans.plans import Plan
from etcdpilot.workflows.backup import restore
from etcdpilot.workflows.backup.cancel_restore import cancelling
from etcdpilot.workflows.backup.restore_checks import require_newest
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.change.execute import execute, preview
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.kept_copies import is_kept
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.state import lost_site
from etcdpilot.workflows.state.stored_states import StateRequest

tell = partial(say, err=True)


class AgreedTerminal(Terminal):
    """Goes on with a restore whose plan the user has seen and confirmed."""

    def show_plan(self, plan: Plan) -> None:
        if plan.refusals:
            super().show_plan(plan)

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        pass


@dataclass
class RestoreRun:
    """`word` names a backup or a file. The state of a lost `site` is only `assumed` until the user
    has agreed to the plan."""

    call: Invocation
    options: RestoreOptions
    word: str
    moment: PastMoment | None
    url: str | None
    into: str | None
    meant: str | None
    of_another: bool = False
    ignore_hash: bool = False
    without_checksum: bool = False
    site: lost_site.SiteState | None = None
    assumed: ExitStack = field(default_factory=ExitStack)

    def target(self) -> SelectedCluster:
        """Select it, so that advice is about it, and not about the cluster of the backup."""
        return select_cluster(self.into, None) if self.into else self.call.select_cluster()

    @property
    def is_file(self) -> bool:
        return bool(self.word) and is_path(self.word)

    @property
    def command(self) -> Command:
        command = Command("restore {}", [self.word] if self.word else [])
        if moment := self.moment:
            command = command.option("--at", moment.words)
            command = command.option("--revision", moment.revision or None)
        return command.option("--store", self.url)

    def find_state(self, *, is_trusted: bool, rehearse: bool) -> None:
        """Assume the state from the store, if the hosts are lost and this machine lacks it."""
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
            request = StateRequest(keys, replace(again, again=True), decide, tell, self.word)
            site = asyncio.run(lost_site.find_site_state(cluster, request, url, replaces=replaces))
            site.read_only, site.forgets_hosts = read_only, is_imported
            if site.changes_state:
                self.site = site
                self.assumed.enter_context(site.assumed())
        self.of_another = lost_site.continues_without_state(cluster)

    def run(self) -> None:
        cluster, continues = self.target(), not self.word and self.moment is None
        source = None if self.word else restore.interrupted_at(cluster.state, self.moment)
        if source is not None:
            click.echo(f"Continuing the interrupted restore of {clean(source.name)}.", err=True)
            continues = True
        elif continues and (last := restore.completed_restore(cluster.state)):
            document: dict[str, object] = {"cluster": cluster.wanted.name, "changes": False}
            text = f"Nothing to do: the last restore, from {clean(last.source.name)}, is complete."
            if ways := restore.take_unshown_ways_back(cluster.state, last):
                document["way_back"] = [way_back_document(each) for each in ways]
                text += f"\n{way_back_text(ways)}"
            self.call.print_result(document, text)
            return
        try:
            asyncio.run(self.carry_out(None) if continues else self.open_and_restore())
        except Refused as refusal:
            if refusal.code != "REF-040" or source is None or source.moment is None:
                raise
            # Another machine has the snapshot, so it is built again.
            self.moment = replace(source.moment, revision=source.revision)
            asyncio.run(self.open_and_restore(continues=True))
        if self.call.prints_text:
            say(after_text(cluster.wanted, restore.completed_restore(cluster.state)))
            if advice := lost_site.closing_advice(cluster):
                say(advice)

    def cancel(self) -> None:
        cluster = self.target()
        ask_once = cache(partial(confirm, "Cancel the restore, and start the old members?"))

        def ask(context: ClusterContext, plan: Plan) -> None:
            if not self.call.yes:
                ask_once()

        terminal = Terminal(ask, self.call.format)
        asyncio.run(execute(cluster.file, cluster.state, cancelling(cluster.state), terminal))
        if self.call.prints_text:
            say(f"✓ The restore is cancelled. {cluster.wanted.name} has its data as before.")

    async def open_and_restore(self, *, continues: bool = False) -> None:
        call, word, moment, cluster = self.call, self.word, self.moment, self.target()
        if self.of_another and not self.into and not REQUESTED.get():
            REQUESTED.set(ANOTHER_CLUSTER)
        finder = Finder(call.file, call.state, self.url)
        opening = snapshot_or_moment(finder, word, moment, ignore_hash=self.ignore_hash)
        if word == LATEST or (moment and not moment.time and not moment.revision):
            newest = await require_newest(
                chains_of(finder), cluster.state, is_recorded=not word, tell=tell
            )
            if newest.snapshot_repeats_recording:
                opening = finder.snapshot(LATEST)
        async with opening as found:
            if not (self.into or self.is_file):
                store = finder.where.store
                await lost_site.warn_of_other_cas(cluster, store, word, self.command, tell)
            if found.manifest is not None and moment is None and call.prints_text:
                say(backup_text(found.name, found.manifest, datetime.now(UTC)))
            terms = restore.terms_for(
                source_state(call),
                found.manifest,
                without_checksum=self.without_checksum,
                of_another=self.of_another or bool(REQUESTED.get()) or is_kept(word, cluster.state),
            )
            terms = replace(terms, moment=moment)
            snapshot = restore.SnapshotFile(found.path, found.name, terms, found.is_temporary)
            await self.carry_out(snapshot, continues=continues)

    async def carry_out(
        self, file: restore.SnapshotFile | None, *, continues: bool = False
    ) -> None:
        target = self.target()
        terminal = Terminal(confirm_restore(self.meant, yes=self.call.yes), self.call.format)
        change = restore.restoring(target.state, file, self.options, continues=continues)
        if self.site is not None and not self.call.dry_run:
            await preview(target.file, target.state, change, terminal)
            self.assumed.close()
            self.site.install()
            terminal = AgreedTerminal(terminal.question, terminal.format)
        await execute(target.file, target.state, change, terminal)


def source_state(call: Invocation) -> Path | None:
    """That of the cluster whose file is here. There may be none when restoring into another one."""
    try:
        return call.select_cluster().state
    except SpecError:
        return None
