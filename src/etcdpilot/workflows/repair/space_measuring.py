"""Measures a full database, so that `repair` makes only the compaction that frees enough.

That may read all keys. So `status` and `doctor` do without it, and name the mild way first.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.advice_checks import with_judged_steps
from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.database.data_rules import quota_of
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.answers import AlarmType, MemberStatus
from etcdpilot.model.etcd.space import Compaction, SpaceForecast, is_nearly_full
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import Deed, Question, Repair, RepairRequest, Topic
from etcdpilot.model.reports.database_room import (
    DELETE_HISTORY,
    has_much_history,
    quota_edits,
    usage_text,
    way_to_fewer_keys,
)
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence, active_alarms
from etcdpilot.model.reports.scanned_keys import Contents
from etcdpilot.model.units import size
from etcdpilot.observing.keys.key_history import oldest_revision
from etcdpilot.planning.repair.faults import FULL
from etcdpilot.workflows.repair.guesses import question_about_guess
from etcdpilot.workflows.repair.repair_interface import RepairRun

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient

COMPACTIONS = {Compaction.OLD_HISTORY: Deed.COMPACT_OLD, Compaction.ALL_HISTORY: Deed.COMPACT_ALL}
CONSENT = ("--delete-history",)


def ways_to_free_space(cause: Finding, evidence: ClusterEvidence) -> Iterator[Repair | Question]:
    """Yield the repairs for a full database, the mildest first.

    Without a measurement, they compact old history, and then ask to compact all of it. After one,
    only the compaction that helps is offered. If none does, ask to raise the quota, if the cluster
    file sets it.
    """
    forecast = evidence.space
    compactions = [forecast.choice] if forecast else [*Compaction]
    if Compaction.OLD_HISTORY in compactions:
        yield Repair.asking(cause, RepairRequest(Deed.COMPACT_OLD))
    if Compaction.ALL_HISTORY in compactions:
        text = "May the history of the keys be deleted (compacted)? Their current values stay."
        compaction = Repair.asking(cause, RepairRequest(Deed.COMPACT_ALL))
        answer = replace(compaction, remedy=DELETE_HISTORY, options=(CONSENT,))
        yield Question(cause, Topic.CONSENT, text, (answer,))
    if forecast and forecast.choice is None:
        edits = quota_edits(forecast.file, evidence.wanted)
        if edits:
            question = question_about_guess(cause, edits)
            yield replace(question, text="May the quota be raised? That takes disk and memory.")


def can_be_measured(diagnosis: Diagnosis) -> bool:
    """Tell whether a database is full and all voters are up, so that its keys can be measured."""
    is_full = any(
        finding.rule in FULL and finding.severity.is_bad for finding in diagnosis.findings
    )
    return is_full and diagnosis.quorum.is_complete


async def with_space_forecast(
    diagnosis: Diagnosis, connection: ClusterConnection, run: RepairRun
) -> Diagnosis:
    """Add to the diagnosis of a full database what fills it, and which compaction frees enough.

    Return it unchanged if no database is full, a voter is down, no quota is known, or the keys
    cannot be read.
    """
    fullest = fullest_member(diagnosis.evidence) if can_be_measured(diagnosis) else None
    if fullest is None:
        return diagnosis
    with suppress(EtcdpilotError):
        evidence = await evidence_with_forecast(
            diagnosis.evidence, *fullest, connection.client(), run
        )
        findings = []
        for finding in diagnosis.findings:
            if finding.rule in FULL:
                finding = with_usage(finding, evidence, diagnosis.findings)
            findings.append(finding)
        return replace(diagnosis, evidence=evidence, findings=tuple(findings))
    return diagnosis


def fullest_member(evidence: ClusterEvidence) -> tuple[MemberStatus, int] | None:
    """Return the status and the quota of the member that uses most of its quota.

    Return None if no member with a known quota has answered.
    """
    known = []
    for name, status in statuses_of(evidence).items():
        quota = quota_of(name, status, evidence) or 0
        if quota > 0:
            known.append((status, quota))
    return max(known, key=lambda each: each[0].most_in_use / each[1], default=None)


async def evidence_with_forecast(
    evidence: ClusterEvidence, status: MemberStatus, quota: int, client: CoreClient, run: RepairRun
) -> ClusterEvidence:
    """Add an estimate of the database's size after a mild and after a complete compaction.

    Once this run has made a compaction, its real result counts instead. The keys are read only if
    the space in use is near the quota; otherwise a defragmentation is enough.
    """
    from etcdpilot.observing.keys.compaction import estimate_compaction

    made = [repair.deed for *_, repair in run.attempts.made]
    tried = frozenset(each for each in Compaction if COMPACTIONS[each] in made)
    after = dict.fromkeys(Compaction, status.most_in_use)
    run.full_at = run.full_at or status.revision
    if is_nearly_full(status.most_in_use, quota):  # otherwise a defragmentation is enough
        oldest = await oldest_revision(client)
        kept_from = max(oldest, status.revision - Compaction.OLD_HISTORY.value)
        contents, with_history = await estimate_compaction(client, kept_from, status.most_in_use)
        evidence = replace(evidence, contents=Known(contents))
        done = {each for each in tried if oldest >= run.full_at - each.value}
        after = sizes_after(status.most_in_use, contents, with_history, done, kept_from)
    has_alarm = any(alarm.type is AlarmType.NOSPACE for alarm in active_alarms(evidence))
    forecast = SpaceForecast(quota, status.db_size, after, has_alarm, tried, CONSENT in run.options)
    return replace(evidence, space=forecast)


def sizes_after(
    in_use: int, contents: Contents, with_history: int, done: set[Compaction], kept_from: int
) -> dict[Compaction, int]:
    """Return the expected size of the database in bytes after each kind of compaction.

    The estimates are weighed against `in_use`, etcd's own figure, which also counts half-empty
    pages. A compaction that is `done` frees nothing more.
    """
    mild, whole = min(in_use, with_history), min(in_use, contents.live_bytes)
    has_history = has_much_history(contents, in_use)
    if done or (has_history and kept_from <= 1):  # no revision is left for the mild way
        mild = in_use
    if Compaction.ALL_HISTORY in done:
        whole = in_use
    elif done and not has_history:
        whole = in_use - (with_history - contents.live_bytes)
    return {Compaction.OLD_HISTORY: mild, Compaction.ALL_HISTORY: whole}


def with_usage(
    finding: Finding, evidence: ClusterEvidence, findings: tuple[Finding, ...]
) -> Finding:
    """Add to a finding about a full database what fills it.

    If no compaction helps, advise what does.
    """
    from etcdpilot.diagnosing.quota import way_to_larger_quota

    forecast, fullest = evidence.space, fullest_member(evidence)
    if not (forecast and fullest and isinstance(evidence.contents, Known)):
        return finding
    contents = evidence.contents.value
    why = usage_text(contents, fullest[0].most_in_use)
    if forecast.choice is not None:
        return replace(finding, why=f"{finding.why} {why}")
    left = forecast.after[Compaction.ALL_HISTORY]
    why += f" Without any history, about {size(left)} of {size(forecast.quota)} would stay in use."
    remedy = Remedy(
        way_to_larger_quota(evidence), way_to_fewer_keys(contents, left, forecast.quota)
    )
    return with_judged_steps([replace(finding.instead(remedy), why=why), *findings], evidence)[0]
