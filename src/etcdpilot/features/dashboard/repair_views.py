"""Shows what a repair has found and done. Its result comes first, then what is left to do."""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcdpilot.console.recovery.copy_table import CopyTable
from etcdpilot.console.recovery.restores import RESCUE_GAP
from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.features.dashboard.causes import data_causes_view
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.losses import copies_table, way_back_view
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    card,
    error_details,
    label,
    notice,
    paragraphs,
    sign,
    table,
    with_code,
)
from etcdpilot.features.dashboard.repair_log import Message, RepairLog, Restored, StepResult
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.steps.restore_steps import RESCUED

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.workflows.repair.report import RepairReport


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
