"""Backups: when they were taken, whether they were tested, and what is in them."""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.console.backups import backups_document
from etcdpilot.console.text import printable
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import (
    Page,
    address,
    error_view,
    label,
    not_yet,
    plan_address,
    table,
    when,
)
from etcdpilot.model.advice import Command
from etcdpilot.model.units import plural, size

if TYPE_CHECKING:
    from etcdpilot.backups.unpacking import BackupInput
    from etcdpilot.etcd.client import CoreClient
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.libs.snapshot.values import Manifest

WEEKS = 5
SHOWN_KEYS = 200


def backups_page(cluster: WatchedCluster, *, changes: bool) -> Page:
    stored, command = cluster.backups, Command("backup list")
    if stored is None:
        error = cluster.no_backups or cluster.problem
        waiting = tag("p", label("work", "The backups are being listed…"), role="status")
        body = error_view(error, cluster) if error else waiting
        return Page("Backups", [("backups", body)], None, command)
    newest = tuple(reversed(stored.backups))
    content: list[Content] = [tag("p", label("warn", each)) for each in cluster.backup_warnings]
    if not newest:
        content.append(tag("p", label("warn", "There is no backup of this cluster yet.")))
    else:
        content.append(tag("h2", "The last weeks"))
        content.append(calendar(newest))
        rows = [cells(cluster, each, changes=changes) for each in newest]
        content.append(table("Backups, the newest first", HEAD, rows))
    save = tag(
        "form",
        tag("button", "Back up now"),
        method="post",
        action=address(cluster, "backups"),
    )
    page = Page("Backups", [("backups", joined(content))], backups_document(stored), command)
    page.before = save if changes else Html("")
    return page


HEAD = ("Taken", "Revision", "Keys", "Size", "State", "Actions")


def cells(cluster: WatchedCluster, backup: Manifest, *, changes: bool) -> list[Content]:
    name = backup.name.partition("/")[2]
    links = [
        tag(
            "a",
            "Compare with now",
            href=f"{address(cluster, 'backup')}?name={name}",
            aria_label=f"Compare the backup of revision {backup.revision} with now",
        )
    ]
    if changes and cluster.is_managed:
        links.append(
            tag(
                "a",
                "Restore",
                href=plan_address(cluster, DashboardAction("restore", backup=name)),
                aria_label=f"Restore revision {backup.revision}: show the plan",
            )
        )
    tested = (
        f"verified, restored in a test on {backup.proved_at:%Y-%m-%d}"
        if backup.proved_at
        else "verified"
    )
    return [
        when(backup.taken_at),
        str(backup.revision),
        str(backup.keys),
        size(backup.size),
        label("good", tested),
        tag("span", links, class_="actions"),
    ]


def calendar(backups: tuple[Manifest, ...]) -> Html:
    """One box for each day, the weeks from Monday to Sunday."""
    days: dict[date, list[Manifest]] = defaultdict(list)
    for each in backups:
        days[each.taken_at.astimezone().date()].append(each)
    today = datetime.now(UTC).astimezone().date()
    first = today - timedelta(days=today.weekday() + 7 * (WEEKS - 1))
    boxes = []
    for number in range(7 * WEEKS):
        day = first + timedelta(days=number)
        if day > today:
            break
        found = days.get(day, [])
        tested = any(each.proved_at for each in found)
        text = f"✓ {len(found)}{', tested' if tested else ''}" if found else "none"
        boxes.append(
            tag(
                "li",
                tag("time", f"{day:%a %d}", datetime=day.isoformat()),
                tag("br"),
                text,
                class_="has" if found else None,
            )
        )
    return tag("ol", boxes, class_="calendar")


# One backup, compared with the present keys


@dataclass(frozen=True, slots=True)
class BackupChanges:
    """`changes`: keys, and whether they were added, changed or deleted since the backup; the first
    of them. `folders`: the number of keys in the backup."""

    counts: dict[str, int]
    changes: tuple[tuple[bytes, str], ...]
    folders: tuple[tuple[bytes, int], ...]


