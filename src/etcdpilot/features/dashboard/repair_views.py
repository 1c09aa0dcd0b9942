"""Shows what a repair has found and done. Its result comes first, then what is left to do."""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcdpilot.console.recovery.copy_table import USED, CopyRow, CopyTable
from etcdpilot.console.recovery.restore_dialog import RESCUE_GAP
from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.fault_causes import data_causes_view
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import plan_address
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    button,
    card,
    error_details,
    label,
    notice,
    paragraphs,
    sign,
    table,
    whole,
    with_code,
)
from etcdpilot.features.dashboard.repair_log import Message, RepairLog, Restored, StepResult
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import ListedCopy, LossReport
from etcdpilot.model.reports.unused_data import short_name
from etcdpilot.model.reports.way_back import WayBack, advice_for
from etcdpilot.model.steps.restore_steps import RESCUED

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.workflows.repair.report import RepairReport

CAPTION = "Copies of the data"
LISTED_COLUMNS = ("Copy", "Kind", "Age", "Revision", "Note")
COMPARED_COLUMNS = ("Copy", "State", "Data", "Age", "Revision", "Raft index", "Note")
NUMBERS = ("Revision", "Raft index")


def result_view(
    report: RepairReport, log: RepairLog, cluster: WatchedCluster, buttons: Html
) -> Html:
    """Show an ended repair: the outcome, the user's tasks, the way back, and the evidence."""
    doubts = [finding for finding in log.of_type(Finding) if not is_cause(finding, report)]
    warnings = [message for message in log.of_type(Message) if message.is_warning]
    return joined(
        outcome_view(report, log, cluster, buttons),
        [notice("warn", fault_view(finding, cluster)) for finding in dict.fromkeys(doubts)],
        [message_view(message, cluster) for message in dict.fromkeys(warnings)],
        tasks_view(report, log, cluster),
        [way_back_view(way, cluster, changes=True) for way in report.ways_back],
        faults_view(report, log),
        copies_table(*log.last_comparison()),
        changes_view(report),
        kept_view(report, log),
    )


def is_cause(finding: Finding, report: RepairReport) -> bool:
    """Tell a cause, perhaps merged for several members, from a doubt about the result."""
    if (finding.rule, finding.where) in report.causes:
        return True
    return not finding.remedy and any(rule == finding.rule for rule, _ in report.causes)


def outcome_view(
    report: RepairReport, log: RepairLog, cluster: WatchedCluster, buttons: Html
) -> Html:
    """Show whether the repair has succeeded, and what it has lost."""
    losses = accepted_losses(log)
    details = [tag("p", sentence) for sentence in (*about_rebuild(report, log), *losses)]
    if report.error is not None:
        kind, sentence = "bad", report.error.what
        details[:0] = error_details(report.error, cluster)
    elif report.unverified:
        kind, sentence = "warn", "The data is replaced, but not verified: no member was started."
        details += [tag("p", f"{name} must show {x}.") for name, x in report.unverified.items()]
    elif report.uncompared and not report.changes:
        kind, sentence = "warn", report.uncompared
    elif not report.changes:
        kind, sentence = "good", "Nothing needs a repair."
    elif losses or report.has_given_up_writes:
        kind, sentence = "warn", "Repaired, with the loss that you accepted."
    elif any(compared.has_uncounted_loss for compared in log.of_type(CopyTable)):
        kind, sentence = "warn", "Repaired, but writes may be lost."
    else:
        kind, sentence = "good", "Repaired."
    return tag(
        "section",
        sign(kind),
        tag("div", tag("p", with_code(sentence), role="status"), details),
        tag("div", buttons, class_="next"),
        class_=f"verdict result {kind}",
        aria_label="Result",
    )


def about_rebuild(report: RepairReport, log: RepairLog) -> list[str]:
    """Say with which copy the cluster continues, and what that lacks, if the repair has ended."""
    compared, loss = log.last_comparison()
    if report.error is not None or not report.changes:
        return []
    sentences = []
    if loss is not None and loss.used:
        sentences.append(f"The cluster continues with the data of {loss.used}.")
        for keys in loss.keys:
            if keys.counts is not None and (keys.counts.lost or keys.counts.changed):
                by_prefix = "; ".join(keys.counts.lines())
                sentences.append(f"Compared with {keys.given_up.name}: {by_prefix}.")
    if compared is not None and compared.conclusion:
        sentences.append(compared.conclusion)
    return sentences


def accepted_losses(log: RepairLog) -> list[str]:
    """List what the restored data is known to lack."""
    losses: list[str] = []
    for restored in log.of_type(Restored):
        if restored.record is not None:
            losses += restored.record.source.accepted_loss
    return losses


def tasks_view(report: RepairReport, log: RepairLog, cluster: WatchedCluster) -> Html | None:
    """Show what the user must still do, such as restarting clients."""
    tasks = [task for restored in log.of_type(Restored) for task in restored.tasks]
    tasks += report.afterwards
    if report.error is None:
        tasks += report.unfinished
    content: list[Content] = [list(paragraphs(task, cluster)) for task in dict.fromkeys(tasks)]
    if report.edits:
        rows = [(edit.key, edit.before or "–", edit.after or "–") for edit in report.edits]
        caption = "Edits of the cluster file that are not applied"
        content.append(table(caption, ("Setting", "Applied", "In the file"), rows))
        content += paragraphs(Remedy("To see their plan:", Command("plan")), cluster)
    return card("What you must do now", content) if content else None


