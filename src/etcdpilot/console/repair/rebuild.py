"""Leads through a rebuild in place: chooses the data, says what is lost, asks, and reports."""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, AsyncExitStack
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from etcdpilot.console.advice import say
from etcdpilot.console.backup_stores import Finder
from etcdpilot.console.dialog import confirm
from etcdpilot.console.invocation import Invocation
from etcdpilot.console.recoveries import survivors_text
from etcdpilot.console.text import clean, wrapped
from etcdpilot.files.scratch import scratch_folder
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import LeftUnhealthy, Refused
from etcdpilot.model.etcd.revisions import BUMP, revision_by_clock
from etcdpilot.model.next_step import ACCEPT_LOSS, REBUILD, Option
from etcdpilot.model.reports.sources import best_source
from etcdpilot.model.reports.survivors import losses
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.observing.restore_source import Terms, judged_source
from etcdpilot.state.directory import StateFolder, state_home
from etcdpilot.state.lock import locked
from etcdpilot.workflows.repair.containers import SEPARATE
from etcdpilot.workflows.repair.lost_hosts import require_left_out_lost
from etcdpilot.workflows.repair.rebuild import NewCluster, Rebuild
from etcdpilot.workflows.repair.remains import Remains
from etcdpilot.workflows.repair.report import RepairReport

AGAIN = Command("repair", again=True)
DELETE_HISTORY = ("--delete-history",)


