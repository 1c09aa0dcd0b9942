"""Shows what a question about a loss rests on."""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcdpilot.features.dashboard.html import Html, joined, tag
from etcdpilot.features.dashboard.pieces import notice, paragraphs, table
from etcdpilot.model.losses import LossReport

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

HEAD = ("Copy", "Kind", "Age", "Revision", "Note")


def loss_view(loss: LossReport, cluster: WatchedCluster) -> Html:
    parts = []
    if loss.causes and not loss.follows_table:
        parts.append(notice("bad", [tag("p", each.sentence) for each in loss.causes]))
    if loss.copies and not loss.follows_table:
        rows = map(loss.row_of, loss.shown_copies)
        parts.append(table("Copies of the data", HEAD, rows, numbers=("Revision",)))
    parts += [notice("warn", list(paragraphs(each, cluster))) for each in loss.consequences()]
    return joined(parts)
