"""Turns a diagnosis into the JSON of `doctor` and of the dashboard."""

from typing import Any

from etcdpilot.console.documents import (
    change_document,
    fields_of,
    finding_document,
    next_step_document,
)
from etcdpilot.console.findings.diagnosis_output import answers_of
from etcdpilot.console.shown_advice import selection
from etcdpilot.diagnosing.summary.effects import is_cause_unknown
from etcdpilot.diagnosing.summary.evidence_blocks import member_blocks
from etcdpilot.model.advice import rendered
from etcdpilot.model.json_values import to_json
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.health_answers import HealthAnswers
from etcdpilot.model.selection import Selection

EVENT_FIELDS = ("member", "entry", "meaning", "first", "last", "count", "episodes", "is_over")


def diagnosis_document(diagnosis: Diagnosis, cluster: Selection | None = None) -> dict[str, Any]:
    """Return the JSON of `doctor`. Its commands select `cluster`, or else the present one."""
    return {
        "health": answers_document(answers_of(diagnosis)),
        "running_change": change_document(diagnosis.change),
        "findings": [finding_document(finding, cluster) for finding in diagnosis.findings],
        "is_cause_unknown": is_cause_unknown(diagnosis.findings),
        "evidence": blocks_document(diagnosis.evidence),
        "next_step": next_step_document(diagnosis.next_step, cluster),
        "unchecked": [rendered(each, cluster or selection()) for each in diagnosis.unchecked],
        "last_hour": [fields_of(each, *EVENT_FIELDS) for each in diagnosis.evidence.events],
        "auth_enabled": diagnosis.evidence.auth_enabled,
        "client_paths": [paths_document(x) for x in diagnosis.evidence.members if x.answers],
    }


def blocks_document(evidence: ClusterEvidence) -> list[dict[str, Any]]:
    """Return the JSON of the blocks of evidence, in which nothing is shortened."""
    return [to_json(block, selection()) for block in member_blocks(evidence)]


def answers_document(health: HealthAnswers) -> dict[str, Any]:
    """Return the JSON of the verdict, and of the answers to the five questions of health."""
    questions = {
        question.value: {"answer": each.reply.value, "reason": each.reason, "rules": [*each.rules]}
        for question, each in health.answers.items()
    }
    return {"verdict": health.overall.value, "questions": questions}


def paths_document(member: MemberEvidence) -> dict[str, Any]:
    """Return the JSON of the APIs that a member serves to clients. null: it could not be asked."""
    gateway = v2 = None
    if isinstance(member.gateway, Known):
        answer = member.gateway.value
        gateway = {"state": answer.state.value, "prefix": answer.prefix or None}
    if isinstance(member.v2, Known):
        v2 = member.v2.value.value
    return {
        "member": member.name,
        "grpc_url": member.url,
        "gateway": gateway,
        "v2": v2,
        "failing_urls": [url for url, _ in member.addresses.blocked],
    }
