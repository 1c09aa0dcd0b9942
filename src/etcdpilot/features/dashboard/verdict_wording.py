"""Words the verdict of `status` and `doctor` for the Overview, and the title of every page."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.console.results.space_output import percent
from etcdpilot.diagnosing.database.forecast import Forecast, forecast_from
from etcdpilot.diagnosing.members.running_change_findings import other_faults
from etcdpilot.diagnosing.summary.five_questions import health_answers, is_data_uncompared
from etcdpilot.diagnosing.thresholds import QUOTA_ERROR, QUOTA_WARNING
from etcdpilot.features.dashboard.noticed_changes import BECOMING, UNSEEN, quorum_word
from etcdpilot.model.codes.codes import EXPLANATIONS
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.certificate_rows import CertificateRow
from etcdpilot.model.reports.health_answers import HealthAnswers, Overall, Reply
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.model.units import briefly, plural, size

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.reports.status import Status
    from etcdpilot.model.reports.upkeep_tasks import OpenProblem

SOON_DAYS = 30
remembered_forecast = lru_cache(maxsize=32)(forecast_from)  # each page needs it several times


class HealthVerdict(NamedTuple):
    """`kind`: good, work, warn or bad. `word` is for the header and the title."""

    kind: str
    sentence: str
    word: str


class KeyFigure(NamedTuple):
    """`place`: the page with more. `worry` ends the sentence "The cluster is healthy, but …"."""

    title: str
    value: str
    note: str
    kind: str
    place: str
    worry: str = ""
    lead: str = ""  # shown before the value


def findings_of(cluster: WatchedCluster) -> tuple[Finding, ...]:
    """Those of `doctor`; while it examines the cluster, those that a status alone gives."""
    if (diagnosis := cluster.present_diagnosis) is not None:
        return cluster.open_problems.demoting_accepted(diagnosis.findings)
    return cluster.status.findings if cluster.status else ()


def further_problems(cluster: WatchedCluster) -> tuple[OpenProblem, ...]:
    """List what the maintenance keeps open beside the findings, such as a backup that fails."""
    diagnosis = cluster.present_diagnosis
    return cluster.open_problems.beyond(diagnosis.findings) if diagnosis else ()


def title_of(finding: Finding) -> str:
    return EXPLANATIONS[finding.rule].title if finding.rule in EXPLANATIONS else finding.what


def judged(cluster: WatchedCluster) -> Status | None:
    """As the command `status` has it."""
    return cluster.status.judged_by(findings_of(cluster)) if cluster.status else None


def verdict(cluster: WatchedCluster) -> HealthVerdict:
    """Word what `status` says of the members now, and `doctor` while its diagnosis is current."""
    status, diagnosis = judged(cluster), cluster.present_diagnosis
    if cluster.problem is not None:
        return HealthVerdict("bad", cluster.problem.what, "Unknown")
    if status is None:
        name = cluster.name or "the cluster"
        return HealthVerdict("work", f"Connecting to {name}…", "Connecting")
    health = health_answers(diagnosis.evidence, status.findings) if diagnosis else None
    is_bad = status.is_bad or (health is not None and health.overall is Overall.UNHEALTHY)
    if status.change and not (
        is_bad and (other_faults(status.findings) or not status.is_as_planned)
    ):
        return during_change(status)
    if is_bad:
        sentence, word = outage(status) or degradation(status, health)
        return HealthVerdict(
            "bad", f"{sentence} {status.change}." if status.change else sentence, word
        )
    members = f"The members of {status.name} are healthy"
    if cluster.bad_file is not None:
        return HealthVerdict("warn", f"{members}, but the cluster file cannot be used.", "Bad file")
    if cluster.undiagnosed is not None:
        return HealthVerdict("warn", f"{members}, but the other checks have failed.", "Not checked")
    if diagnosis is None or health is None:
        return HealthVerdict("work", f"{members}. The other checks are running…", "Checking")
    further = [each.trouble for each in further_problems(cluster)]
    if errors := [each for each in further if each.severity.is_bad]:
        sentence = f"{status.name} is up, but its maintenance has {plural(len(errors), 'error')}."
        return HealthVerdict("bad", f"{sentence} {errors[0].what}", "Needs attention")
    if health.overall is Overall.UNPROVEN:
        doubt = next(each.reason for each in health.answers.values() if each.is_in_doubt)
        return HealthVerdict("warn", f"{members}, but a check has failed: {doubt}.", "Not checked")
    return good_health(cluster, status.name, diagnosis)


def during_change(status: Status) -> HealthVerdict:
    sentence = f"{status.name} is being changed: {status.change}."
    if not status.quorum.holds:
        return HealthVerdict("warn", f"{sentence} It accepts no writes meanwhile.", "Changing")
    return HealthVerdict("work", sentence, "Changing")


def outage(status: Status) -> tuple[str, str] | None:
    """Return the sentence and the word for a cluster of which no quorum is seen."""
    name, quorum = status.name, status.quorum
    if status.is_missing:
        return f"{name} does not exist yet.", "Not built"
    if not quorum.voters:
        return f"{name} gives no member list.", "Unknown"
    if quorum_word(quorum) == UNSEEN:
        return f"No quorum of {name} can be seen from here.", "Unreachable"
    if not quorum.holds:
        return f"{name} cannot accept writes: it has no quorum.", "No quorum"
    return None


def degradation(status: Status, health: HealthAnswers | None) -> tuple[str, str]:
    """Return the sentence and the word for a cluster that has a quorum, but is not healthy."""
    name, failures = status.name, failed_members(status)
    if status.alarms:
        also = f" Also, {failures}." if failures else ""
        return f"{name} has raised an alarm: {status.alarms[0]}.{also}", "Alarm"
    if failures:
        return f"{name} is up, but {failures}.", "Degraded"
    if errors := [each for each in status.findings if each.severity.is_bad]:
        sentence = f"{name} is up, but has {plural(len(errors), 'error')}. {title_of(errors[0])}."
        return sentence, "Needs attention"
    answers = health.answers.values() if health and status.healthy else ()
    reason = next((x.reason for x in answers if x.reply is Reply.NO), "not every member votes")
    return f"{name} is up, but is not healthy: {reason}.", "Degraded"


def failed_members(status: Status) -> str:
    """Say how the members do that have failed, such as "etcd-2 is down"."""
    failed = [row for row in status.members if row.errors or row.state == "down"]
    failed = [row for row in failed if row.state not in ("absent", "added")] or failed
    clauses = []
    for state in dict.fromkeys(row.state for row in failed):
        one, several, is_bad = BECOMING.get(state, ("", "", False))
        one, several = (one, several) if is_bad else ("has an error", "have errors")
        names = tuple(row.name for row in failed if row.state == state)
        clauses.append(f"{listed(names)} {several if len(names) > 1 else one}")
    return listed(tuple(clauses)) if clauses else ""


def good_health(cluster: WatchedCluster, name: str, diagnosis: Diagnosis) -> HealthVerdict:
    """Word a healthy cluster, with the first of its warnings."""
    findings = findings_of(cluster)
    warnings = [each.trouble.what.removesuffix(".") for each in further_problems(cluster)]
    warnings += [title_of(each) for each in findings if each.severity is Severity.WARNING]
    if warnings:
        counted, first = plural(len(warnings), "warning"), warnings[0]
        return HealthVerdict("warn", f"{name} is healthy, with {counted}. {first}.", counted)
    for figure in key_figures(cluster):
        if figure.worry and figure.kind in ("bad", "warn"):
            return HealthVerdict("warn", f"{name} is healthy, but {figure.worry}.", "1 warning")
    rest = "Nothing is urgent." if findings else "There is nothing to do."
    if is_data_uncompared(diagnosis.evidence):
        rest = "The data of its members was not compared."
    return HealthVerdict("good", f"{name} is healthy. {rest}", "Healthy")


def key_figures(cluster: WatchedCluster) -> list[KeyFigure]:
    return [failures(cluster), backup_age(cluster), certificate_days(cluster), quota_days(cluster)]


def failures(cluster: WatchedCluster) -> KeyFigure:
    title, status = "Failures tolerated", cluster.status
    if status is None or cluster.problem is not None or not status.quorum.voters:
        return KeyFigure(title, "?", "unknown", "note", "members")
    number = max(0, status.quorum.tolerance)
    kind = "good" if number else "warn" if status.quorum.is_complete else "bad"
    note = f"the quorum is {status.quorum.needed} of {status.quorum.voters}"
    worry = "one failure stops writes"
    return KeyFigure(title, str(number), note, kind, "members", worry)


def last_backup(cluster: WatchedCluster) -> datetime | None:
    known = cluster.status.backups if cluster.status else None
    damage = cluster.backups.damage if cluster.backups else {}
    if known is not None and known.newest is not None and known.newest.name not in damage:
        return known.newest.taken_at
    stored = cluster.backups.sound if cluster.backups else ()
    return stored[-1].taken_at if stored else None


def backup_age(cluster: WatchedCluster) -> KeyFigure:
    title, taken = "Last verified backup", last_backup(cluster)
    if taken is None:
        worry = "there is no verified backup"
        return KeyFigure(title, "none", "take one now", "warn", "backups", worry)
    age, known = briefly(datetime.now(UTC) - taken), cluster.status and cluster.status.backups
    if known and known.age is not None and known.overdue:
        return KeyFigure(title, age, "ago, overdue", "warn", "backups", "a backup is overdue")
    return KeyFigure(title, age, "ago", "good", "backups")


def first_expiry(cluster: WatchedCluster) -> tuple[datetime, str] | None:
    rows = cluster.certificates.rows if cluster.certificates else ()
    ends = [(row.not_after, where_used(row)) for row in rows if row.not_after]
    if not ends and cluster.status:
        shown = ((row.certificate_expires, row.name) for row in cluster.status.members)
        ends = [(end, name) for end, name in shown if end]
    return min(ends, default=None)


def certificate_days(cluster: WatchedCluster) -> KeyFigure:
    title, first = "First certificate expires", first_expiry(cluster)
    if first is None:
        return KeyFigure(title, "none", "none is known", "note", "certificates")
    days = (first[0] - datetime.now(UTC)).days
    kind = "good" if days >= SOON_DAYS else "bad"
    worry = f"a certificate expires in {plural(days, 'day')}"
    return KeyFigure(title, f"{days} d", first[1], kind, "certificates", worry, "in " * (days >= 0))


def where_used(row: CertificateRow) -> str:
    return f"{row.purpose}, {row.place_name}"


def quota_of(cluster: WatchedCluster, name: str = "") -> int:
    """Of one member, or the smallest of all. Negative if it is switched off."""
    examined = cluster.diagnosis.evidence.members if cluster.diagnosis else ()
    sampled = cluster.writer.samples[-1].members if cluster.writer.samples else ()
    metrics = [*((x.name, x.metrics) for x in examined), *((x.name, x.metrics) for x in sampled)]
    known = {member: each.value.quota for member, each in metrics if isinstance(each, Known)}
    quotas = [each for each in known.values() if each]
    smallest = min((each for each in quotas if each > 0), default=-1) if quotas else DEFAULT_QUOTA
    return known.get(name) or smallest


def largest_size(cluster: WatchedCluster) -> int | None:
    rows = cluster.status.members if cluster.status else ()
    return max((row.db_size for row in rows if row.db_size), default=None)


def fullness(share: float) -> str:
    return "bad" if share > QUOTA_ERROR else "warn" if share > QUOTA_WARNING else "good"


def quota_days(cluster: WatchedCluster) -> KeyFigure:
    title, largest, quota = "Database full", largest_size(cluster), quota_of(cluster)
    if largest is None:
        return KeyFigure(title, "unknown", "no member reports its size", "note", "space")
    if quota < 0:
        return KeyFigure(title, "never", "it has no quota", "note", "space")
    kind, note = fullness(largest / quota), f"{percent(largest / quota)} of {size(quota)}"
    worry, forecast = f"its database fills {note}", quota_forecast(cluster)
    if largest >= quota:
        return KeyFigure(title, "now", note, kind, "space", worry)
    if forecast is None:
        note = f"of {size(quota)}; no forecast yet"
        return KeyFigure(title, percent(largest / quota), note, kind, "space", worry)
    if forecast.days < SOON_DAYS and kind == "good":
        kind, worry = "warn", f"its database is full in {forecast.time_left} at this rate"
    growth = f"; {size(forecast.growth * 3600)} more an hour" if forecast.growth > 0 else ""
    left, lead = (forecast.time_left, "in ") if forecast.time_left else ("not soon", "")
    return KeyFigure(title, left, note + growth, kind, "space", worry, lead)


def quota_forecast(cluster: WatchedCluster) -> Forecast | None:
    """Of the largest database. From the history, or from the sizes of backups while that is too
    short."""
    sizes, quota = cluster.writer.sizes, quota_of(cluster)
    if forecast := remembered_forecast(sizes, quota):
        return forecast
    stored = cluster.backups.backups if cluster.backups else ()
    of_backups = ((each.taken_at.timestamp(), each.size) for each in stored)
    return remembered_forecast(tuple(sorted((*of_backups, *sizes))), quota)
