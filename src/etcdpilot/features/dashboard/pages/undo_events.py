"""Lists the events of `undo`, and offers to go back behind one, or to cancel an open restore."""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcdpilot.features.dashboard.actions import DashboardAction, ways_on
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import Page, Visit, plan_address
from etcdpilot.features.dashboard.pieces import (
    actions,
    button,
    empty,
    not_yet,
    notice,
    table,
    when,
)
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.undo_events import EventKind
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import unfinished

if TYPE_CHECKING:
    from etcdpilot.console.recovery.undo_events import History

HEAD = ("Event", "Name", "Time", "Revision", "Action")


async def undo_events_page(visit: Visit) -> Page:
    from etcdpilot.console.recovery.undo_events import history_document, history_with_file
    from etcdpilot.workflows.context.kept_copies import kept_copies

    cluster, page = visit.cluster, Page("Undo", [], None, Command("undo --list"))
    chosen = cluster.chosen
    if chosen is not None and not chosen.owns_configuration:
        why = "The dashboard does not reach the hosts that have the kept data. Run undo with --host or --pods."
        page.parts = [("events", empty(why))]
        return page

    async def find_out() -> History:
        # To read a volume takes a pod, and a page that only shows must not create one.
        kept = await kept_copies(cluster.connected(), reads_volumes=False)
        return await history_with_file(chosen or cluster.choose(), kept)

    history = await visit.ask("undo events", find_out, kept=60)
    if history is None or isinstance(history, EtcdpilotError):
        body, page.document = not_yet(history, "The hosts are searched for kept data…", cluster)
    else:
        body, page.document = events_view(visit, history), history_document(history)
    page.parts = [("restore", joined(open_restore_view(visit))), ("events", body)]
    return page


def open_restore_view(visit: Visit) -> Html | None:
    cluster = visit.cluster
    restore = unfinished(StateFolder(cluster.root)) if cluster.root else None
    if restore is None or (cluster.status and cluster.status.change):
        return None
    ways = ways_on(DashboardAction("restore"), restore) if visit.changes else ()
    buttons = [button(text, plan_address(cluster, action)) for text, action in ways]
    what = tag("p", f"The restore of {restore.source.name} is not finished.")
    return notice("warn", what, actions(*buttons))


def events_view(visit: Visit, history: History) -> Html:
    from etcdpilot.console.recovery.undo_events import revision_text, summary_of

    rows: list[list[Content]] = []
    for event in history.events:
        undo: Content = ""
        if visit.changes and event.kind is EventKind.REPLACED and event.source:
            plan = plan_address(visit.cluster, DashboardAction("undo", backup=event.name))
            undo = button("Undo…", plan, "danger", spoken=f"Undo {event.name}: show the plan")
        name = tag("code", event.name)
        rows.append([summary_of(event), name, when(event.time), revision_text(event), undo])
    unsearched = history.kept.unexamined.items()
    return joined(
        [notice("warn", f"Not searched for kept copies: {x}. {why}") for x, why in unsearched],
        table("Events that have kept data, the newest first", HEAD, rows, numbers=("Revision",))
        if rows
        else empty("Nothing to undo: no restore or repair has kept data of this cluster."),
    )
