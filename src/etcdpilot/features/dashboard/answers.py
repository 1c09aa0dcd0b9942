"""Shows the five questions of health, with the answers of `doctor` while those are current."""

from __future__ import annotations

import time
from copy import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.console.findings.diagnosis import QUESTIONS
from etcdpilot.diagnosing.summary.questions import health_answers
from etcdpilot.features.dashboard.clusters import DIAGNOSE_SECONDS
from etcdpilot.features.dashboard.html import Html, tag
from etcdpilot.features.dashboard.pieces import label, local, when, with_code
from etcdpilot.model.findings import HealthQuestion
from etcdpilot.model.reports.health_answers import HealthAnswer, Reply

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.reports.evidence import ClusterEvidence

OLDEST_ANSWER = DIAGNOSE_SECONDS + 30  # by then, an open page has got the next diagnosis
REPLIES = {
    Reply.YES: ("good", "Yes"),
    Reply.NO: ("bad", "No"),
    Reply.NOT_CHECKED: ("note", "Not checked"),
}


def why_not_current(cluster: WatchedCluster) -> str:
    """Say why the last diagnosis proves nothing about the present. Return "" if it does."""
    if cluster.problem is not None:
        return "the cluster cannot be checked from here"
    if cluster.is_repairing:
        return "a repair is running"
    if cluster.undiagnosed is not None:
        return "the last check has failed"
    if cluster.diagnosis is None:
        return "the first check is running"
    if cluster.diagnosed_at is not None and time.time() - cluster.diagnosed_at > OLDEST_ANSWER:
        return "the last check is too old"
    if cluster.present_diagnosis is None:
        return "the cluster has changed since the last check"
    return ""


def with_present_age(evidence: ClusterEvidence) -> ClusterEvidence:
    """Let the newest backup be as old as it is now, as in the key figure on the same page."""
    backups = evidence.backups
    if backups is None or backups.newest is None:
        return evidence
    age = datetime.now(UTC) - backups.newest.taken_at
    return replace(evidence, backups=replace(backups, age=age))


def answers_view(cluster: WatchedCluster) -> Html:
    reason, diagnosis, checked = why_not_current(cluster), cluster.diagnosis, None
    if reason or diagnosis is None:
        answers = dict.fromkeys(HealthQuestion, HealthAnswer.not_checked(reason))
    else:
        answers = health_answers(with_present_age(diagnosis.evidence), diagnosis.findings).answers
        checked = tag("small", "checked at ", when(local(diagnosis.evidence.now.timestamp())))
    # style.css shows this in place of the answers while the page gets no updates.
    offline = tag("p", "Not checked: the dashboard is unreachable.", class_="offline")
    return tag(
        "section",
        tag("div", tag("h2", "Health"), checked, class_="head"),
        tag("dl", [answer_view(question, answer) for question, answer in answers.items()]),
        offline,
        class_="answers",
    )


def answer_view(question: HealthQuestion, answer: HealthAnswer) -> Html:
    kind, word = REPLIES[answer.reply]
    reply = label("warn" if answer.is_in_doubt else kind, f"{word}:")
    return tag(
        "div", tag("dt", QUESTIONS[question]), tag("dd", reply, " ", with_code(answer.reason))
    )
