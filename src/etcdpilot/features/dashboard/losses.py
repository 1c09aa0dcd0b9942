"""Shows the copies of the data, what a choice among them loses, and the way back."""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcdpilot.console.recovery.copy_table import USED, CopyRow, CopyTable
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import plan_address
from etcdpilot.features.dashboard.pieces import (
    button,
    card,
    label,
    notice,
    paragraphs,
    table,
    whole,
)
from etcdpilot.model.losses import ListedCopy, LossReport
from etcdpilot.model.reports.kept_copies import short_name
from etcdpilot.model.reports.way_back import advice_for

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.reports.way_back import WayBack

CAPTION = "Copies of the data"
LISTED_COLUMNS = ("Copy", "Kind", "Age", "Revision", "Note")
COMPARED_COLUMNS = ("Copy", "State", "Data", "Age", "Revision", "Raft index", "Note")
NUMBERS = ("Revision", "Raft index")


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
