"""Looks at a cluster again and again, so that pages can show what is known without asking it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.console.backup_stores import find_where
from etcdpilot.console.endpoints import ExternalCluster, opened
from etcdpilot.features.dashboard.changes import Watchbook
from etcdpilot.features.dashboard.news import News
from etcdpilot.features.dashboard.questions import Questions
from etcdpilot.features.dashboard.samples import Samples
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.selection import Selection
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import CLIENT_CA, OPERATOR_CERTIFICATE
from etcdpilot.state.runs import FOLDER as RUNS
from etcdpilot.workflows.selected import SelectedCluster
from etcdpilot.workflows.status import status_of_cluster

if TYPE_CHECKING:
    from etcdpilot.backups.catalogue import StoredBackups
    from etcdpilot.backups.interface import SnapshotStore
    from etcdpilot.model.reports.certificate_rows import CertificateReport
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.reports.status import Status
    from etcdpilot.workflows.opening import ClusterContext

LOOK_SECONDS, IDLE_SECONDS = 0.5, 10.0  # between two looks, with and without an open page
LONGEST_LOOK = 10.0
DIAGNOSE_SECONDS, REPORT_SECONDS = 15.0, 300.0
AGAIN_SECONDS = 2.0  # after a cluster could not be opened

Chosen = SelectedCluster | ExternalCluster


@dataclass
class WatchedCluster:
    """One cluster, and what the last looks at it brought."""

    slug: str  # in addresses of pages
    choose: Callable[[], Chosen]  # reads the cluster file again
    external: ExternalCluster  # options of the command line
    selection: Selection  # for commands to copy
    news: News
    file: str | None = None  # the cluster file, if it was named
    name: str = ""
    status: Status | None = None
    status_at: float = 0.0
    problem: EtcdpilotError | None = None  # why there is no new status
    diagnosis: Diagnosis | None = None
    undiagnosed: EtcdpilotError | None = None
    certificates: CertificateReport | None = None
    no_certificates: EtcdpilotError | None = None
    backups: StoredBackups | None = None
    no_backups: EtcdpilotError | None = None
    backup_warnings: tuple[str, ...] = ()  # of the last backup that was taken here
    samples: Samples = field(default_factory=Samples)
    watchbook: Watchbook = field(default_factory=Watchbook)
    questions: Questions = field(init=False)
    chosen: Chosen | None = None
    context: ClusterContext | None = None  # while the cluster is open
    root: Path | None = None  # the state directory
    _told: object = None
    _tasks: list[asyncio.Task[None]] = field(default_factory=list)
    _look_now: asyncio.Event = field(default_factory=asyncio.Event)

    def __post_init__(self) -> None:
        self.questions = Questions(self.news)

    def start(self) -> None:
        self._tasks = [
            asyncio.create_task(self._watch()),
            asyncio.create_task(self._follow_runs()),
            asyncio.create_task(self._again(self._diagnose, DIAGNOSE_SECONDS)),
            asyncio.create_task(self._again(self._report, REPORT_SECONDS)),
        ]

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    @property
    def is_managed(self) -> bool:
        """Whether there is a cluster file, and etcdpilot reaches the hosts."""
        return isinstance(self.chosen, SelectedCluster)

    def look_again(self) -> None:
        """Do not wait until the next look, because something was changed."""
        self._look_now.set()

    # What changes, at short intervals

    async def _watch(self) -> None:
        while True:
            try:
                self.chosen = self.choose()
                self._note_names(self.chosen)
                async with opened(self.chosen, self.external) as context:
                    self.context = context
                    self.root = context.state.root
                    self.name = context.wanted.name
                    try:
                        await self._look_while_open(context)
                    finally:
                        self.context = None  # before its connections are closed
            except EtcdpilotError as error:
                self._fail(error)
                await asyncio.sleep(AGAIN_SECONDS)

    def _note_names(self, chosen: Chosen) -> None:
        """Known even if the cluster cannot be opened."""
        if isinstance(chosen, SelectedCluster):
            self.name, self.root = chosen.wanted.name, chosen.state
        elif chosen.name:
            self.name = chosen.name

    async def _look_while_open(self, context: ClusterContext) -> None:
        """Until the cluster file or the members change: then the connections are others."""
        file, entries = self._file_mark(), None
        while self._file_mark() == file:
            try:
                async with asyncio.timeout(LONGEST_LOOK):
                    found = await status_of_cluster(context)
            except TimeoutError:
                raise HostFailed(
                    self.name, f"The members did not answer within {LONGEST_LOOK:.0f} s."
                ) from None
            self._take(found)
            members = tuple((row.name, row.client_urls) for row in found.members)
            if entries not in (None, members) and not self.is_managed:
                return
            entries = members
            self._look_now.clear()
            try:
                async with asyncio.timeout(LOOK_SECONDS if self.news.has_readers else IDLE_SECONDS):
                    await self._look_now.wait()
            except TimeoutError:
                pass

    def _file_mark(self) -> object:
        """Changes with the cluster file, and with the certificates of etcdpilot itself."""
        if not isinstance(self.chosen, SelectedCluster):
            return None
        state = StateFolder(self.chosen.state)
        return [mark_of(self.chosen.file), state.read(OPERATOR_CERTIFICATE), state.read(CLIENT_CA)]

    def _take(self, found: Status) -> None:
        self.status, self.status_at, self.problem = found, time.time(), None
        self.samples.take(found, self.status_at)
        self.watchbook.compare(found, self.status_at)
        shown = (found.members, found.alarms, found.quorum, found.revision)
        if shown != self._told:
            self._told = shown
            self.news.tell()

    def _fail(self, error: EtcdpilotError) -> None:
        if str(error) != str(self.problem):
            self.problem = error
            self.news.tell()

    async def _follow_runs(self) -> None:
        """Changes of plans, also of those that were started on the command line."""
        before: object = None
        while True:
            now = await asyncio.to_thread(run_marks, self.root)
            if now != before:
                before = now
                self.news.tell()
            await asyncio.sleep(0.25 if self.news.has_readers else AGAIN_SECONDS)

    # What takes longer to find out

    async def _again(self, look: Callable[[], Awaitable[None]], seconds: float) -> None:
        """And sooner if members have changed."""
        while True:
            if self.context is None:
                await asyncio.sleep(0.2)
                continue
            if self.news.has_readers:
                context = self.context
                try:
                    await look()
                except Exception:
                    if self.context is context:
                        raise
                    continue  # its connections were closed, because the cluster is opened again
                self.news.tell()
            members, end = self._members(), time.monotonic() + seconds
            while time.monotonic() < end and members == self._members():
                await asyncio.sleep(0.5)

    def _members(self) -> object:
        rows = self.status.members if self.status else ()
        return [(row.name, row.state, row.version) for row in rows]

    async def _diagnose(self) -> None:
        from etcdpilot.workflows.diagnose import diagnose_cluster, diagnose_external_cluster

        context = self.context
        try:
            if isinstance(self.chosen, ExternalCluster):
                config, earlier = self.chosen.config(), self.diagnosis
                found = await diagnose_external_cluster(config, self.name, earlier)
            elif context is not None:
                found = await diagnose_cluster(context, self.diagnosis)
            else:
                return
            self.diagnosis, self.undiagnosed = found, None
        except EtcdpilotError as error:
            self.undiagnosed = error

    async def _report(self) -> None:
        from etcdpilot.workflows import certificates

        context = self.context
        if context is None:
            return
        try:
            self.certificates = await certificates.report(context)
            self.no_certificates = None
        except EtcdpilotError as error:
            self.no_certificates = error
        await self.look_at_backups()

    async def look_at_backups(self) -> None:
        from etcdpilot.backups.checking import backups

        try:
            async with asyncio.timeout(LONGEST_LOOK * 3):
                self.backups = await backups(self.store(), self.name)
            self.no_backups = None
        except TimeoutError:
            self.no_backups = HostFailed(self.name, "The store for backups does not answer.")
        except EtcdpilotError as error:
            self.no_backups = error

    def store(self) -> SnapshotStore:
        """That of the cluster file, if there is one. HostFailed while the cluster was never
        reached."""
        from etcdpilot.backups.opening import open_store
        from etcdpilot.workflows.backups import LOCAL_STORE, store_of

        if isinstance(self.chosen, SelectedCluster):
            return store_of(self.chosen.wanted, self.chosen.state)
        if self.root is None:
            raise HostFailed(self.name, "The cluster could not be reached yet.")
        if self.chosen is not None and self.chosen.name:  # an external cluster with a file
            return find_where(self.file, str(self.root), None).store
        return open_store(str(self.root / LOCAL_STORE))

    @asynccontextmanager
    async def connected(self) -> AsyncIterator[ClusterContext]:
        """The open cluster; HostFailed if there is none at present."""
        if self.context is None:
            raise self.problem or HostFailed(self.name, f"{self.name} is not connected yet.")
        yield self.context


def run_marks(root: Path | None) -> object:
    """Changes whenever a run writes something down, begins or ends."""
    if root is None:
        return None
    return [(path.name, mark_of(path)) for path in sorted((root / RUNS).glob("*"))[-4:]]


def mark_of(path: Path) -> object:
    try:
        about = path.stat()
    except OSError:
        return None
    return about.st_mtime_ns, about.st_size