async def backup_page(cluster: WatchedCluster, name: str, *, changes: bool) -> Page:
    async def find_out() -> BackupChanges:
        from etcdpilot.backups.checking import snapshot_named

        async with (
            snapshot_named(name, cluster.store(), cluster.name) as snapshot,
            cluster.connected() as context,
        ):
            return await compare(snapshot, context.connection.client())

    found = await cluster.questions.ask(("backup", name), find_out)
    command = Command("backup show {}", name)
    if not isinstance(found, BackupChanges):
        body, unknown = not_yet(found, "The backup is being read…", cluster)
        return Page(f"Backup {name}", [("backup", body)], unknown, command)
    restore = tag(
        "a",
        "Restore: show the plan",
        href=plan_address(cluster, DashboardAction("restore", backup=name)),
        class_="button",
    )
    rows: list[list[Content]] = [[printable(key), word] for key, word in found.changes]
    folders: list[list[Content]] = [
        [printable(path), plural(keys, "key")] for path, keys in found.folders
    ]
    counts = ", ".join(f"{number} {word}" for word, number in found.counts.items() if number)
    body = joined(
        [
            tag("p", f"Since this backup: {counts or 'nothing was changed'}."),
            tag("p", restore) if changes and cluster.is_managed else None,
            table(f"The first changes, up to {SHOWN_KEYS}", ("Key", "Since the backup"), rows)
            if rows
            else None,
            table("In the backup", ("Prefix", "Content"), folders) if folders else None,
        ]
    )
    document = {
        "counts": found.counts,
        "changes": [{"key": printable(key), "change": word} for key, word in found.changes],
        "prefixes": [{"prefix": printable(path), "keys": keys} for path, keys in found.folders],
    }
    return Page(f"Backup {name}", [("backup", body)], document, command)


async def compare(snapshot: BackupInput, client: CoreClient) -> BackupChanges:
    """By the revisions at which keys were changed last. No value is read."""
    kept = await asyncio.to_thread(revisions_of, snapshot)
    present: dict[bytes, int] = {}
    async for kv in client.kv.scan(keys_only=True):
        present[kv.key] = kv.mod_revision
    changes = list(differences(kept, present))
    counts = Counter(word for _, word in changes)
    folders = Counter(folder_of(key) for key in kept)
    return BackupChanges(
        {word: counts[word] for word in ("added", "changed", "deleted")},
        tuple(changes[:SHOWN_KEYS]),
        tuple(folders.most_common(50)),
    )


def revisions_of(snapshot: BackupInput) -> dict[bytes, int]:
    from etcdpilot.console.backup_stores import opened_snapshot
    from etcdpilot.libs.snapshot.mvcc import live_names
    from etcdpilot.libs.snapshot.records import revision_of

    with opened_snapshot(snapshot) as database:
        found = live_names(database)
    return {key: revision_of(name)[0] for key, name in found.items() if key}


def differences(before: dict[bytes, int], now: dict[bytes, int]) -> Iterator[tuple[bytes, str]]:
    for key in sorted({*before, *now}):
        if key not in now:
            yield key, "deleted"
        elif key not in before:
            yield key, "added"
        elif before[key] != now[key]:
            yield key, "changed"


def folder_of(key: bytes) -> bytes:
    """Its first two parts: `/registry/pods/`."""
    parts = key.split(b"/")
    return b"/".join(parts[:3]) + b"/" if len(parts) > 3 else b"/".join(parts[:-1]) + b"/"


async def save_backup(cluster: WatchedCluster) -> str:
    """Take a backup now. Returns the address of the list."""
    from etcdpilot.workflows.backups import note_verified, save

    async with cluster.connected() as context:
        saved = await save(context, cluster.store())
        note_verified(context.state.root, saved.manifest, saved.where)
    cluster.backup_warnings = saved.warnings
    await cluster.look_at_backups()
    cluster.look_again()
    return address(cluster, "backups")