def faults_view(report: RepairReport, log: RepairLog) -> Html | None:
    causes = (finding for finding in log.of_type(Finding) if is_cause(finding, report))
    faults = [tag("p", fault_line(finding)) for finding in dict.fromkeys(causes)]
    data = data_causes_view(log.data_causes())
    title = "What was wrong" if report.error is None else "What it has found"
    return card(title, data, faults) if data or faults else None


def changes_view(report: RepairReport) -> Html | None:
    """Show the changes that were no step of their own, such as an edited file."""
    changes = dict.fromkeys(change for change in report.changes if change not in report.steps)
    items = [tag("li", change) for change in changes]
    return card("What was changed", tag("ul", items, class_="plain")) if items else None


def kept_view(report: RepairReport, log: RepairLog) -> Html | None:
    """Show the paths of the old data and files, the backup, and a new cluster file."""
    kept = list(report.kept)
    for restored in log.of_type(Restored):
        if restored.record is not None:
            kept += restored.record.kept
    places = [(place or "this machine", path) for place, path in dict.fromkeys(kept)]
    if report.backup:
        places.append(("Backup from before the repair", report.backup))
    if report.cluster_file:
        places.append(("Cluster file, for -f", report.cluster_file))
    if not places:
        return None
    items = [tag("li", f"{place}: ", tag("code", path)) for place, path in places]
    gap = notice("warn", RESCUE_GAP) if any(path.endswith(RESCUED) for _, path in kept) else None
    return card("What was kept", tag("ul", items, class_="plain"), gap)


def steps_view(log: RepairLog) -> Html:
    items = [
        tag("li", label("good", step.title))
        if step.has_succeeded
        else tag("li", label("bad", f"{step.title}: failed"))
        for step in log.of_type(StepResult)
    ]
    return card("Steps taken", tag("ol", items, class_="plain")) if items else NOTHING


def fault_line(finding: Finding) -> Html:
    where = None if finding.where == CLUSTER else tag("strong", f"{finding.subject}: ")
    return joined(where, with_code(finding.what), " ", tag("small", finding.rule))


def fault_view(finding: Finding, cluster: WatchedCluster) -> Html:
    why = tag("p", with_code(finding.why), class_="why") if finding.why else None
    return joined(tag("p", fault_line(finding)), why, paragraphs(finding.remedy, cluster))


def message_view(message: Message, cluster: WatchedCluster) -> Html:
    return notice("warn" if message.is_warning else "note", paragraphs(message.text, cluster))


def copies_view(
    compared: CopyTable | None, loss: LossReport | None, cluster: WatchedCluster
) -> Html:
    """Show one table of the copies, and below it what is lost."""
    warnings: list[Content] = []
    if compared is not None:
        warnings += [tag("p", text) for text in (*compared.warnings, compared.conclusion) if text]
    if loss is not None:
        warnings += [list(paragraphs(text, cluster)) for text in loss.consequences()]
    blocks = [tag("div", warning, class_="consequence") for warning in warnings]
    return joined(copies_table(compared, loss), notice("warn", blocks) if blocks else None)


def copies_table(compared: CopyTable | None, loss: LossReport | None) -> Html | None:
    """Prefer the comparison of a recovery, which has read the copies, to the list of a question."""
    if compared is not None and compared.rows:
        rows = [compared_cells(row) for row in compared.rows]
        return table(CAPTION, COMPARED_COLUMNS, rows, numbers=NUMBERS, kind="copies")
    if loss is not None and loss.copies:
        rows = [listed_cells(copy, loss) for copy in loss.shown_copies]
        return table(CAPTION, LISTED_COLUMNS, rows, numbers=NUMBERS, kind="copies")
    return None


def compared_cells(row: CopyRow) -> list[Content]:
    revision = f"≤ {whole(row.revision)}" if row.is_summary else whole(row.revision)
    data = label("bad", row.data) if row.data == "damaged" else row.data
    note: Content = label("good", USED) if row.verdict == USED else row.verdict
    if row.certain_keys is not None or row.doubtful_keys:
        certain = "all" if row.certain_keys is None else whole(row.certain_keys)
        counts = f"Keys: {certain} certain, {whole(row.doubtful_keys)} doubtful"
        note = [note, tag("p", counts, class_="why")]
    return [row.name, row.state, data, row.age, revision, whole(row.raft_index), note]


def listed_cells(copy: ListedCopy, loss: LossReport) -> list[Content]:
    name, kind, age, _, notes = loss.row_of(copy)
    revision = whole(copy.revision) if copy.revision else "unknown"
    return [name, kind, age, revision, label("good", notes) if name == loss.used else notes]


def way_back_view(way: WayBack, cluster: WatchedCluster, *, changes: bool) -> Html:
    """Show the command that undoes a change, and a link to its plan."""
    name = short_name(way.copy.name)
    plan = plan_address(cluster, DashboardAction("undo", backup=name))
    undo = button("Undo…", plan, "danger", spoken=f"Undo {name}: show the plan")
    offered = undo if changes and cluster.is_managed and way.undo else None
    return card("The way back", paragraphs(advice_for([way]), cluster), beside=offered)
