"""Shows the Repair page: the open question or plan, the running step, or the result."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, cast

from etcdpilot.console.changing.way_back_output import way_back_document
from etcdpilot.features.dashboard.actions import CANCEL_RESTORE, suggested_actions
from etcdpilot.features.dashboard.fault_causes import data_causes_view
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import Page, Visit, address, plan_address
from etcdpilot.features.dashboard.pages.plans_page import ShownStep, plan_view
from etcdpilot.features.dashboard.pieces import (
    actions,
    button,
    card,
    form_field,
    hidden_fields,
    notice,
    paragraphs,
    post_form,
)
from etcdpilot.features.dashboard.repair_log import Message, RepairLog
from etcdpilot.features.dashboard.repair_views import (
    copies_view,
    fault_view,
    message_view,
    result_view,
    steps_view,
)
from etcdpilot.model.advice import is_option, rendered
from etcdpilot.model.errors import Refused, SpecError, StalePlanError
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import NEW_HOST, REPAIR, ManualTask, Question, Repair, Topic
from etcdpilot.model.plans.run_records import outline
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.features.dashboard.page_repairs import PageRepair, RepairPrompt

CONFIRMED_BY_NAME = (Topic.LOST_HOST, Topic.HISTORY, Topic.DATA_LOSS)


def repair_button(cluster: WatchedCluster) -> Html:
    return post_form(address(cluster, "repair"), tag("button", "Repair", class_="main"))


def repair_page(visit: Visit) -> Page:
    cluster, repair = visit.cluster, cast("PageRepair | None", visit.cluster.repair)
    start = repair_button(cluster) if visit.changes and cluster.can_repair else None
    if repair is None:
        idle = joined(tag("p", "No repair is running in this dashboard."), start)
        return Page("Repair", [("idle", idle)], {"state": "idle"}, REPAIR, layout="plan")
    doing, prompt, report, log = repair.doing, repair.prompt, repair.run.report, repair.log
    if prompt is not None and not prompt.answer.done():
        state = "waiting"
        view = joined(reasons_view(log.since_last_step(), cluster), prompt_view(cluster, prompt))
    elif doing:
        state, view = "running", notice("work", tag("p", doing), role="status")
    else:
        state = "done" if report.error is None else "failed"
        back = button("Back to the overview", address(cluster))
        buttons = actions(start if report.error else None, back)
        view = result_view(report, log, cluster, buttons)
    document = {
        "state": state,
        "error": report.error and rendered(report.error.whole, cluster.selection),
        "way_back": [way_back_document(way, cluster.selection) for way in report.ways_back],
    }
    parts = [("state", view), ("log", steps_view(log))]
    return Page("Repair", parts, document, REPAIR, layout="plan")


def reasons_view(log: RepairLog, cluster: WatchedCluster) -> Html:
    """Show what a question or a plan rests on: the cause, the copies, and what would be lost."""
    data_causes = log.data_causes()
    faults = [fault_view(finding, cluster) for finding in log.of_type(Finding)]
    causes = [data_causes_view(data_causes), faults]
    return joined(
        notice("bad", causes) if data_causes or faults else None,
        [message_view(message, cluster) for message in log.of_type(Message)],
        copies_view(*log.last_comparison(), cluster),
    )


def prompt_view(cluster: WatchedCluster, prompt: RepairPrompt) -> Html:
    def form(answer: object, *content: Content) -> Html:
        fields = hidden_fields(prompt=prompt.id, answer=answer)
        return post_form(address(cluster, "repair"), fields, content)

    subject, cancel = prompt.subject, form("no", tag("button", "Cancel"))
    body: Content
    if isinstance(subject, Question):
        answers = [
            notice("note", paragraphs(each.remedy, cluster), cancel_button(each, cluster))
            if isinstance(each, ManualTask)
            else notice("warn", form(number, answer_view(cluster, subject, each, number)))
            for number, each in enumerate(subject.offered)
        ]
        title, _, more = subject.text.partition("\n")
        body = card(title, paragraphs(more, cluster), answers, cancel)
    else:
        plan = outline(subject)
        text = f"Approve and carry out {plural(len(plan.steps), 'step')}"
        approval = form("yes", tag("button", text, class_="main"))
        steps = plan_view(cluster, [plan], [ShownStep(each) for each in plan.steps])
        body = card("Plan", steps, actions(approval, cancel))
    return tag("div", body, id=f"prompt-{prompt.id}")  # an update never reuses its buttons


def cancel_button(task: ManualTask, cluster: WatchedCluster) -> Html | None:
    """Link to the plan that cancels an interrupted restore, if that is what the task advises."""
    if CANCEL_RESTORE not in suggested_actions(task.remedy):
        return None
    return button("Cancel the restore: show the plan", plan_address(cluster, CANCEL_RESTORE))


def answer_view(
    cluster: WatchedCluster, question: Question, answer: Repair, number: int
) -> Iterator[Html]:
    def asking(name: str, title: str) -> Html:
        control = tag("input", name=name, id=f"{name}-{number}", autocomplete="off", required=True)
        return form_field(title, control, f"{name}-{number}")

    yield from paragraphs(answer.label or answer.remedy, cluster)
    if answer.consent.keeps:
        yield tag("p", f"This keeps the data of {', '.join(answer.consent.keeps)}. {answer.loses}")
    if NEW_HOST in answer.options:
        yield asking("host", "New host")
    if question.topic in CONFIRMED_BY_NAME:
        yield asking("name", f"Type {cluster.name} to confirm")
    yield tag("button", "Accept, and show the plan", class_="danger")


def start_or_answer(cluster: WatchedCluster, form: Mapping[str, str]) -> None:
    from etcdpilot.features.dashboard.page_repairs import PageRepair

    if "prompt" not in form:
        if cluster.can_repair and not cluster.is_repairing:
            cluster.repair = repair = PageRepair(cluster)
            repair.start()
        return
    prompt = cluster.repair.prompt if isinstance(cluster.repair, PageRepair) else None
    if prompt is None or prompt.id != form["prompt"] or prompt.answer.done():
        raise StalePlanError("This question is no longer open, so your answer was ignored.")
    if isinstance(prompt.subject, Question) and form.get("answer") != "no":
        prompt.answer.set_result(read_answer(prompt.subject, form, cluster.name))
    elif form.get("answer") == "yes":
        prompt.answer.set_result(None)
    else:
        decline_question(cluster)


def decline_question(cluster: WatchedCluster) -> None:
    """End the repair that waits for an answer, if there is one."""
    prompt = cast("PageRepair", cluster.repair).prompt if cluster.repair else None
    if prompt is not None and not prompt.answer.done():
        prompt.answer.set_exception(Refused("You have cancelled the repair.", code="REF-002"))


def read_answer(question: Question, form: Mapping[str, str], name: str) -> Repair:
    """After an error, the question stays open."""
    offered = {str(number): each for number, each in enumerate(question.offered)}
    answer, host = offered.get(form.get("answer", "")), form.get("host", "").strip()
    again = "Go back, and answer again."
    if not isinstance(answer, Repair):
        raise SpecError("This question has no such answer.", remedy=again)
    if question.topic in CONFIRMED_BY_NAME and form.get("name", "").strip() != name:
        raise Refused(f"You did not type `{name}`.", remedy=again, code="REF-001")
    if NEW_HOST in answer.options and (not host or is_option(host)):
        raise SpecError(f"{host!r} is not a host.", remedy=again)
    return answer.on_host(host)