@dataclass
class RebuildDialog:
    call: Invocation
    answers: list[Option]
    backup: str | None
    dry_run: bool
    report: RepairReport
    rebuild: Rebuild
    is_directory: bool = False  # the user has named the data, and stops and starts its member
    answering: tuple[str, ...] = ()  # members that run, although no lock of theirs can be seen
    left_out: tuple[str, ...] = ()
    shown: list[str] = field(default_factory=list)
    has_recovered: Callable[[], Awaitable[bool]] | None = None  # reading and asking take long

    def lock(self, namespace: str = "") -> AbstractContextManager[object]:
        places = [each.place for each in self.rebuild.members.values()]
        home = Path(self.call.state) if self.call.state else state_home()
        host = min(x.host or "this machine" for x in places)
        state = StateFolder(home / "hosts" / namespace / host)
        return locked(state, "repair", datetime.now(UTC))

    async def run(self) -> None:
        with self.lock():
            await self.replace_data()

    async def replace_data(self) -> bool:
        """Return False if there was nothing to do."""
        async with AsyncExitStack() as self.stack:
            work = self.stack.enter_context(scratch_folder())
            stamp = await self.rebuild.unfinished()
            if stamp and await self.rebuild.has_blocked_all(stamp):
                self.ask("A repair was interrupted. Its new data will be put in place.", {})
            elif not (stamp := await self.rebuild.prepare(partial(self.choose, work), work)):
                return False
            self.report.unverified = await self.rebuild.finish(stamp)
        for member in self.rebuild.members.values():
            self.report.changes.append(f"replace the data in {member.place.data}")
            self.report.kept.append((member.place.host, member.aside(stamp)))
        return True

    async def choose(self, work: Path) -> NewCluster | None:
        members = self.rebuild.members
        remains, is_first = Remains(members, work), not self.shown
        remains.named = next((x for x in members if ("--member", x) in self.answers), None)
        if self.backup:
            finder = Finder(self.call.file, self.call.state, None)
            remains.base = await self.stack.enter_async_context(finder.snapshot(self.backup))
        async for doing in remains.gather():
            say(clean(f"… {doing}"))
        for error in remains.uncopied.values():
            raise error
        if is_first and await self.is_needless():
            return None
        for at, each in enumerate(remains.found):
            remains.found[at] = replace(each, running=each.running or each.name in self.answering)
        best, source, lost = await self.source_from(remains)
        is_wanted = self.backup or REBUILD in self.answers or not self.is_directory
        if not (is_wanted or remains.damage or source.alarms):
            return None
        peer_urls = self.peer_urls(remains, best, source)
        stored = remains.results[best].members if best else ()
        lost_members = () if self.is_directory else self.left_out
        if caution := await require_left_out_lost(self.rebuild, lost_members, stored):
            say(wrapped("! ", caution))
        needs = self.consent_needed(remains, best, lost)
        plan = (
            f"{listed(tuple(members))} will be rebuilt from {source.name} at revision {source.revision}. "
            "Old revisions and alarms are dropped. The revision is raised, so clients must watch anew. "
            "The old data is set aside."
        )
        self.ask(plan if self.is_directory else f"{plan} The members are stopped meanwhile.", needs)
        if is_first and await self.is_needless():
            return None
        seen = [source.revision, *(x.source.revision for x in (*remains.found, *remains.backups))]
        seen.append(revision_by_clock(datetime.now(UTC)) if lost else 0)
        return NewCluster(Path(source.path), max(seen) + BUMP, peer_urls)

    def consent_needed(self, remains: Remains, best: str, lost: list[str]) -> dict[Option, str]:
        """Say for each option which loss it allows. Every rebuild drops the old revisions, but only
        with sound data would the user not expect that."""
        needs: dict[Option, str] = {}
        for name in self.left_out:
            option = REBUILD if self.is_directory else ("--lost", name)
            needs[option] = (
                f"The new cluster leaves out {listed(self.left_out)}. Writes that only they have are "
                "lost, and they must be stopped and join anew. If they can be started again, do that instead."
            )
        if len(remains.members) > 1:
            needs[REBUILD] = "This makes a new cluster. Writes that only lost disks had are gone."
        is_sound = not (needs or lost or remains.damage or self.backup or REBUILD in self.answers)
        if is_sound:
            needs[DELETE_HISTORY] = "The data is sound, but its history cannot be kept."
        if dropped := [*lost, *remains.v2_losses(best)]:
            needs[ACCEPT_LOSS] = " ".join(dropped)
        return needs

    async def is_needless(self) -> bool:
        if is_needless := self.has_recovered is not None and await self.has_recovered():
            say("The cluster has a quorum again, so it is not rebuilt.")
        return is_needless

    async def source_from(self, remains: Remains) -> tuple[str, RestoreSource, list[str]]:
        """Return the best member, the snapshot to use, and what that loses."""
        named = [each for each in remains.found if each.name == remains.named]
        written = [each for each in remains.found if not each.copy.has_no_write]
        is_split = len(written) > 1 and any(rule in SEPARATE for rule, _ in self.report.causes)
        is_chosen = any("--member" in each for each in self.answers) and not self.is_directory
        is_split |= bool(remains.rivals() or (is_chosen and remains.found and not named))
        if is_split and not named:
            say(survivors_text(remains, None))
            ways = (AGAIN.option("--member", each.name) for each in written or remains.found)
            remedy = Remedy("Choose whose data is kept:", *ways)
            raise Refused("The members have separate histories.", remedy=remedy, code="CLU-002")
        member = best_source(named or remains.found, ())
        remains.named = remains.named if named and len(remains.members) > 1 else None
        best = member if remains.named else best_source(remains.found, remains.backups)
        if is_split:
            best = remains.keep_only((named[0].name,))
            remains.given_up = {}  # their data is set aside where it is
        name = member.name if member else ""
        voters = [x.name for x in remains.results[name].members if not x.is_learner] if name else []
        lost = []
        if best is not None:
            lost = [*losses(best, remains.written_logs(), voters), *remains.other_losses(best)]
        file = remains.base
        is_used = best is not None and file is not None and file.name in (best.name, best.base)
        if is_used or not (self.is_directory or lost or best is None):
            file = None
        if not self.shown:
            say(survivors_text(remains, None if file else best))
        if file is not None:
            terms = Terms(manifest=file.manifest, without_checksum=True)
            source = await judged_source(file.path, file.name, terms, remains.floor)
            lost = [f"Writes after {file.name} are lost."]
            if best is not None and best.source.revision > source.revision:
                lost.append(f"Without --backup, {best.name} gives revision {best.source.revision}.")
            return name, source, lost
        if best is None:
            remedy = Remedy("If its disk is mounted, name a snapshot:", AGAIN.plus("--backup FILE"))
            raise Refused("No data of etcd can be salvaged.", remedy=remedy, code="REF-042")
        return name, best.source, lost

    def peer_urls(
        self, remains: Remains, best: str, source: RestoreSource
    ) -> dict[str, tuple[str, ...]]:
        """Also note who is left out. A backup counts last: it may be of another cluster."""
        members = self.rebuild.members
        stored = remains.results[best].members if best else ()
        if not stored and not any(each.place.where for each in members.values()):
            with BoltFile.open(Path(source.path)) as database:
                stored = read_tables(database).members
        unlisted = () if stored else self.rebuild.other_founders()
        peer_urls = {}
        for name in sorted(members, key=lambda each: each != best):
            entry = remains.entry_of(members[name], stored, is_alone=len(members) == 1)
            if entry is None and not members[name].place.where:
                ways = (AGAIN.option("--member", each.name) for each in stored)
                remedy = Remedy("Name the member, or pass a snapshot of it with --backup.", *ways)
                raise Refused("The data does not show its peer URL.", remedy=remedy, code="REF-001")
            known = entry if entry and not self.rebuild.trusts_options else members[name].place
            peer_urls[name] = known.peer_urls
            stored = tuple(each for each in stored if each != entry)
        self.left_out = unlisted or tuple(each.name or f"{each.id:x}" for each in stored)
        return peer_urls

    def ask(self, plan: str, needs: dict[Option, str]) -> None:
        """Ask once, and again only if the data of the stopped members gives another plan."""
        lines = [clean(each) for each in dict.fromkeys((plan, *needs.values()))]
        if lines == self.shown:
            return
        self.shown = lines
        say("\n".join(wrapped("! ", each) for each in lines))
        missing = [word for each in needs if each not in self.answers for word in each]
        if self.dry_run:
            raise LeftUnhealthy("A repair is needed. This dry run has changed nothing.")
        if missing and not sys.stdin.isatty():
            again = AGAIN.plus("{}", [*missing, "--yes"] if self.call.yes else missing)
            code = "REF-043" if ACCEPT_LOSS[0] in missing else "REF-001"
            raise Refused(
                "This needs your consent.", remedy=Remedy("To give it:", again), code=code
            )
        if missing or not self.call.yes:
            confirm("Go on with this repair?")
