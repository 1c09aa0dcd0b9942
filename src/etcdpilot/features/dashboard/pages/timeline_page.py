"""What changed, and when: all charts, and the events of the same time."""

from collections.abc import Sequence

from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.charts import asked_period
from etcdpilot.features.dashboard.happenings import (
    happening_document,
    happening_text,
    happening_time,
    happenings,
    run_happening,
)
from etcdpilot.features.dashboard.history import DAY
from etcdpilot.features.dashboard.html import Html, joined, tag
from etcdpilot.features.dashboard.layout import Page, Visit, address, link_to, plan_address
from etcdpilot.features.dashboard.member_charts import (
    charts_view,
    readings_document,
    recollect,
    spans_view,
)
from etcdpilot.features.dashboard.noticed_changes import Happening
from etcdpilot.features.dashboard.pages.plans_page import run_document
from etcdpilot.features.dashboard.pieces import (
    actions,
    button,
    empty,
    query_form,
    table,
    text_field,
)
from etcdpilot.model.advice import Command

SHOWN = 100
PERIOD = ("hours", "minutes", "from", "until")


async def timeline_page(visit: Visit) -> Page:
    cluster = visit.cluster
    await cluster.list_backups(is_update=visit.is_update)
    found = await recollect(cluster, await asked_period(visit, longest=DAY, most=180))
    skipped = visit.number("skip")
    listed = found.events
    if not any(map(visit.text, PERIOD)):  # plans and backups may be older than the history
        listed = await happenings(cluster, found.period.now - DAY)
    events = listed[skipped : skipped + SHOWN]
    parts = [
        ("graphs", joined(spans_view(visit, "Charts", "timeline"), charts_view(cluster, found))),
        ("table", events_table(visit, events, len(listed))),
    ]
    document = [happening_document(each) for each in events]
    page = Page("Timeline", parts, document, Command("journal"), layout="timeline")
    page.buttons = actions(period_form(visit), button("Only plans", address(cluster, "plans")))
    return page


def plans_page(visit: Visit) -> Page:
    """Show only the plans of the timeline, however old they are."""
    cluster, apply = visit.cluster, DashboardAction("apply")
    runs = cluster.runs()[:SHOWN]
    events = events_table(visit, [run_happening(run, cluster) for run in runs], len(runs))
    documents = [run_document(run, cluster) for run in runs]
    page = Page("Plans", [("table", events)], documents, Command("journal"))
    if visit.changes and cluster.is_managed:
        page.buttons = button(apply.title, plan_address(cluster, apply))
    return page


async def history_document(visit: Visit) -> object:
    """The numbers behind the charts."""
    period = await asked_period(visit, longest=DAY)
    return readings_document(await recollect(visit.cluster, period, visit.text("name")))


def period_form(visit: Visit) -> Html:
    return query_form(
        address(visit.cluster, "timeline"),
        text_field(
            "from", "From", value=visit.text("from"), placeholder="14:05, or 2h", required=True
        ),
        text_field("until", "Until", value=visit.text("until"), placeholder="now"),
        tag("button", "Show"),
        class_="inline flat",
    )


def events_table(visit: Visit, events: Sequence[Happening], number: int) -> Html:
    if not events:
        return empty("No event is known in this time.")
    cluster, following = visit.cluster, visit.number("skip") + SHOWN
    rows = [[happening_time(cluster, each), happening_text(each)] for each in events]
    same = {name: visit.text(name) for name in PERIOD}
    older = button("Older events", link_to(cluster, "timeline", **same, skip=following))
    listed = table(f"Events ({number:,}), the newest first", ("Time", "Event"), rows, kind="list")
    return joined(listed, actions(older) if number > following else None)
