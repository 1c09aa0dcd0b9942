"""Polls a cluster for the metrics that etcd does not have.

Members are asked each time. Hosts, certificates and the store of the backups are asked less often:
each look at a host is a login there.
"""

import math
import sys
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, suppress
from copy import replace
from datetime import UTC, datetime, timedelta

from msgspec import Struct

from etcdpilot.backups.verification import backups
from etcdpilot.console.recovery.store_selection import find_where
from etcdpilot.console.selecting.cluster_selection import selected_again
from etcdpilot.console.selecting.endpoint_selection import choose_cluster, opened
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.console.text import clean
from etcdpilot.diagnosing import rules
from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.database.data_rules import quota_of
from etcdpilot.diagnosing.database.forecast import forecast_from
from etcdpilot.features.monitor.exported_metrics import ClusterLook, KnownBackups, KnownTimer
from etcdpilot.model.code_names import DIFFERENT_DATA
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.comparison import Effort, comparable
from etcdpilot.model.findings import Finding, by_severity
from etcdpilot.model.reports.certificate_rows import CertificateRow
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.histories import digests_in
from etcdpilot.model.reports.upkeep_tasks import ProblemList
from etcdpilot.state.records import LAST_BACKUP
from etcdpilot.state.upkeep_notes import record_size
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.doctor.timer_probes import watched_timer
from etcdpilot.workflows.pki import certificate_commands
from etcdpilot.workflows.upkeep.current_problems import current_problems

HOSTS_EVERY, HOURLY = timedelta(minutes=10), timedelta(hours=1)


def warn(error: EtcdpilotError) -> None:
    print(f"! {clean(f'{error.what} {error.why}')}".rstrip(), file=sys.stderr)


class Seldom[Value]:
    """A value that is asked for again only after some time. If that fails, the old one stays, and
    the next look tries again."""

    def __init__(self, every: timedelta) -> None:
        self._every = every
        self._asked: datetime | None = None
        self.value: Value | None = None

    async def renew(self, now: datetime, ask: Callable[[], Awaitable[Value]]) -> None:
        if self._asked is None or now - self._asked >= self._every:
            try:
                self.value, self._asked = await ask(), now
            except EtcdpilotError as error:
                warn(error)


class RepeatedLook:
    """Looks at the cluster that these options select, each time as its file then says."""

    def __init__(self, call: Invocation) -> None:
        self.chosen = choose_cluster(call.file, call.state, call.external.with_password())
        self._file = call.file
        self._name = ""  # that the members have told, if no file names the cluster
        self._full: Diagnosis | None = None  # the last one, with a look at hosts if there are any
        self._difference = DataDifference()
        self._certificates: Seldom[tuple[CertificateRow, ...]] = Seldom(HOURLY)
        self._backups: Seldom[KnownBackups | None] = Seldom(HOURLY)
        self._days_until_full = math.inf
        self._problems = ProblemList()
        self._timer: KnownTimer | None = None

    async def look(self) -> ClusterLook:
        """Errors that concern the whole look are raised."""
        async with self._opened() as context:
            found = await self._diagnose(context)
            if self.chosen.owns_configuration:
                await self._look_seldom(context, found)
            elif any(each.answers for each in found.evidence.members):
                self._name = found.evidence.name  # members that are all down do not tell it
                async with self.chosen.open() as with_members:
                    await self._look_seldom(with_members, found)
        self._difference = self._difference.after(found)
        return ClusterLook(
            self._difference.added_to(found),
            self._certificates.value or (),
            self._backups.value,
            self._difference.equal,
            self._days_until_full,
            problems=self._problems,
            timer=self._timer,
        )

    async def compare_completely(self) -> bool:
        """Compare the data whatever its size, for the following looks. Whether it is the same."""
        async with self._opened() as context:
            found = await diagnose(context, Depth.METRICS, effort=Effort.COMPLETE)
        self._difference = self._difference.after(found)
        return bool(self._difference.equal)

    def _opened(self) -> AbstractAsyncContextManager[ClusterContext]:
        self.chosen = cluster = selected_again(self.chosen)
        named = replace(cluster, wanted=replace(cluster.wanted, name=cluster.name or self._name))
        return opened(named, as_it_serves=True, needs_members=False, warns=False)

    async def _diagnose(self, context: ClusterContext) -> Diagnosis:
        full = self._full
        if not self.chosen.owns_configuration:  # so a full look needs no login
            self._full = await diagnose(context, Depth.HOSTS, full)
        elif full is None or datetime.now(UTC) - full.evidence.now >= HOSTS_EVERY:
            self._full = await diagnose(context, Depth.HOSTS)
        else:
            quick = await diagnose(context, Depth.METRICS, effort=Effort.NONE)
            return with_findings_of_hosts(quick, full)
        return self._full

    async def _look_seldom(self, context: ClusterContext, found: Diagnosis) -> None:
        now, has_file = found.evidence.now, self.chosen.has_file

        async def rows() -> tuple[CertificateRow, ...]:
            return (await certificate_commands.report(context)).rows

        await self._certificates.renew(now, rows)
        await self._backups.renew(now, lambda: known_backups(context, self._file, has_file))
        self._days_until_full = forecast(context, found)
        self._problems = current_problems(context.state, self._full or found, self.chosen)
        if has_file:
            with suppress(EtcdpilotError):  # the last known deadline still counts
                self._timer = known_timer(self.chosen)


