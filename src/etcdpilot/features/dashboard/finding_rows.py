"""Findings as rows that open: one for each cause, with its members and its consequences."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.diagnosing.summary.evidence_blocks import member_blocks
from etcdpilot.features.dashboard.actions import CANCEL_RESTORE, WITHOUT_HOSTS, suggested_actions
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import hash_of, member_address, plan_address
from etcdpilot.features.dashboard.pieces import button, paragraphs, sign, with_code
from etcdpilot.features.dashboard.verdict_wording import title_of
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.codes.codes import EXPLANATIONS
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import is_repairable
from etcdpilot.model.reports.finding_groups import FindingGroup, folded
from etcdpilot.model.reports.member_blocks import alike_blocks, block_lines
from etcdpilot.model.reports.member_blocks import title_of as title_of_blocks
from etcdpilot.model.reports.upkeep_tasks import OpenProblem, Trouble
from etcdpilot.model.units import time_text

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

KINDS = {"critical": "bad", "error": "bad", "warning": "warn", "info": "note"}


def finding_cards(findings: Iterable[Finding], cluster: WatchedCluster, *, changes: bool) -> Html:
    cards = [finding_card(each, cluster, changes=changes) for each in folded(list(findings))]
    return tag("ul", cards, class_="findings")


def finding_card(group: FindingGroup, cluster: WatchedCluster, *, changes: bool) -> Html:
    findings = group.alike
    rule, severity = findings[0].rule, findings[0].severity.value
    title = title_of(findings[0])
    diagnosis = cluster.present_diagnosis
    advice = (diagnosis.advice_for(each) if diagnosis else Remedy(each.remedy) for each in findings)
    remedies = dict.fromkeys(filter(None, advice))
    places = ", ".join(dict.fromkeys(each.where for each in findings if each.where != CLUSTER))
    accepted = {each.key for each in cluster.open_problems.accepted}
    remark = ", accepted" if Trouble.of(findings[0]).key in accepted else ""
    row = [
        sign(KINDS[severity], severity),
        tag("h3", with_code(title)),
        tag("small", f"{places} {rule}{remark}"),
    ]
    if cluster.diagnosis and is_repairable(cluster.diagnosis.next_step):
        changes = False  # the banner has the one button
    details = tag(
        "details",
        tag("summary", row),
        tag("ul", list(statements(findings + group.consequences, cluster)), class_="statements"),
        [tag("p", with_code(x), class_="why") for x in dict.fromkeys(x.why for x in findings) if x],
        [
            [list(paragraphs(each, cluster)), plan_button(each, cluster) if changes else None]
            for each in remedies
        ],
        explanation_view(findings, cluster),
        id=f"finding-{hash_of(joined(rule, places))}",
    )
    return tag("li", details, class_=KINDS[severity])


def evidence_view(cluster: WatchedCluster, member: str = "") -> Html | None:
    """Show the blocks of evidence as `doctor` does: all of them, or that of one member."""
    diagnosis = cluster.present_diagnosis
    if diagnosis is None:
        return None
    blocks = [each for each in member_blocks(diagnosis.evidence) if member in ("", each.member)]
    views = []
    for alike in alike_blocks(blocks):
        lines = block_lines(alike[0], None)[1:]
        if lines:
            views.append([tag("h3", title_of_blocks(alike)), tag("pre", "\n".join(lines))])
    return tag("div", views, id="evidence") if views else None


def problem_cards(problems: Sequence[OpenProblem], cluster: WatchedCluster) -> Html | None:
    cards = [problem_card(each, cluster) for each in problems]
    return tag("ul", cards, class_="findings") if cards else None


def problem_card(problem: OpenProblem, cluster: WatchedCluster) -> Html:
    trouble, severity = problem.trouble, problem.trouble.severity.value
    title = (
        EXPLANATIONS[trouble.code].title
        if trouble.is_finding and trouble.code in EXPLANATIONS
        else trouble.what
    )
    row = [sign(KINDS[severity], severity), tag("h3", with_code(title)), tag("small", "upkeep")]
    history = f"Open since {time_text(problem.since)}, last seen {time_text(problem.last_seen)}."
    if not problem.is_confirmed:
        history += " It could not be checked since."
    again = Remedy(
        f"{history} To check it now:", Command("upkeep run --only {}", problem.task.value)
    )
    what = "" if title == trouble.what else trouble.what
    details = tag(
        "details",
        tag("summary", row),
        list(paragraphs(Remedy(what, trouble.why, trouble.remedy, again), cluster)),
        id=f"problem-{hash_of(joined(trouble.key))}",
    )
    return tag("li", details, class_=KINDS[severity])


def statements(findings: Sequence[Finding], cluster: WatchedCluster) -> Iterator[Html]:
    """Members of which the same is said share a line."""
    names = {row.name for row in cluster.status.members} if cluster.status else set()
    for what in dict.fromkeys(each.what for each in findings):
        places: list[Content] = []
        for where in (x.where for x in findings if x.what == what and x.where != CLUSTER):
            place = (
                tag("a", where, href=member_address(cluster, where)) if where in names else where
            )
            places += [", ", place] if places else [place]
        yield tag("li", [tag("strong", places), ": "] if places else None, with_code(what))


def explanation_view(findings: Sequence[Finding], cluster: WatchedCluster) -> Html | None:
    rule = findings[0].rule
    explanation = EXPLANATIONS.get(rule)
    if explanation is None:
        return None
    details = dict.fromkeys((*(x for each in findings for x in each.details), *explanation.details))
    return tag(
        "div",
        tag("p", tag("strong", f"What {rule} means")),
        list(paragraphs(explanation.meaning, cluster)),
        tag("p", with_code(explanation.matters)),
        tag("ul", [tag("li", with_code(each)) for each in details]) if details else None,
        class_="why",
    )


def plan_button(remedy: Advice, cluster: WatchedCluster) -> Html | None:
    """A link to the plan of what a remedy suggests first, and one to cancel a restore."""
    links = []
    for action in suggested_actions(remedy):
        address = plan_address(cluster, action)
        if action == CANCEL_RESTORE:
            links.append(button("Cancel the restore: show the plan", address))
        elif cluster.is_managed or action.do in WITHOUT_HOSTS:
            links.append(button("Show the plan", address, spoken=f"Show the plan: {action.title}"))
    return joined(links) if links else None
