"""Polls a cluster, so that pages can show what is known without asking it."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Protocol

from etcdpilot.backups.catalogue import StoredBackups
from etcdpilot.backups.store_interface import SnapshotStore
from etcdpilot.backups.store_urls import open_store
from etcdpilot.backups.verification import backups
from etcdpilot.console.error_output import unforeseen
from etcdpilot.console.selecting.cluster_selection import selected_again
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions, opened
from etcdpilot.diagnosing.summary.five_questions import health_answers
from etcdpilot.diagnosing.summary.status_view import with_change
from etcdpilot.features.dashboard.history import STEP
from etcdpilot.features.dashboard.history_recorder import HistoryWriter
from etcdpilot.features.dashboard.news import News
from etcdpilot.features.dashboard.noticed_changes import of_backup, of_certificates
from etcdpilot.features.dashboard.page_queries import Questions
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.model.errors import EtcdpilotError, HostFailed, SpecError
from etcdpilot.model.plans.run_records import RecordedRun
from etcdpilot.model.reports.certificate_rows import CertificateReport
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.health_answers import Overall
from etcdpilot.model.reports.status import Status
from etcdpilot.model.reports.upkeep_tasks import ProblemList
from etcdpilot.model.selection import Selection
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import CLIENT_CA, OPERATOR_CERTIFICATE
from etcdpilot.state.runs import FOLDER as RUNS
from etcdpilot.state.runs import read_run
from etcdpilot.state.store_patience import store_deadline
from etcdpilot.workflows.change.first_answers import status_of_cluster
from etcdpilot.workflows.context.backup_stores import LOCAL_STORE, store_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.doctor.running_change_probe import running_change
from etcdpilot.workflows.pki import certificate_commands
from etcdpilot.workflows.repair.advised_step import with_next_step
from etcdpilot.workflows.upkeep.current_problems import current_problems

LOOK_SECONDS, IDLE_SECONDS = 0.5, 5.0  # between two looks, with and without an open page
LONGEST_LOOK = 10.0
# Between two diagnoses, after an error and otherwise. Each makes the members log a warning.
TROUBLE_SECONDS, DIAGNOSE_SECONDS = 10.0, 60.0
REPORT_SECONDS = 300.0
OLDEST_DIAGNOSIS = 180.0  # none is made while no page is open
AGAIN_SECONDS = 2.0  # after a cluster could not be opened


class StartedRepair(Protocol):
    doing: str  # empty when it has ended


@dataclass
class WatchedCluster:
    """One cluster, and what the last looks at it brought."""

    slug: str  # in addresses of pages
    choose: Callable[[], Cluster]  # reads the cluster file again
    external: ClusterOptions  # options of the command line
    selection: Selection  # for commands to copy
    news: News
    file: str | None = None  # the cluster file, if it was named
    name: str = ""
    status: Status | None = None
    status_at: float = 0.0
    problem: EtcdpilotError | None = None  # why there is no new status
    bad_file: SpecError | None = None  # why an earlier version of the cluster file is used
    diagnosis: Diagnosis | None = None
    open_problems: ProblemList = field(default_factory=ProblemList)  # as of that diagnosis
    undiagnosed: EtcdpilotError | None = None
    certificates: CertificateReport | None = None
    no_certificates: EtcdpilotError | None = None
    backups: StoredBackups | None = None
    no_backups: EtcdpilotError | None = None
    backups_at: float = 0.0  # when they were listed
    backup_warnings: tuple[str, ...] = ()  # of the last backup that was taken here
    store_warnings: tuple[str, ...] = ()
    writer: HistoryWriter = field(default_factory=HistoryWriter)
    questions: Questions = field(init=False)
    chosen: Cluster | None = None
    context: ClusterContext | None = None  # while the cluster is open
    root: Path | None = None  # the state directory
    repair: StartedRepair | None = None  # the last one that a page has started
    _told: object = None
    _diagnosed: tuple[object, float] | None = None  # the members then, and when
    _transitions: int = 0  # how often the members have changed, or could not be checked
    _ended_runs: dict[str, RecordedRun] = field(default_factory=dict)
    _tasks: list[asyncio.Task[None]] = field(default_factory=list)
    _look_now: asyncio.Event = field(default_factory=asyncio.Event)

    def __post_init__(self) -> None:
        self.questions = Questions(self.news)

    def start(self) -> None:
        self._tasks = [
            asyncio.create_task(self._watch()),
            asyncio.create_task(self._follow_runs()),
            asyncio.create_task(self.writer.keep_writing(self.news.tell)),
            asyncio.create_task(self._start_the_rest()),
        ]

    async def _start_the_rest(self) -> None:
        """After the first look: their imports would delay its answers."""
        while self.status is None and self.problem is None:
            await asyncio.sleep(0.05)
        self._tasks += [
            asyncio.create_task(self._measure()),
            asyncio.create_task(self._again(self._diagnose, self._diagnosis_pause)),
            asyncio.create_task(self._again(self._report, lambda: REPORT_SECONDS)),
        ]

    async def stop(self) -> None:
        await cancel_all(*self._tasks)
        await self.writer.flush()

    @property
    def is_managed(self) -> bool:
        """Whether there is a cluster file, and etcdpilot reaches the hosts."""
        return self.chosen is not None and self.chosen.owns_configuration

    @property
    def is_repairing(self) -> bool:
        return self.repair is not None and bool(self.repair.doing)

    @property
    def is_watched_closely(self) -> bool:
        """Not during a repair, whose probes would compete with ours for this process."""
        return self.news.has_readers and not self.is_repairing

    @property
    def can_repair(self) -> bool:
        """Other people's pods and containers are found only once, but change during a repair."""
        return self.chosen is None or self.chosen.found is None

    @property
    def is_out_of_service(self) -> bool:
        """Whether it is known that linearizable reads would fail."""
        return self.problem is not None or not (self.status is None or self.status.quorum.holds)

    @property
    def present_diagnosis(self) -> Diagnosis | None:
        """None if members have failed or come back since it was begun: its advice may be wrong."""
        if self._diagnosed is None:
            return self.diagnosis
        members, at = self._diagnosed
        is_present = members == self._members() and time.time() - at < OLDEST_DIAGNOSIS
        return self.diagnosis if is_present else None

    @property
    def diagnosed_at(self) -> float | None:
        """Return when the last diagnosis ended, in seconds since 1970."""
        return self._diagnosed[1] if self._diagnosed else None

    def runs(self) -> list[RecordedRun]:
        """The newest first. Those that have ended are read once."""
        if self.root is None:
            return []
        names = sorted((path.stem for path in (self.root / RUNS).glob("*.jsonl")), reverse=True)
        found = [self._ended_runs.get(name) or read_run(self.root, name) for name in names]
        self._ended_runs = {run.id: run for run in found if run is not None and run.ended}
        return [run for run in found if run is not None]

    def look_again(self) -> None:
        """Do not wait until the next look, because something was changed."""
        self._look_now.set()

    # What changes, at short intervals

    async def _watch(self) -> None:
        """It outlives every error: pages would go on showing the last status as the present one."""
        surprise = ""
        while True:
            try:
                self.chosen = self._read_file()
                # These are known even if the cluster cannot be opened.
                self.name, self.root = self.chosen.name or self.name, self.chosen.root or self.root
                async with opened(self.chosen) as context:
                    self.context = context
                    self.root = context.state.root
                    self.name = context.wanted.name
                    try:
                        await self._look_while_open(context)
                    finally:
                        self.context = None  # before its connections are closed
            except EtcdpilotError as error:
                surprise = ""
                self._fail(error)
            except Exception as error:
                if self.problem is None or repr(error) != surprise:  # one traceback is enough
                    surprise = repr(error)
                    self._fail(unforeseen(error))
            else:
                continue
            await asyncio.sleep(AGAIN_SECONDS)

    def _read_file(self) -> Cluster:
        """A mistake in it must not blind the dashboard: files are edited during incidents."""
        self._told = None
        try:
            chosen, self.bad_file = self.choose(), None
        except SpecError as error:
            if self.chosen is None:
                raise
            chosen, self.bad_file = self.chosen, error
        return chosen

    async def _look_while_open(self, context: ClusterContext) -> None:
        """Until the cluster file or the members change: then the connections are others."""
        file, entries = self._file_mark(), None
        while self._file_mark() == file:
            began = time.time()
            found = await self._confirmed_look(context)
            since = datetime.fromtimestamp(began, UTC)
            change = await asyncio.to_thread(
                running_change, context.state, since, is_quiet=found.healthy
            )
            found = with_change(found, change)
            has_ended = self.status and self.status.change and not found.change
            if has_ended and entries is not None and silent_members(found):
                return  # the old connection to a restarted member pauses before it tries again
            self._take(found, began)
            members = tuple((row.name, row.client_urls) for row in found.members)
            if entries not in (None, members) and not self.is_managed:
                return
            entries = members
            self._look_now.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(
                    LOOK_SECONDS if self.is_watched_closely else IDLE_SECONDS
                ):
                    await self._look_now.wait()

    async def _confirmed_look(self, context: ClusterContext) -> Status:
        """An answer may only seem to be late, because this process was busy. So a member that has
        fallen silent is asked a second time before it is said to have failed."""
        before = silent_members(self.status)
        for is_last in (False, True):
            with suppress(TimeoutError):
                async with asyncio.timeout(LONGEST_LOOK):
                    found = await status_of_cluster(context)
                if is_last or silent_members(found) <= before:
                    return found
        raise HostFailed(self.name, f"The members did not answer within {LONGEST_LOOK:.0f} s.")

    def _file_mark(self) -> object:
        """Changes with the cluster file, and with the certificates of etcdpilot itself."""
        if self.chosen is None or not self.chosen.owns_configuration:
            return None
        state = StateFolder(self.chosen.state)
        return [mark_of(self.chosen.file), state.read(OPERATOR_CERTIFICATE), state.read(CLIENT_CA)]

    def _take(self, found: Status, began: float) -> None:
        before = self._members()
        self.status, self.status_at, self.problem = found, time.time(), None
        if self._members() != before:
            self._transitions += 1
        self.writer.saw(found, began)
        shown = (found.members, found.alarms, found.quorum, found.revision, found.change)
        if shown != self._told:
            self._told = shown
            self.news.tell()

    def _fail(self, error: EtcdpilotError) -> None:
        if str(error) != str(self.problem):
            self.problem, self._told = error, None
            self._transitions += 1
            self.writer.failed(error.what)
            self.news.tell()

    async def _measure(self) -> None:
        """Also while no page is open: that is when incidents begin."""
        has_failed = False
        while True:
            context = self.context
            try:
                await self.writer.measure(context.connection if context else None)
            except EtcdpilotError:
                pass  # `_watch` meets it too, and reports it
            except Exception as error:
                if self.context is context and not has_failed:
                    has_failed, failure = True, unforeseen(error)
                    self.writer.did("dashboard", f"A measurement has failed: {failure}")
            await asyncio.sleep(STEP - time.time() % STEP)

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

    async def _again(
        self, look: Callable[[], Awaitable[None]], seconds: Callable[[], float]
    ) -> None:
        """And sooner if members have changed."""
        while True:
            context, members = self.context, self._members()
            if context is None or not self.is_watched_closely:
                await asyncio.sleep(0.2)
                continue
            try:
                await look()
            except Exception:
                if self.context is context:
                    raise
                continue  # its connections were closed, because the cluster is opened again
            self.news.tell()
            end = time.monotonic() + seconds()
            while time.monotonic() < end and members == self._members():
                await asyncio.sleep(0.5)

    def _members(self) -> object:
        """Return what changes findings: states, alarms, a new backup, and a running change.

        Members that have failed and are back may have other data, so the transitions count too."""
        if self.status is None:
            return None
        rows = [(row.name, row.state, row.version) for row in self.status.members]
        backup = self.status.backups and self.status.backups.newest
        return rows, self.status.alarms, backup, self.status.change is None, self._transitions

    def _diagnosis_pause(self) -> float:
        if self.undiagnosed is not None or self.diagnosis is None:
            return TROUBLE_SECONDS
        health = health_answers(self.diagnosis.evidence, self.diagnosis.findings)
        return DIAGNOSE_SECONDS if health.overall is Overall.HEALTHY else TROUBLE_SECONDS

    async def _diagnose(self) -> None:
        context, members = self.connected(), self._members()
        try:
            found = await self._diagnosis_of(context)
            if self.status is not None and found.quorum != self.status.quorum:
                found = await self._diagnosis_of(context)  # a member was only late, or is back
            self.open_problems = await asyncio.to_thread(
                current_problems, context.state, found, self.chosen
            )
            self.diagnosis, self.undiagnosed = found, None
            self._diagnosed = members, time.time()
        except EtcdpilotError as error:
            self.undiagnosed = error
        except Exception as error:
            if self.context is not context:
                raise  # `_again` repeats it
            self.undiagnosed = self.undiagnosed or unforeseen(error)

    async def _diagnosis_of(self, context: ClusterContext) -> Diagnosis:
        from etcdpilot.workflows.doctor.diagnose import diagnose

        diagnosis = await diagnose(context, Depth.HOSTS, self.diagnosis)
        assert self.chosen is not None
        return await with_next_step(self.chosen, context, diagnosis)

    async def _report(self) -> None:
        context = self.connected()
        try:
            self.certificates = await certificate_commands.report(context)
            self.no_certificates = None
            if self.is_managed:
                self.writer.remember(of_certificates(self.certificates))
        except EtcdpilotError as error:
            self.no_certificates = error
        except Exception as error:
            if self.context is not context:
                raise  # `_again` repeats it
            self.no_certificates = self.no_certificates or unforeseen(error)
        await self.look_at_backups()

    async def look_at_backups(self) -> None:
        try:
            async with store_deadline(LONGEST_LOOK * 3, waits=False):
                self.backups = await backups(store := self.store(), self.name)
            self.writer.remember(x for each in self.backups.backups for x in of_backup(each))
            self.store_warnings = store.pair.warnings if store.pair else ()
            self.no_backups, self.backups_at = None, time.time()
        except TimeoutError:
            self.no_backups = HostFailed(self.name, "The backup store does not answer.")
        except EtcdpilotError as error:
            self.no_backups = error
        except Exception as error:
            self.no_backups = self.no_backups or unforeseen(error)

    async def list_backups(self, *, is_update: bool) -> None:
        """For a page that shows them. It waits only for a moment, and is told of a later answer."""
        if self.root is not None:
            await self.questions.ask("backups", self.look_at_backups, is_update=is_update, kept=15)

    def store(self) -> SnapshotStore:
        """That of the cluster file, if there is one. HostFailed while the cluster was never
        reached."""
        if self.chosen is not None and self.chosen.has_file:
            cluster = self.chosen if self.is_managed else selected_again(self.chosen)
            return store_of(cluster.wanted, cluster.state)
        if self.root is None:
            raise HostFailed(self.name, "The cluster could not be reached yet.")
        return open_store(str(self.root / LOCAL_STORE))

    def connected(self) -> ClusterContext:
        """The open cluster; HostFailed if there is none at present."""
        if self.context is None:
            raise self.problem or HostFailed(self.name, f"{self.name} is not connected yet.")
        return self.context


def silent_members(status: Status | None) -> set[str]:
    rows = status.members if status else ()
    return {row.name for row in rows if row.errors and row.state not in ("down", "no leader")}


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