def known_timer(chosen: Cluster) -> KnownTimer | None:
    timer = watched_timer(chosen.wanted, chosen.state)
    return KnownTimer(timer.runs.last_run, timer.deadline) if timer.deadline else None


def with_findings_of_hosts(found: Diagnosis, full: Diagnosis) -> Diagnosis:
    """Add what only the earlier look at the hosts could find."""
    members = replace(full.evidence, desired=None, backups=None, outdated=None, past=None)
    members = replace(members, hosts=(), findings=(), consumers=(), probes=(), room=())
    from_members = {each.rule for each in (*rules.diagnose(members), *found.findings)}
    more = (each for each in full.findings if each.rule not in from_members)
    findings = by_severity((*found.findings, *more))
    evidence = replace(found.evidence, desired=full.evidence.desired)
    return replace(found, evidence=evidence, findings=tuple(findings))


class DataDifference(Struct, frozen=True):
    """Whether all members hold the same data, as the last comparison found: large databases are
    compared seldom."""

    equal: bool | None = None
    findings: tuple[Finding, ...] = ()

    def after(self, found: Diagnosis) -> DataDifference:
        if not comparable(digests_in(found.evidence)):
            return self
        different = tuple(each for each in found.findings if each.rule == DIFFERENT_DATA)
        return DataDifference(not different, different)

    def added_to(self, found: Diagnosis) -> Diagnosis:
        more = tuple(each for each in self.findings if each not in found.findings)
        return replace(found, findings=(*more, *found.findings))


async def known_backups(
    context: ClusterContext, file: str | None, has_file: bool
) -> KnownBackups | None:
    """From the store that belongs to the cluster file; without one, what was recorded. None if
    this cluster has no backups from etcdpilot."""
    if not has_file:
        newest = context.state.read(LAST_BACKUP)
        return KnownBackups(newest.taken_at, None) if newest else None
    where = find_where(file, str(context.state.root), None)
    stored = (await backups(where.store, where.cluster)).sound
    tests = [each.proved_at for each in stored if each.proved_at is not None]
    now = context.clock.now()
    taken = [each.taken_at for each in stored if each.taken_at <= now]  # not from a wrong clock
    return KnownBackups(max(taken, default=None), max(tests, default=None))


def forecast(context: ClusterContext, found: Diagnosis) -> float:
    """Days until the database of the fullest member reaches its quota. Infinite where the state
    directory cannot be written: growth needs a memory."""
    statuses = statuses_of(found.evidence)
    if not statuses:
        return math.inf
    name = max(statuses, key=lambda each: statuses[each].db_size_in_use)
    used = statuses[name].db_size_in_use
    try:
        sizes = record_size(context.state, found.evidence.now.timestamp(), used)
    except OSError, EtcdpilotError:
        return math.inf
    quota = quota_of(name, statuses[name], found.evidence)
    expected = None if quota is None else forecast_from(sizes, quota)
    return expected.days if expected else math.inf
