"""What changed, and when: plans, leaders, alarms, backups and certificates on one axis above the
graphs."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict
from datetime import datetime
from itertools import pairwise
from typing import TYPE_CHECKING

from etcdpilot.features.dashboard.changes import Happening
from etcdpilot.features.dashboard.charts import Axis, line_graph, marks
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import Page, address, label, table
from etcdpilot.features.dashboard.pages.plans import run_address
from etcdpilot.model.advice import Command
from etcdpilot.model.units import plural, size
from etcdpilot.state.runs import runs

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

SPANS = ((1, "1 hour"), (6, "6 hours"), (24, "1 day"), (168, "1 week"), (720, "30 days"))
SHOWN = 200


def timeline_page(cluster: WatchedCluster, hours: int) -> Page:
    end = time.time()
    axis = Axis(end - hours * 3600, end)
    found = sorted(
        (each for each in happenings(cluster) if each.at >= axis.begin),
        key=lambda each: each.at,
        reverse=True,
    )[:SHOWN]
    numbered = list(enumerate(reversed(found), 1))
    drawn = [(each.at, str(number), each.bad) for number, each in numbered]
    parts = [
        (
            "events",
            marks(f"{len(found)} events in this time, which the table below names", drawn, axis),
        ),
        ("graphs", graphs(cluster, axis)),
        ("table", events_table(list(reversed(numbered)))),
    ]
    page = Page("Timeline", parts, [asdict(each) for each in found], Command("journal"))
    page.before = spans(cluster, hours)
    return page


def spans(cluster: WatchedCluster, hours: int) -> Html:
    links = [
        tag(
            "a",
            title,
            href=f"{address(cluster, 'timeline')}?hours={span}",
            aria_current="true" if span == hours else None,
        )
        for span, title in SPANS
    ]
    return tag("nav", links, aria_label="Time to show")


def events_table(found: list[tuple[int, Happening]]) -> Html:
    if not found:
        return tag("p", "Nothing was changed in this time, as far as this dashboard has seen.")
    rows: list[list[Content]] = []
    for number, each in found:
        at = datetime.fromtimestamp(each.at).astimezone()
        what = tag("a", each.what, href=each.page) if each.page else each.what
        rows.append(
            [
                f"{number}",
                tag("time", f"{at:%Y-%m-%d %H:%M:%S}", datetime=at.isoformat()),
                label("bad" if each.bad else "note", each.kind),
                what,
            ]
        )
    return table("What happened, the newest first", ("Number", "When", "Kind", "What"), rows)


def graphs(cluster: WatchedCluster, axis: Axis) -> Html:
    """The size of the database, and how much is written."""
    samples = [each for each in cluster.samples.taken if each.at >= axis.begin]
    if len(samples) < 2:
        return tag("p", "Graphs begin when this dashboard has looked at the cluster for a while.")
    writes = [
        (later.at, max(0.0, (later.revision - one.revision) / (later.at - one.at)))
        for one, later in pairwise(samples)
    ]
    return joined(
        [
            tag("h2", "Revisions per second"),
            line_graph("Revisions per second over time", writes, axis, str, height=140),
            tag("h2", "Size of the largest database"),
            line_graph(
                "Size of the largest database over time",
                [(each.at, each.size) for each in samples],
                axis,
                size,
                height=140,
            ),
        ]
    )


def happenings(cluster: WatchedCluster) -> Iterator[Happening]:
    yield from cluster.watchbook.noticed
    for run in runs(cluster.root) if cluster.root else ():
        bad = run.interrupted or run.error is not None
        yield Happening(run.began.timestamp(), "plan", run.command, bad, run_address(cluster, run))
    for backup in cluster.backups.backups if cluster.backups else ():
        what = f"of revision {backup.revision}, {size(backup.size)}"
        yield Happening(backup.taken_at.timestamp(), "backup", what)
        if backup.proved_at:
            what = f"of revision {backup.revision} was restored in a test"
            yield Happening(backup.proved_at.timestamp(), "backup", what)
    rows = cluster.certificates.rows if cluster.certificates else ()
    issued = Counter(row.facts.not_before for row in rows if row.facts is not None)
    for at, number in issued.items():
        what = f"{plural(number, 'certificate')} became valid"
        page = address(cluster, "certificates")
        yield Happening(at.timestamp(), "certificate", what, page=page)
