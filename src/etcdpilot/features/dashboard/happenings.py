"""All events of a cluster: those of the history, changes and backups."""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from etcdpilot.features.dashboard.history import MOST_EVENTS
from etcdpilot.features.dashboard.html import Html, tag
from etcdpilot.features.dashboard.layout import address, link_to
from etcdpilot.features.dashboard.noticed_changes import Happening, of_backup
from etcdpilot.features.dashboard.pieces import card, local, sign
from etcdpilot.model.advice import Command
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.run_records import OutlinedStep, RecordedRun
from etcdpilot.model.reports.unused_data import is_kept_name, short_name
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import time_text

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

AROUND_SECONDS = 300
# By command. The first blank is its arguments, the second the members that its steps change.
DEEDS = {
    "apply": "Applied the cluster file",
    "backup schedule": "Changed the backup schedule",
    "defrag": "Defragmented {1}",
    "down": "Stopped the cluster",
    "member add": "Added {0}",
    "member move-leader": "Moved the leadership",
    "member promote": "Promoted a learner",
    "member remove": "Removed {0}",
    "member replace": "Replaced {0}",
    "member start": "Started {1}",
    "member stop": "Stopped {1}",
    "member update": "Changed the address of {0}",
    "migrate": "Migrated the cluster",
    "pki renew": "Renewed the certificates",
    "pki revoke": "Revoked certificates",
    "pki rescue": "Replaced the certificates",
    "pki rotate-ca": "Advanced the CA rotation",
    "recover data": "Salvaged the data",
    "recover nospace": "Freed space",
    "recover password": "Reset the password of root",
    "recover quorum": "Recovered the quorum",
    "repair": "Ran repair on {1}",
    "restart": "Restarted {1}",
    "restore": "Restored a backup",
    "up": "Started {1}",
    "upgrade": "Upgraded to {0}",
}


async def happenings(
    cluster: WatchedCluster, begin: float = 0, end: float = math.inf, most: int = MOST_EVENTS
) -> list[Happening]:
    """The newest first."""

    def collect() -> list[Happening]:
        runs = (run_happening(run, cluster) for run in cluster.runs())
        linked = [x for x in (*runs, *backup_happenings(cluster)) if begin <= x.at <= end]
        known = {each._replace(page="") for each in linked}
        found = [x for x in cluster.writer.history.events(begin, end, most) if x not in known]
        page = address(cluster, "certificates")
        found = [x._replace(page=page) if x.kind == "certificate" else x for x in found]
        return sorted(found + linked, key=lambda each: -each.at)[:most]

    return await asyncio.to_thread(collect)


def backup_happenings(cluster: WatchedCluster) -> Iterator[Happening]:
    for backup in cluster.backups.backups if cluster.backups else ():
        page = link_to(cluster, "backup", name=backup.name.partition("/")[2])
        yield from (each._replace(page=page) for each in of_backup(backup))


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
    command, what = Command.recorded(run.command), f"{state.capitalize()}: {run.command}"
    if run.succeeded and command.verb in DEEDS:
        arguments = " ".join(map(str, command.arguments)) or "a member"
        what = DEEDS[command.verb].format(arguments, listed(names) if names else "the cluster")
        if command.verb == "upgrade" and is_downgrade(steps, arguments):
            what = f"Downgraded to {arguments}"
        elif command.arguments == ("--cancel",):
            what = "Cancelled a restore"
        elif command.verb == "restore" and is_kept_name(run.source):
            what = f"Undid a change: went back to the kept copy {short_name(run.source)}"
        elif command.verb == "restore" and run.source:
            what = f"Restored {run.source}"
    page = address(cluster, f"plans/{run.id}")
    return Happening(run.began.timestamp(), "plan", what, kind == "bad", page, names)


def is_downgrade(steps: Sequence[OutlinedStep], target: str) -> bool:
    """Tell it from the steps' reasons, the only place where a stored run has the former release."""
    releases = {x for step in steps for x in re.findall(r"etcd (\d+\.\d+\.\d+)", step.reason)}
    was_newer = any(Version.parse(each) > Version.parse(target) for each in releases)
    return was_newer or any(step.kind == "EnableDowngrade" for step in steps)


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
