"""Plans: what a change will do, the approval, and how far it is."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from etcdpilot.console.certificates import question_about_clients
from etcdpilot.features.dashboard.actions import DashboardAction, continuation
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import (
    Page,
    address,
    error_view,
    label,
    plan_address,
    quorum_view,
    table,
    when,
)
from etcdpilot.features.dashboard.proposals import PlanForAction, Planner
from etcdpilot.model.advice import Command, rendered
from etcdpilot.model.codec import encode
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.plans.runs import PlanOutline, RecordedPlan, RecordedRun, StepProgress
from etcdpilot.model.units import plural
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.runs import read_run, runs

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

SHOWN = 50
NOT_BEGUN = StepProgress("", datetime(1970, 1, 1, tzinfo=UTC))


# The list


def plans_page(cluster: WatchedCluster, *, changes: bool) -> Page:
    found = list(runs(cluster.root, SHOWN)) if cluster.root else []
    rows = [
        [
            tag("a", run.command, href=run_address(cluster, run)),
            run_label(run),
            when(run.began),
            run.by,
        ]
        for run in found
    ]
    body = (
        table("Changes, the newest first", ("Change", "State", "Began", "By"), rows)
        if rows
        else tag("p", "Nothing was changed yet.")
    )
    apply = DashboardAction("apply")
    fixed = (
        tag("p", tag("a", apply.title, href=plan_address(cluster, apply), class_="button"))
        if changes and cluster.is_managed
        else Html("")
    )
    documents = [run_document(run, cluster) for run in found]
    return Page("Plans", [("runs", body)], documents, Command("journal"), fixed)


def run_address(cluster: WatchedCluster, run: RecordedRun) -> str:
    return address(cluster, f"plans/{run.id}")


def run_label(run: RecordedRun) -> Html:
    if run.running:
        return label("work", "stopping after this step" if run.stop_requested else "running")
    if run.interrupted:
        return label("bad", "interrupted")
    return label("good", "done") if run.succeeded else label("bad", "ended early")


def run_document(run: RecordedRun, cluster: WatchedCluster) -> dict[str, Any]:
    found: dict[str, Any] = encode(run, cluster.selection)
    return found | {"page": run_address(cluster, run)}


# One that was carried out, or is now


def run_page(cluster: WatchedCluster, planner: Planner, name: str, *, changes: bool) -> Page | None:
    run = read_run(cluster.root, name) if cluster.root else None
    if run is None:
        return None
    left = None if run.error else planner.afterwards.get(run.id)
    shown = label("bad", "done, with a problem") if left else run_label(run)
    head = [tag("p", shown, " Began ", when(run.began), f", by {run.by}.", role="status")]
    if run.error is not None:
        what, why, remedy = run.error
        head.append(error_view(EtcdpilotError(what, why=why, remedy=remedy), cluster))
    elif left is not None:
        head.append(error_view(left, cluster))
    if run.interrupted:
        text = "Its process was ended before it had finished. Steps that are done stay done."
        head.append(tag("p", text))
    if run.running and cluster.status is not None:
        head.append(tag("p", "Now: ", quorum_view(cluster.status.quorum)))
    if changes:
        head.append(run_buttons(cluster, run))
    plans = [
        plan_view(cluster, plan.outline, states(plan, run)) for plan in reversed(run.plans)
    ]  # the newest first: it is the one that counts
    body = plans[:1]
    if len(plans) > 1:
        text = "The cluster changed meanwhile. Earlier plans of this change:"
        body += [tag("h2", text), *plans[1:]]
    parts = [("state", joined(head)), ("steps", joined(body))]
    document = run_document(run, cluster)
    if left is not None:
        document["error"] = [left.what, left.why, rendered(left.advice, cluster.selection)]
    return Page(run.command, parts, document, Command.recorded(run.command))


def run_buttons(cluster: WatchedCluster, run: RecordedRun) -> Html:
    if run.running:
        if run.stop_requested:
            return tag("p", "It stops when the current step is done.")
        return tag(
            "form",
            tag("button", "Stop after the current step"),
            method="post",
            action=f"{run_address(cluster, run)}/stop",
        )
    action = None if run.succeeded else continuation(run)
    if action is None:
        return Html("")
    return tag(
        "p",
        tag("a", "Continue: show the plan", href=plan_address(cluster, action), class_="button"),
    )


def states(plan: RecordedPlan, run: RecordedRun) -> Iterator[StepProgress]:
    """For every step; one that began in a run that has ended is not under way any more."""
    for number in range(len(plan.outline.steps)):
        found = plan.progress[number] if number < len(plan.progress) else NOT_BEGUN
        if found.state == "started" and not run.running:
            yield StepProgress("failed" if run.error else "interrupted", found.at, found.waits_for)
        else:
            yield found


# Before it is carried out


def proposal_page(cluster: WatchedCluster, proposal: PlanForAction, *, changes: bool) -> Page:
    action = proposal.action
    command = action.command
    if not changes:
        text = "This dashboard is read-only. To plan changes here, start it with --allow-changes."
        return Page(action.title, [("plan", tag("p", text))], {"error": text}, command, status=403)
    head: list[Content] = []
    if proposal.notice:
        head.append(tag("p", label("warn", f"Nothing was done. {proposal.notice}")))
    if proposal.running:
        head.append(tag("p", label("work", "The plan was approved and begins…"), role="status"))
    elif not proposal.is_ready:
        head.append(
            tag("p", label("work", "Looking at the cluster to make the plan…"), role="status")
        )
    elif proposal.error is not None:
        head.append(error_view(proposal.error, cluster))
    elif proposal.plan is None or not proposal.plan.steps:
        head.append(tag("p", label("good", "There is nothing to do."), role="status"))
    if proposal.plan is not None:
        if proposal.may_be_approved and not proposal.running and proposal.plan.steps:
            head.append(approval(cluster, proposal, proposal.plan))
        head.append(plan_view(cluster, proposal.plan))
    document = {
        "ready": proposal.is_ready,
        "approve": proposal.digest or None,
        "plan": encode(proposal.plan, cluster.selection) if proposal.plan else None,
        "error": rendered(proposal.error.whole, cluster.selection) if proposal.error else None,
    }
    return Page(
        action.title, [("plan", joined(head))], document, command, options_form(cluster, action)
    )


def approval(cluster: WatchedCluster, proposal: PlanForAction, plan: PlanOutline) -> Html:
    hidden = [
        tag("input", type="hidden", name=name, value=value)
        for name, value in (
            ("approve", proposal.digest),
            *((field, getattr(proposal.action, field)) for field in DashboardAction.__slots__),
        )
        if value
    ]
    text = f"Approve and carry out {plural(len(plan.steps), 'step')}"
    confirm = None
    if proposal.action.do == "restore":
        confirm = restore_confirmation(cluster)
    elif proposal.action.do == "rotate-ca" and cluster.root is not None:
        question = question_about_clients(StateFolder(cluster.root)).replace("`", "")
        confirm = tag("p", question) if question else None
    return tag(
        "form",
        hidden,
        confirm,
        tag("button", text, class_="main"),
        method="post",
        action=address(cluster, "plan"),
        class_="approval",
    )


def restore_confirmation(cluster: WatchedCluster) -> Html:
    """As on the command line: everything that was written since the backup is lost."""
    return joined(
        [
            tag("p", "Everything written after this backup will be missing from the cluster."),
            tag("label", f"Type {cluster.name} to confirm", for_="name"),
            tag("input", id="name", name="name", required=True, autocomplete="off"),
        ]
    )


def options_form(cluster: WatchedCluster, action: DashboardAction) -> Html:
    """What an action needs on some clusters: the new host of a member whose machine is gone, or the
    directory of a release on this machine."""
    abilities = cluster.context.wanted.abilities if cluster.context is not None else None
    if action.do == "replace" and (abilities is None or abilities.needs_host):
        name, title, question = "host", "Host of the replacement", "Is the machine gone for good?"
    elif action.do == "upgrade" and abilities is not None and abilities.runs_binaries_in_place:
        name, title, question = "directory", "Directory", f"Where is etcd {action.version}?"
    else:
        return Html("")
    given = {field: getattr(action, field) for field in DashboardAction.__slots__ if field != name}
    hidden = [
        tag("input", type="hidden", name=field, value=value)
        for field, value in given.items()
        if value
    ]
    return tag(
        "form",
        tag("h2", question),
        hidden,
        tag("label", title, for_=name),
        tag("input", id=name, name=name, value=getattr(action, name) or None, autocomplete="off"),
        tag("button", "Show the plan again"),
        method="get",
        action=address(cluster, "plan"),
    )


# The steps


def plan_view(
    cluster: WatchedCluster, plan: PlanOutline, progress: Iterable[StepProgress] = ()
) -> Html:
    known = list(progress) or [NOT_BEGUN] * len(plan.steps)
    items = []
    for step, state in zip(plan.steps, known, strict=True):
        items.append(
            tag(
                "li",
                tag("strong", step.title),
                step_label(state),
                tag("p", f"because {step.reason}") if step.reason else None,
                tag("p", label("work", f"waits for {state.waits_for}"))
                if state.waits_for and state.state == "started"
                else None,
                tag("p", "During this step: ", quorum_view(step.during)),
                class_=f"step {state.state or 'next'}",
                aria_current="step" if state.state == "started" else None,
            )
        )
    before = tag("p", "Before: ", quorum_view(plan.start)) if plan.start.voters else None
    warnings = [
        tag("p", label("warn", rendered(each, cluster.selection))) for each in plan.warnings
    ]
    return joined(
        [warnings, before, tag("ol", items, class_="steps") if items else None, files_view(plan)]
    )


def step_label(state: StepProgress) -> Html | None:
    match state.state:
        case "done":
            return label("good", f"done, {state.seconds:.1f} s")
        case "started":
            return label("work", "under way")
        case "failed":
            return label("bad", "failed")
        case "interrupted":
            return label("bad", "interrupted")
        case "stale":
            return label("warn", "not carried out: the cluster had changed")
        case _:
            return None


def files_view(plan: PlanOutline) -> Html | None:
    if not plan.files:
        return None
    items = [
        tag("li", f"{member}: ", tag("code", path), f" {what}") for member, path, what in plan.files
    ]
    summary = tag("summary", plural(len(plan.files), "file changes", "files change"))
    return tag("details", summary, tag("ul", items), id="files")
