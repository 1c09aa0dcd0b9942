"""Backups: when they were taken, whether they were tested, and which moments are recorded."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from datetime import UTC, date, datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.backups.stream.chains import Chain
from etcdpilot.backups.stream.recorded_moments import periods_of
from etcdpilot.console.recovery.moment_options import periods_document
from etcdpilot.console.results.backup_output import backups_document, troubles_of
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import Page, Visit, address, link_to, plan_address
from etcdpilot.features.dashboard.page_queries import ReadTime
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    actions,
    button,
    card,
    command_box,
    empty,
    error_view,
    label,
    not_yet,
    notice,
    post_form,
    table,
    when,
    whole,
)
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.units import plural, size
from etcdpilot.state.store_patience import store_patience
from etcdpilot.workflows.context.recorded_changes import chains_in

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

DAYS, SHOWN = 30, 100
FOREIGN = "The store also has backups of another cluster with this name. They are not shown."
HEAD = ("Taken", "Revision", "Keys", "Size", "State", "Actions")


async def backups_page(visit: Visit) -> Page:
    cluster = visit.cluster
    await cluster.list_backups(is_update=visit.is_update)
    chains = await recorded_chains(visit)
    stored, error = cluster.backups, cluster.no_backups
    page = Page("Backups", [], None, Command("backup list"))
    save = post_form(address(cluster, "backups"), tag("button", "Back up now", class_="main"))
    page.buttons = actions(
        button("Bring back keys", address(cluster, "undo")),
        button("Undo a restore or repair", address(cluster, "undo-events")),
        save if visit.changes else None,
    )
    if stored is None:
        body, _ = not_yet(error or cluster.problem, "The backups are being listed…", cluster)
    else:
        listed = datetime.fromtimestamp(cluster.backups_at, UTC)
        visit.reads.append(ReadTime(cluster.backups_at))
        body = joined(
            error_view(error, cluster) if error else None,
            [notice("warn", each) for each in cluster.backup_warnings],
            notice("warn", FOREIGN) if stored.foreign else None,
            [notice("warn", each) for each in (*cluster.store_warnings, *troubles_of(stored))],
            list_view(visit, tuple(reversed(stored.backups))),
        )
        known = periods_document(chains) if isinstance(chains, list) else {"periods": None}
        page.document = backups_document(stored) | {"listed_at": listed, **known}
    page.parts = [("backups", body), ("periods", periods_view(cluster, chains))]
    return page


def list_view(visit: Visit, newest: Sequence[Manifest]) -> Html:
    cluster, skipped = visit.cluster, visit.number("skip")
    if not newest:
        save = command_box(Command("backup save").line(cluster.selection))
        return empty("There is no backup of this cluster yet. To take one:", save)
    rows = [
        cells(cluster, each, changes=visit.changes) for each in newest[skipped : skipped + SHOWN]
    ]
    older = button("Older backups", link_to(cluster, "backups", skip=skipped + SHOWN))
    return joined(
        calendar(newest),
        table("Backups, the newest first", HEAD, rows, numbers=HEAD[1:4]),
        actions(older) if skipped + SHOWN < len(newest) else None,
    )


def cells(cluster: WatchedCluster, backup: Manifest, *, changes: bool) -> list[Content]:
    name, about = backup.name.partition("/")[2], f"the backup of revision {backup.revision}"
    page = link_to(cluster, "backup", name=name)
    restore = plan_address(cluster, DashboardAction("restore", backup=name))
    tested = f", restored in a test on {backup.proved_at:%Y-%m-%d}" if backup.proved_at else ""
    is_damaged = cluster.backups is not None and backup.name in cluster.backups.damage
    return [
        tag("a", when(backup.taken_at), href=page),
        whole(backup.revision),
        whole(backup.keys),
        size(backup.size),
        label("bad", "damaged") if is_damaged else label("good", f"verified{tested}"),
        actions(
            button("Compare with now", page, spoken=f"Compare with now: {about}"),
            button("Restore…", restore, "danger", spoken=f"Restore {about}: show the plan")
            if changes and cluster.is_managed
            else None,
        ),
    ]


def calendar(backups: Sequence[Manifest]) -> Html:
    """One box for each day since the first backup, for up to a month."""
    days: dict[date, list[Manifest]] = defaultdict(list)
    for each in backups:
        days[each.taken_at.astimezone().date()].append(each)
    today = datetime.now(UTC).astimezone().date()
    number = min(DAYS, (today - min(days)).days + 1)
    if number < 2:
        return NOTHING
    boxes = []
    for day in (today - timedelta(days=back) for back in reversed(range(number))):
        found = days.get(day, [])
        tested = ", tested" if any(each.proved_at for each in found) else ""
        boxes.append(
            tag(
                "li",
                tag("time", day.day, datetime=day.isoformat()),
                tag("strong", len(found) or "–"),
                title=f"{day:%a %Y-%m-%d}: {plural(len(found), 'backup')}{tested}",
                class_="has" if found else None,
            )
        )
    return card(f"Backups of each of the last {number} days", tag("ol", boxes, class_="calendar"))


async def recorded_chains(visit: Visit) -> list[Chain] | EtcdpilotError | None:
    cluster = visit.cluster

    async def find_out() -> list[Chain]:
        with store_patience(waits=False):
            _, chains = await chains_in(cluster.store(), cluster.name, cluster.root).own()
        return chains

    if cluster.root is None:
        return None
    return await visit.ask("periods", find_out, kept=30)


def periods_view(cluster: WatchedCluster, chains: list[Chain] | EtcdpilotError | None) -> Html:
    if isinstance(chains, EtcdpilotError) and cluster.no_backups is None:
        return error_view(chains, cluster)
    if not isinstance(chains, list) or not chains:
        return NOTHING
    rows: list[list[Content]] = [
        [
            when(each.first_second),
            when(each.until),
            f"{each.first:,} to {each.last:,}" + (", before a restore" if each.abandoned else ""),
            label("warn", each.gap.why) if each.gap else "–",
        ]
        for each in reversed(periods_of(chains)[-SHOWN:])
    ]
    caption = "Recorded changes: keys can be brought back from any moment in these periods"
    problems = [notice("bad", each) for chain in chains for each in chain.problems]
    return joined(problems, table(caption, ("From", "Until", "Revisions", "Gap before it"), rows))


async def save_backup(cluster: WatchedCluster) -> str:
    """Take a backup now. Returns the address of the list."""
    from etcdpilot.workflows.backup.backups import note_verified, save

    context = cluster.connected()
    saved = await save(context, cluster.store())
    note_verified(context.state.root, saved.manifest, saved.where)
    cluster.backup_warnings = saved.warnings
    await cluster.look_at_backups()
    cluster.look_again()
    return address(cluster, "backups")
