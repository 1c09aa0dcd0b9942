"""Is the cluster fine, and what is to be done now?"""

import time
from collections.abc import Sequence
from copy import replace
from datetime import UTC, datetime
from typing import Any

from etcdpilot.console.documents import status_document
from etcdpilot.console.findings.diagnosis_json import diagnosis_document
from etcdpilot.console.findings.diagnosis_output import QUESTIONS
from etcdpilot.console.results.maintenance_output import problem_document
from etcdpilot.diagnosing.members.running_change_findings import other_faults
from etcdpilot.diagnosing.summary.five_questions import health_answers
from etcdpilot.features.dashboard import verdict_wording
from etcdpilot.features.dashboard.charts import HOUR, asked_period
from etcdpilot.features.dashboard.clusters import DIAGNOSE_SECONDS, WatchedCluster
from etcdpilot.features.dashboard.fault_causes import causes_view
from etcdpilot.features.dashboard.finding_rows import (
    evidence_view,
    finding_cards,
    plan_button,
    problem_cards,
)
from etcdpilot.features.dashboard.happenings import happening_document, happenings, last_events_view
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import Page, Visit, address, badness
from etcdpilot.features.dashboard.member_charts import charts_view, recollect, spans_view
from etcdpilot.features.dashboard.member_rows import member_documents, members_table
from etcdpilot.features.dashboard.pages.repair_page import repair_button
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    button,
    command_box,
    error_details,
    error_view,
    label,
    local,
    notice,
    paragraphs,
    quorum_view,
    sign,
    table,
    waiting,
    when,
    with_code,
)
from etcdpilot.features.dashboard.verdict_wording import judged, key_figures, verdict
from etcdpilot.model.advice import Command, Remedy, rendered
from etcdpilot.model.findings import HealthQuestion, Severity
from etcdpilot.model.next_step import REPAIR, is_repairable
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.health_answers import HealthAnswer, Reply

CHARTS = ("fsync", "read", "requests", "size", "cpu", "memory")
LAST_EVENTS = 9

OLDEST_ANSWER = DIAGNOSE_SECONDS + 30  # by then, an open page has got the next diagnosis
REPLIES = {
    Reply.YES: ("good", "Yes"),
    Reply.NO: ("bad", "No"),
    Reply.NOT_CHECKED: ("note", "Not checked"),
}


def clusters_page(clusters: Sequence[WatchedCluster]) -> Page:
    """One row for each cluster, the worst first."""
    rows = []
    for each in sorted(clusters, key=lambda each: (-badness(each), each.name)):
        kind, sentence, _ = verdict(each)
        link = tag("a", each.name, href=address(each))
        rows.append([link, label(kind, sentence), *(x.lead + x.value for x in key_figures(each))])
    head = ("Cluster", "State", *(each.title for each in key_figures(clusters[0])))
    documents = [{"name": x.name, "page": address(x), **health_document(x)} for x in clusters]
    return Page("Clusters", [("clusters", table("All clusters", head, rows))], documents)


async def overview_page(visit: Visit) -> Page:
    cluster = visit.cluster
    found = await recollect(cluster, await asked_period(visit, longest=HOUR, most=120))
    events = await happenings(cluster, most=LAST_EVENTS)
    status, diagnosis = judged(cluster), cluster.diagnosis
    document = {
        **health_document(cluster),
        "numbers": {each.title: each.value for each in key_figures(cluster)},
        "members": member_documents(cluster),
        "events": [happening_document(each) for each in events],
        "status": status_document(status, cluster.selection) if status else None,
        "diagnosis": diagnosis_document(diagnosis, cluster.selection) if diagnosis else None,
        "open_problems": [
            problem_document(each, cluster.selection)
            for each in (*cluster.open_problems.errors, *cluster.open_problems.warnings)
        ],
        "diagnosis_is_current": cluster.present_diagnosis is not None,
    }
    parts = [
        ("verdict", joined(verdict_view(cluster, changes=visit.changes), file_view(cluster))),
        ("members", members_table(cluster)),
        ("numbers", numbers_view(cluster)),
        ("answers", answers_view(cluster)),
        ("findings", findings_view(cluster, changes=visit.changes)),
        ("charts", joined(spans_view(visit, "Charts", ""), charts_view(cluster, found, CHARTS))),
        ("events", last_events_view(cluster, events)),
    ]
    return Page("Overview", parts, document, Command("doctor"), layout="overview")


def health_document(cluster: WatchedCluster) -> dict[str, Any]:
    """The verdict and the key figures, as numbers and times."""
    kind, sentence, _ = verdict(cluster)
    status = cluster.status if cluster.problem is None else None
    forecast, expiry = (
        verdict_wording.quota_forecast(cluster),
        verdict_wording.first_expiry(cluster),
    )
    return {
        "state": sentence,
        "health": {"good": "good", "work": "checking", "warn": "warning", "bad": "bad"}[kind],
        "seen_at": datetime.fromtimestamp(cluster.status_at, UTC) if cluster.status_at else None,
        "has_quorum": status.quorum.holds if status else None,
        "failures_tolerated": max(0, status.quorum.tolerance) if status else None,
        "last_backup_at": verdict_wording.last_backup(cluster),
        "certificate_expires_at": expiry[0] if expiry else None,
        "db_size": verdict_wording.largest_size(cluster),
        "quota": verdict_wording.quota_of(cluster),
        "days_until_quota": forecast.days if forecast and forecast.time_left else None,
    }


