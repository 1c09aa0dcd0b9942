"""What `monitor export` tells Prometheus about a cluster."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import TYPE_CHECKING

from msgspec import Struct, field
from prometheus_client.core import GaugeMetricFamily

from etcdpilot.console.shown_advice import shown
from etcdpilot.model.codes.codes import EXPLANATIONS
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.findings import Severity
from etcdpilot.model.reports.evidence import active_alarms
from etcdpilot.model.reports.upkeep_tasks import ProblemList
from etcdpilot.model.sentences import clean

if TYPE_CHECKING:
    from etcdpilot.model.reports.certificate_rows import CertificateRow
    from etcdpilot.model.reports.diagnosis import Diagnosis

# What an alert is called depends on whether something is broken, or only may break.
SEVERITIES = {
    Severity.CRITICAL: "critical",
    Severity.ERROR: "critical",
    Severity.WARNING: "warning",
    Severity.INFO: "info",
}


class KnownBackups(Struct, frozen=True):
    """When the newest verified backup was taken, and when a backup was last restored as a test."""

    newest: datetime | None
    tested: datetime | None


class KnownTimer(Struct, frozen=True):
    last_run: datetime | None
    deadline: datetime


class ClusterLook(Struct, frozen=True):
    """`equal`: whether all members hold the same data. None: unknown."""

    diagnosis: Diagnosis
    certificates: tuple[CertificateRow, ...]
    backups: KnownBackups | None
    equal: bool | None
    days_until_full: float
    problems: ProblemList = field(default_factory=ProblemList)
    timer: KnownTimer | None = None


def metrics_of(look: ClusterLook) -> Iterator[GaugeMetricFamily]:
    yield from of_members(look)
    yield from of_certificates(look)
    yield from of_backups(look)
    yield from of_timer(look)
    yield from of_configuration(look)
    yield from of_findings(look)
    yield from of_problems(look)


class Gauges:
    """Makes metrics that all carry the name of the cluster."""

    def __init__(self, look: ClusterLook) -> None:
        self._cluster = look.diagnosis.evidence.name

    def one(self, name: str, about: str, value: float) -> GaugeMetricFamily:
        return self.many(name, about, (), {(): value})

    def many(
        self, name: str, about: str, labels: tuple[str, ...], values: dict[tuple[str, ...], float]
    ) -> GaugeMetricFamily:
        family = GaugeMetricFamily(f"etcdpilot_{name}", about, labels=("cluster", *labels))
        for found, value in values.items():
            family.add_metric((self._cluster, *map(clean, found)), value)
        return family


def of_members(look: ClusterLook) -> Iterator[GaugeMetricFamily]:
    gauges, evidence, quorum = Gauges(look), look.diagnosis.evidence, look.diagnosis.quorum
    yield gauges.one(
        "look_timestamp_seconds",
        "When the cluster was last checked.",
        evidence.now.timestamp(),
    )
    yield gauges.one(
        "failures_tolerated",
        "How many more voting members may fail before writes stop. Negative: writes have stopped.",
        quorum.tolerance,
    )
    yield gauges.many(
        "member_votes",
        "1 for voting members that have started, otherwise 0.",
        ("member",),
        {
            (each.name,): float(each.is_voter and bool(each.entry and each.entry.client_urls))
            for each in evidence.members
            if each.entry is not None
        },
    )
    alarms = [each.type for each in active_alarms(evidence)]
    yield gauges.many(
        "alarms",
        "Alarms that etcd has raised. With any of them, the cluster refuses writes.",
        ("type",),
        {(kind.value,): alarms.count(kind) for kind in AlarmType},
    )
    if look.equal is not None:
        yield gauges.one("data_equal", "Whether all members hold the same data.", look.equal)
    yield gauges.one(
        "database_full_days",
        "Days until the database reaches its quota, if it keeps growing as in the last week. +Inf with too little data.",
        look.days_until_full,
    )


def of_certificates(look: ClusterLook) -> Iterator[GaugeMetricFamily]:
    """Give each file its earliest date: it may have two CAs, or a client its former content."""
    ends: dict[tuple[str, ...], float] = {}
    for row in look.certificates:
        if row.not_after is not None:
            labels, end = (row.place, row.purpose.strip(), row.path), row.not_after.timestamp()
            ends[labels] = min(end, ends.get(labels, end))
    yield Gauges(look).many(
        "certificate_expires_timestamp_seconds",
        "When each certificate expires. For a client, the former one counts until the new one is delivered.",
        ("member", "purpose", "path"),
        ends,
    )


def of_backups(look: ClusterLook) -> Iterator[GaugeMetricFamily]:
    """0 for never, so that the age is very high."""
    if look.backups is None:
        return
    gauges, found = Gauges(look), look.backups
    yield gauges.one(
        "backup_timestamp_seconds",
        "When the newest verified backup was taken. 0: there is none.",
        found.newest.timestamp() if found.newest else 0,
    )
    yield gauges.one(
        "restore_test_timestamp_seconds",
        "When a backup was last restored as a test. 0: never.",
        found.tested.timestamp() if found.tested else 0,
    )


def of_timer(look: ClusterLook) -> Iterator[GaugeMetricFamily]:
    if look.timer is None:
        return
    gauges, timer = Gauges(look), look.timer
    yield gauges.one(
        "timer_run_timestamp_seconds",
        "When the timer last completed a run. 0: never.",
        timer.last_run.timestamp() if timer.last_run else 0,
    )
    yield gauges.one(
        "timer_deadline_timestamp_seconds",
        "When the timer is overdue, unless it completes a run before.",
        timer.deadline.timestamp(),
    )


def of_configuration(look: ClusterLook) -> Iterator[GaugeMetricFamily]:
    desired = look.diagnosis.evidence.desired
    if desired is None:
        return
    gauges = Gauges(look)
    yield gauges.one(
        "configuration_steps",
        "Steps that `etcdpilot apply` would take to make the cluster match its file.",
        len(desired.plan.steps),
    )
    yield gauges.one(
        "change_unfinished",
        "Whether the last change of the cluster is not finished.",
        bool(desired.interrupted),
    )


def of_findings(look: ClusterLook) -> Iterator[GaugeMetricFamily]:
    gauges, findings = Gauges(look), look.problems.demoting_accepted(look.diagnosis.findings)
    severities = [SEVERITIES[each.severity] for each in findings]
    yield gauges.many(
        "findings",
        "Number of findings of `etcdpilot doctor`.",
        ("severity",),
        {(each,): severities.count(each) for each in dict.fromkeys(SEVERITIES.values())},
    )
    yield gauges.many(
        "finding",
        "1 for each finding of `etcdpilot doctor`. For more: etcdpilot explain CODE",
        ("code", "member", "severity", "title", "remedy"),
        {
            (
                each.rule,
                each.where,
                SEVERITIES[each.severity],
                EXPLANATIONS[each.rule].title if each.rule in EXPLANATIONS else each.rule,
                " ".join(shown(look.diagnosis.advice_for(each)).split()),
            ): 1
            for each in findings
        },
    )


def of_problems(look: ClusterLook) -> Iterator[GaugeMetricFamily]:
    gauges, problems = Gauges(look), look.problems
    groups = {"critical": problems.errors, "warning": problems.warnings, "info": problems.accepted}
    yield gauges.many(
        "open_problems",
        "Problems that no evidence has ended. Accepted warnings count as info.",
        ("severity",),
        {(severity,): len(group) for severity, group in groups.items()},
    )
    yield gauges.many(
        "open_problem",
        "1 for each open problem, with the maintenance task that has found it.",
        ("key", "task", "severity"),
        {(x.key, x.task.value, severity): 1 for severity, group in groups.items() for x in group},
    )
    troubles = (each.trouble for each in (*problems.errors, *problems.warnings))
    yield gauges.many(
        "open_problem_deadline_timestamp_seconds",
        "When an open problem becomes an outage.",
        ("key",),
        {(each.key,): each.deadline.timestamp() for each in troubles if each.deadline},
    )
