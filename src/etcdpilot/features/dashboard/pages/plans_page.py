"""Plans: what a change will do, the approval, and how far it is."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import asdict

from etcdpilot.console.changing.way_back_output import way_back_document
from etcdpilot.console.results.certificate_output import question_about_clients
from etcdpilot.features.dashboard.actions import DashboardAction, continuation, ways_on
from etcdpilot.features.dashboard.happenings import run_happening, run_state
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import (
    NoSuchPage,
    Page,
    Visit,
    address,
    link_to,
    plan_address,
)
from etcdpilot.features.dashboard.page_plans import PlanForAction, Planner
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    actions,
    button,
    card,
    error_view,
    hidden_fields,
    label,
    notice,
    paragraphs,
    post_form,
    query_form,
    quorum_view,
    text_field,
    waiting,
    when,
)
from etcdpilot.features.dashboard.repair_views import copies_view, way_back_view
from etcdpilot.features.dashboard.ways_back import ways_back_from
from etcdpilot.model.advice import Command, rendered
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.json_values import to_json
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.plans.run_records import (
    OutlinedStep,
    PlanOutline,
    RecordedPlan,
    RecordedRun,
    StepProgress,
)
from etcdpilot.model.units import briefly, plural
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import unfinished
from etcdpilot.state.runs import read_run

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

NOT_BEGUN = StepProgress("", datetime(1970, 1, 1, tzinfo=UTC))


class ShownStep(NamedTuple):
    step: OutlinedStep
    state: StepProgress = NOT_BEGUN
    note: str = ""


def run_address(cluster: WatchedCluster, run: RecordedRun) -> str:
    return address(cluster, f"plans/{run.id}")


def run_document(run: RecordedRun, cluster: WatchedCluster) -> dict[str, Any]:
    found: dict[str, Any] = to_json(run, cluster.selection)
    return found | {"page": run_address(cluster, run)}


# One that was carried out, or is now


def run_page(cluster: WatchedCluster, planner: Planner, name: str, *, changes: bool) -> Page:
    run = read_run(cluster.root, name) if cluster.root else None
    if run is None:
        raise NoSuchPage("There is no such change.")
    left = None if run.error else planner.afterwards.get(run.id)
    shown = label("bad", "done, with a problem") if left else label(*run_state(run))
    took = f", took {briefly(run.ended - run.began)}" if run.ended else ""
    head = [tag("p", shown, " · began ", when(run.began), f"{took}, by {run.by}", role="status")]
    if run.succeeded and run.command == "restore":
        head.append(tag("p", f"{run_happening(run, cluster).what}."))
    if run.error is not None:
        what, why, remedy = run.error
        head.append(error_view(EtcdpilotError(what, why=why, remedy=remedy), cluster))
    elif left is not None:
        head.append(error_view(left, cluster))
    ways_back = ways_back_from(run, cluster)
    head += (way_back_view(each, cluster, changes=changes) for each in ways_back)
    if run.interrupted:
        text = "Its process died before it finished. Steps that are done stay done."
        head.append(tag("p", text))
    if run.running and cluster.status is not None:
        head.append(tag("p", "Now: ", quorum_view(cluster.status.quorum)))
    if changes:
        head.append(run_buttons(cluster, run))
    parts = [("state", joined(head)), ("steps", run_view(cluster, run))]
    document = run_document(run, cluster)
    document["way_back"] = [way_back_document(each, cluster.selection) for each in ways_back]
    if left is not None:
        document["error"] = [left.what, left.why, rendered(left.advice, cluster.selection)]
    command = Command.recorded(run.command)
    if run.command == "restore" and run.source:
        command = command.plus("{}", run.source)
    return Page(run.command, parts, document, command, layout="plan")


def run_buttons(cluster: WatchedCluster, run: RecordedRun) -> Html:
    if run.running:
        if run.stop_requested:
            return tag("p", "It stops when the current step is done.")
        return post_form(
            f"{run_address(cluster, run)}/stop",
            tag("button", "Stop after the current step"),
            class_="actions",
        )
    if run.succeeded or cluster.root is None:
        return NOTHING
    is_restore = Command.recorded(run.command).verb in RESTORES
    restore = unfinished(StateFolder(cluster.root)) if is_restore else None
    if is_restore and restore is None:  # it was finished or cancelled since
        return NOTHING
    ways = ways_on(continuation(run), restore)
    buttons = [button(text, plan_address(cluster, action), "main") for text, action in ways]
    return actions(*buttons) if buttons else NOTHING


def run_view(cluster: WatchedCluster, run: RecordedRun) -> Html:
    """One list, in the order in which the steps were taken. Steps that a later plan has replaced
    are left out."""
    if not run.plans:
        return NOTHING
    steps: list[ShownStep] = []
    note = ""
    for plan in run.plans:
        was_cut, own = False, list[ShownStep]()
        for step, state in zip(plan.outline.steps, states(plan, run), strict=True):
            if plan is run.plans[-1] or state.state not in ("", "stale"):
                own.append(ShownStep(step, state, "" if own else note))
            else:
                was_cut = True
        steps += own
        note = "The cluster had changed, so the rest was planned again." if was_cut else ""
    return plan_view(cluster, [plan.outline for plan in run.plans], steps)


def states(plan: RecordedPlan, run: RecordedRun) -> Iterator[StepProgress]:
    """For every step; one that began in a run that has ended is not under way any more."""
    for number in range(len(plan.outline.steps)):
        found = plan.progress[number] if number < len(plan.progress) else NOT_BEGUN
        if found.state == "started" and not run.running:
            yield StepProgress("failed" if run.error else "interrupted", found.at, found.waits_for)
        else:
            yield found


# Before it is carried out


async def proposal_page(visit: Visit, proposal: PlanForAction) -> Page:
    """The approval comes last: after the warnings and the steps."""
    cluster, action, plan = visit.cluster, proposal.action, proposal.plan
    if not visit.changes:
        text = "This dashboard is read-only. To plan changes here, start it with --allow-changes."
        return Page(
            action.title,
            [("plan", notice("note", text))],
            {"error": text},
            action.command,
            status=403,
        )
    body: list[Content] = [proposal_state(cluster, proposal)]
    form = loss = NOTHING
    if proposal.read is not None:
        visit.reads.append(proposal.read)
    if plan is not None:
        body.append(plan_view(cluster, [plan], [ShownStep(each) for each in plan.steps]))
        if proposal.may_be_approved and not proposal.running and plan.steps:
            form = approval(cluster, proposal, plan)
    document = {
        "ready": proposal.is_ready,
        "approve": proposal.digest or None,
        "plan": to_json(plan, cluster.selection) if plan else None,
        "error": rendered(proposal.error.whole, cluster.selection) if proposal.error else None,
    }
    if form and action.restores:
        loss = loss_view(cluster, proposal)
    parts = [("plan", joined(body)), ("loss", loss), ("approval", form)]
    return Page(
        action.title, parts, document, action.command, options_form(cluster, action), layout="plan"
    )


def proposal_state(cluster: WatchedCluster, proposal: PlanForAction) -> Content:
    earlier = notice("warn", f"Nothing was done. {proposal.notice}") if proposal.notice else None
    if proposal.running:
        return [earlier, waiting("The plan was approved and is starting…")]
    if not proposal.is_ready:
        return [earlier, waiting("Planning…")]
    if proposal.error is not None:
        return [earlier, error_view(proposal.error, cluster)]
    if proposal.plan is not None and proposal.plan.steps:
        return earlier
    if proposal.plan is not None and proposal.plan.warnings:
        return [earlier, notice("note", "This plan has no steps.", role="status")]
    return [earlier, notice("good", "There is nothing to do.", role="status")]


def loss_view(cluster: WatchedCluster, proposal: PlanForAction) -> Html:
    """Show what a restore costs, from the comparison that the command shows too."""
    copies = copies_view(None, proposal.loss, cluster)
    if proposal.action.do == "undo" or not proposal.action.backup:
        return copies
    lost = "Everything written after this backup will be missing from the cluster."
    link = link_to(cluster, "backup", name=proposal.action.backup)
    some = button("Compare, and bring back only some keys", link)
    warning = notice("bad", tag("p", tag("strong", lost)), some)
    return joined(warning, copies)


def approval(cluster: WatchedCluster, proposal: PlanForAction, plan: PlanOutline) -> Html:
    action, confirm = proposal.action, None
    if action.restores:
        name = text_field("name", f"Type {cluster.name} to confirm", required=True)
        confirm = joined(tag("p", tag("strong", proposal.question)), name)
    elif action.do == "rotate-ca" and cluster.root is not None:
        question = question_about_clients(cluster.root).replace("`", "")
        confirm = notice("warn", question) if question else None
    text = f"Approve and carry out {plural(len(plan.steps), 'step')}"
    return post_form(
        address(cluster, "plan"),
        hidden_fields(approve=proposal.digest, **asdict(action)),
        confirm,
        tag("button", text, class_="main danger" if action.is_dangerous else "main"),
        class_="approval",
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
        return NOTHING
    form = query_form(
        address(cluster, "plan"),
        hidden_fields(**asdict(action) | {name: ""}),
        text_field(name, title, value=getattr(action, name) or None),
        tag("button", "Show the plan again"),
    )
    return card(question, form)


# The steps


def plan_view(
    cluster: WatchedCluster, plans: Sequence[PlanOutline], steps: Sequence[ShownStep]
) -> Html:
    """The quorum and the reason are shown where they change."""
    items, quorum, reason = [], plans[0].start, ""
    for step, state, note in steps:
        # A member that is started counts only afterwards.
        during = quorum if step.during.answering > quorum.answering else step.during
        is_waiting = state.waits_for and state.state == "started"
        items.append(
            tag(
                "li",
                tag("p", label("note", note)) if note else None,
                tag("strong", step.title),
                step_label(state),
                tag("p", f"because {step.reason}") if step.reason not in ("", reason) else None,
                tag("p", label("work", f"waits for {state.waits_for}")) if is_waiting else None,
                tag("p", "During this step: ", quorum_view(during)) if during != quorum else None,
                tag("p", "After it: ", quorum_view(step.after)) if step.after != during else None,
                class_=f"step {state.state or 'next'}",
                aria_current="step" if state.state == "started" else None,
            )
        )
        quorum, reason = step.after, step.reason
    start = plans[0].start
    warnings = dict.fromkeys(each for plan in plans for each in plan.warnings)
    return joined(
        [notice("warn", list(paragraphs(each, cluster))) for each in warnings],
        tag("p", "Before: ", quorum_view(start)) if start.voters else None,
        tag("ol", items, class_="steps") if items else None,
        files_view(list(dict.fromkeys(each for plan in plans for each in plan.files))),
    )


def step_label(state: StepProgress) -> Html | None:
    labels = {
        "done": label("good", f"done, {state.seconds:.1f} s"),
        "started": label("work", "under way"),
        "failed": label("bad", "failed"),
        "interrupted": label("bad", "interrupted"),
        "stale": label("warn", "not carried out: the cluster had changed"),
    }
    return labels.get(state.state)


def files_view(files: Sequence[tuple[str, str, str]]) -> Html | None:
    if not files:
        return None
    items = [
        tag("li", f"{member}: ", tag("code", path), f" {what}") for member, path, what in files
    ]
    summary = tag("summary", f"Changes in {plural(len(files), 'file')}")
    return tag("details", summary, tag("ul", items), id="files")