def verdict_view(cluster: WatchedCluster, *, changes: bool) -> Html:
    status = cluster.status
    kind, sentence, _ = verdict(cluster)
    more: list[Content] = []
    if cluster.problem is not None:
        more = [*error_details(cluster.problem, cluster)]
    elif status is not None and status.quorum.voters:
        known = [f"etcd {status.version}" if status.version else ""]
        known += [f"leader {status.leader}" if status.leader else ""]
        known += [f"revision {status.revision:,}" if status.revision else ""]
        voters = quorum_view(status.quorum, names_outage=False)
        more = [tag("p", voters, [f" · {each}" for each in known if each])]
    return tag(
        "section",
        sign(kind),
        tag("div", tag("p", with_code(sentence), role="status"), cause_view(cluster), more),
        next_step(cluster, changes=changes) if cluster.problem is None else None,
        class_=f"verdict {kind}",
        aria_label="Verdict",
    )


def cause_view(cluster: WatchedCluster) -> Content:
    diagnosis = cluster.present_diagnosis
    if diagnosis is None or not diagnosis.is_bad or cluster.problem is not None:
        return None
    if not other_faults(diagnosis.findings):  # the verdict names the running change
        return None
    step, text = diagnosis.next_step, causes_view(diagnosis)
    if step is None or is_repairable(step):
        return text
    task = tag("details", tag("summary", "What to do"), paragraphs(step.remedy, cluster), id="task")
    return [text, task]


def file_view(cluster: WatchedCluster) -> Html | None:
    if cluster.bad_file is None:
        return None
    meanwhile = tag("p", "Until it is corrected, the dashboard uses its last valid version.")
    what = tag("p", tag("strong", with_code(cluster.bad_file.what)))
    return notice("warn", what, error_details(cluster.bad_file, cluster), meanwhile)


def next_step(cluster: WatchedCluster, *, changes: bool) -> Html | None:
    """Offer `repair`. What it cannot do is in the findings, with hosts and conditions."""
    if cluster.is_repairing:
        return tag(
            "div",
            button("Show the running repair", address(cluster, "repair"), "main"),
            class_="next",
        )
    if cluster.status is not None and cluster.status.change is not None:  # it holds the lock
        return None
    if cluster.status is not None and cluster.status.is_missing and cluster.is_managed:
        build = Command("apply")
        plan = plan_button(Remedy(build), cluster) if changes else None
        box = command_box(build.line(cluster.selection))
        return tag("div", tag("p", "To build it:"), box, plan, class_="next")
    diagnosis = cluster.present_diagnosis  # nobody waits for it: a repair makes its own
    if not (is_repairable(diagnosis.next_step) if diagnosis else verdict(cluster).kind == "bad"):
        return None
    if changes and cluster.can_repair:
        return tag(
            "div", repair_button(cluster), tag("p", "It shows its plan first."), class_="next"
        )
    return tag("div", command_box(REPAIR.line(cluster.selection)), class_="next")


def numbers_view(cluster: WatchedCluster) -> Html:
    tiles = [
        tag(
            "a",
            tag("span", each.title),
            tag(
                "strong",
                sign(each.kind) if each.kind in ("bad", "warn") else None,
                each.lead + each.value,
            ),
            tag("small", each.note),
            href=address(cluster, each.place),
            class_=each.kind,
        )
        for each in key_figures(cluster)
    ]
    return tag("div", tiles, class_="numbers")


def findings_view(cluster: WatchedCluster, *, changes: bool) -> Html:
    heading = tag("h2", "Findings", id="findings")
    diagnosis, findings = cluster.present_diagnosis, verdict_wording.findings_of(cluster)
    if cluster.problem is not None:
        return NOTHING
    if cluster.undiagnosed is not None:
        return joined(heading, error_view(cluster.undiagnosed, cluster))
    if diagnosis is None:
        return joined(heading, waiting("The cluster is being examined…"))
    further = verdict_wording.further_problems(cluster)
    cards = [problem_cards(further, cluster), finding_cards(findings, cluster, changes=changes)]
    if diagnosis.is_bad:  # it may explain why the maintenance has failed
        cards.reverse()
    unchecked = [tag("li", with_code(rendered(x, cluster.selection))) for x in diagnosis.unchecked]
    only_notes = all(each.severity is Severity.INFO for each in findings)
    worries = [
        notice(
            "warn",
            f"{x.worry[0].upper()}{x.worry[1:]}. ",
            tag("a", "Details", href=address(cluster, x.place)),
        )
        for x in key_figures(cluster)
        # Beside warnings of `doctor`, only the forecast is news.
        if x.worry and x.kind in ("bad", "warn") and (x.place == "space" or only_notes)
    ]
    summary = tag("summary", f"Not checked: {len(unchecked)}")
    return joined(
        heading,
        [worries, cards]
        if findings or further
        else worries or tag("p", label("good", "Nothing is wrong.")),
        evidence_view(cluster),
        tag("details", summary, tag("ul", unchecked), id="unchecked") if unchecked else None,
    )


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
