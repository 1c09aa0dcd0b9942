"""All events of a cluster: those of the history, and plans, backups and certificates."""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from etcdpilot.features.dashboard.changes import Happening
from etcdpilot.features.dashboard.history import MOST_EVENTS
from etcdpilot.features.dashboard.html import Html, tag
from etcdpilot.features.dashboard.layout import address, link_to
from etcdpilot.features.dashboard.pieces import card, local, sign
from etcdpilot.model.plans.runs import RecordedRun
from etcdpilot.model.units import plural, size, time_text

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

AROUND_SECONDS = 300


async def happenings(
    cluster: WatchedCluster, begin: float = 0, end: float = math.inf, most: int = MOST_EVENTS
) -> list[Happening]:
    """The newest first."""

    def collect() -> list[Happening]:
        others = (each for each in not_in_history(cluster) if begin <= each.at <= end)
        found = [*cluster.writer.history.events(begin, end, most), *others]
        return sorted(found, key=lambda each: -each.at)[:most]

    return await asyncio.to_thread(collect)


def not_in_history(cluster: WatchedCluster) -> Iterator[Happening]:
    yield from (run_happening(run, cluster) for run in cluster.runs())
    for backup in cluster.backups.backups if cluster.backups else ():
        page = link_to(cluster, "backup", name=backup.name.partition("/")[2])
        what = f"Backup of revision {backup.revision:,}"
        taken = backup.taken_at.timestamp()
        yield Happening(taken, "backup", f"{what}, {size(backup.size)}", page=page)
        if backup.proved_at:
            proved = backup.proved_at.timestamp()
            yield Happening(proved, "backup", f"{what} was restored in a test", page=page)
    yield from issued_certificates(cluster)


def run_state(run: RecordedRun) -> tuple[str, str]:
    """Return the kind of its label, and the word that all pages use."""
    if run.running:
        return "work", "stopping after this step" if run.stop_requested else "running"
    if run.interrupted:
        return "bad", "interrupted"
    return ("good", "done") if run.succeeded else ("bad", "failed")


def run_happening(run: RecordedRun, cluster: WatchedCluster) -> Happening:
    kind, state = run_state(run)
    steps = [step for plan in run.plans for step in plan.outline.steps]
    names = tuple(sorted({name for step in steps for name in step.hosts}))
    what = f"Plan: {run.command}" + ("" if run.succeeded else f" ({state})")
    if main := next((step for step in steps if step.reason), steps[0] if steps else None):
        what += f" – {main.title}" + (f", because {main.reason}" if main.reason else "")
        what += f" ({plural(len(steps), 'step')})"
    page = address(cluster, f"plans/{run.id}")
    return Happening(run.began.timestamp(), "plan", what, kind == "bad", page, names)


def issued_certificates(cluster: WatchedCluster) -> Iterator[Happening]:
    """Ours are valid from a little before they were issued. Of others, that time is not known."""
    if cluster.certificates is None or not cluster.is_managed:
        return
    from etcdpilot.pki.authority import CLOCK_TOLERANCE

    rows = cluster.certificates.rows  # each member has a copy of the CAs
    facts = {row.facts.fingerprint: row.facts for row in rows if row.facts is not None}.values()
    times = sorted((each.not_before + CLOCK_TOLERANCE).timestamp() for each in facts)
    groups: Counter[float] = Counter()
    for at in times:
        groups[next((first for first in groups if at - first < 60), at)] += 1
    for at, number in groups.items():
        what = f"{plural(number, 'certificate was', 'certificates were')} issued"
        if at <= cluster.certificates.now.timestamp():
            yield Happening(at, "certificate", what, page=address(cluster, "certificates"))


def happening_document(event: Happening) -> dict[str, Any]:
    return event._asdict() | {"time": datetime.fromtimestamp(event.at, UTC)}


def happening_text(event: Happening) -> Html:
    kind = "bad" if event.bad else "good" if event.kind == "quorum" else "note"
    what = tag("a", event.what, href=event.page) if event.page else tag("span", event.what)
    return tag("span", sign(kind, "Problem:" if event.bad else ""), what, class_="event")


def happening_time(cluster: WatchedCluster, event: Happening, *, short: bool = False) -> Html:
    """A link to the charts around it."""
    at = local(event.at)
    text = time_text(at, local=True)
    if short:
        is_today = at.date() == datetime.now().date()
        text = text.partition(" ")[2] if is_today else f"{at:%b} {at.day}"
    ends = {"from": event.at - AROUND_SECONDS, "until": event.at + AROUND_SECONDS}
    around = {name: time_text(local(each), local=True) for name, each in ends.items()}
    return tag(
        "a",
        tag("time", text, datetime=at.isoformat(timespec="seconds")),
        href=link_to(cluster, "timeline", **around),
        title=f"{time_text(at, local=True)}: show the charts around it",
        class_="quiet",
    )


def last_events_view(cluster: WatchedCluster, events: Sequence[Happening]) -> Html:
    items = [tag("li", happening_time(cluster, x, short=True), happening_text(x)) for x in events]
    more = tag("a", "All events", href=address(cluster, "timeline"))
    body = tag("ol", items, class_="events") if items else tag("p", "None so far.", class_="why")
    return card("Last events", body, beside=more)
