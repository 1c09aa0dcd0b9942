"""One backup: what is in it, and what has changed since."""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Sequence
from copy import replace
from itertools import takewhile
from typing import Any

from msgspec import Struct

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.console.recovery.store_selection import opened_snapshot
from etcdpilot.console.text import printable
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.charts import bar
from etcdpilot.features.dashboard.earlier_keys import KeyScope
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.key_tree import PART
from etcdpilot.features.dashboard.layout import Page, Visit, link_to, plan_address
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    actions,
    button,
    counted,
    key_name,
    label,
    not_yet,
    table,
    when,
    whole,
)
from etcdpilot.libs.prefixes import PrefixSize, PrefixTree
from etcdpilot.libs.snapshot.key_records import key_of, message_of
from etcdpilot.libs.snapshot.key_table import key_table
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.libs.sorted_pages import unequal
from etcdpilot.model.advice import Command
from etcdpilot.model.reports.database_room import prefix_name
from etcdpilot.model.units import size
from etcdpilot.observing.probes.served_records import served_records

SHOWN_KEYS, SHOWN_PREFIXES = 100, 30
KINDS = {"deleted": "bad", "changed": "warn", "added": "note"}  # in the order of the list
KeyChange = tuple[bytes, str]


class BackupChanges(Struct, frozen=True):
    """`changes`: keys, and whether they were deleted, changed or added since the backup. `groups`:
    the same by prefix. `folders`: what is in the backup."""

    manifest: Manifest | None
    changes: Sequence[KeyChange]
    groups: dict[bytes, list[KeyChange]]
    counts: dict[bytes, Counter[str]]  # of each group
    folders: Sequence[PrefixSize]
    is_compared: bool = True

    @property
    def totals(self) -> dict[str, int]:
        return {word: sum(each[word] for each in self.counts.values()) for word in KINDS}


async def backup_page(visit: Visit) -> Page:
    cluster, name = visit.cluster, visit.text("name")

    async def find_out(client: CoreClient | None = None) -> BackupChanges:
        async with snapshot_named(name, cluster.store(), cluster.name) as snapshot:
            return await compare(snapshot, client)

    # Another page of the list is no reason to read the backup again.
    asking = replace(visit, is_update=True) if visit.text("turned") else visit
    if cluster.is_out_of_service:  # then somebody chooses a backup to restore
        found = await asking.ask(("backup alone", name), find_out, kept=600)
    else:
        found = await asking.ask_etcd(("backup", name), find_out, kept=600)
    page = Page(f"Backup {name}", [], None, Command("backup show {}", name))
    if visit.changes and cluster.is_managed:
        restore = plan_address(cluster, DashboardAction("restore", backup=name))
        page.buttons = button("Restore the whole cluster…", restore, "danger")
    if not isinstance(found, BackupChanges):
        body, page.document = not_yet(found, "The backup is being read…", cluster)
        page.parts = [("backup", body)]
        return page
    tables = tag("div", groups_view(visit, name, found), contents_view(found), class_="beside")
    page.parts = [("backup", joined(summary_view(found), tables, keys_view(visit, name, found)))]
    page.document = backup_document(found, listed_changes(visit, found)[0])
    return page


def backup_document(found: BackupChanges, shown: Sequence[KeyChange]) -> dict[str, Any]:
    return {
        "taken_at": found.manifest and found.manifest.taken_at,
        "revision": found.manifest and found.manifest.revision,
        "counts": found.totals if found.is_compared else None,
        "changes": [{"key": printable(key), "change": word} for key, word in shown],
        "changed_prefixes": [
            {"prefix": printable(prefix), **{word: counts[word] for word in KINDS}}
            for prefix, counts in found.counts.items()
        ],
        "prefixes": [
            {"prefix": printable(each.prefix), "keys": each.keys, "size": each.live_bytes}
            for each in found.folders
        ],
    }


def summary_view(found: BackupChanges) -> Html:
    totals = [label(KINDS[x], f"{counted(n, 'key')} {x}") for x, n in found.totals.items() if n]
    about: Content = None
    if (backup := found.manifest) is not None:
        facts = (
            f" · revision {backup.revision:,} · {counted(backup.keys, 'key')} · {size(backup.size)}"
        )
        about = tag("p", "Taken ", when(backup.taken_at), facts, class_="why")
    since = totals or label("good", "no key has changed")
    if not found.is_compared:
        since = label("note", "unknown while the cluster does not answer")
    return tag(
        "div",
        tag("p", tag("span", "Since this backup:"), since, class_="totals"),
        about,
        class_="card",
    )


def groups_view(visit: Visit, name: str, found: BackupChanges) -> Html:
    cluster, rows = visit.cluster, []
    for prefix, counts in list(found.counts.items())[:SHOWN_PREFIXES]:
        shown = printable(prefix) or "(all keys)"
        text, scope = ("Bring back", "") if counts["deleted"] else ("Undo", "yes")
        # The folders in it may have rows of their own.
        is_divided = any(each != prefix and each.startswith(prefix) for each in found.counts)
        only = KeyScope.FOLDER if is_divided else KeyScope.BELOW
        undo = link_to(cluster, "undo", prefix=prefix, only=only.value, backup=name, all=scope)
        listing = link_to(cluster, "backup", name=name, prefix=prefix, turned="yes") + "#keys"
        numbers = [whole(counts[word] or None) for word in KINDS]
        kind = "main" if counts["deleted"] else ""
        where = "directly in" if is_divided else "below"
        action = button(f"{text}…", undo, kind, spoken=f"{text} the keys {where} {shown}")
        rows.append([tag("a", shown, href=listing), *numbers, action])
    more = len(found.counts) - len(rows)
    head = ("Prefix", "Deleted", "Changed", "Added", "Action")
    caption = "Changes by prefix" + (f", without {more:,} smaller ones" if more else "")
    return table(caption, head, rows, numbers=head[1:4]) if rows else NOTHING


def contents_view(found: BackupChanges) -> Html:
    total = sum(each.live_bytes for each in found.folders)
    rows = [
        [
            prefix_name(x),
            whole(x.keys),
            tag(
                "span",
                tag("span", size(x.live_bytes)),
                bar([("used", x.live_bytes)], total),
                class_="gauge",
            ),
        ]
        for x in found.folders[:SHOWN_PREFIXES]
    ]
    head = ("Prefix", "Keys", "Size with names")
    return table("In the backup", head, rows, numbers=("Keys",)) if rows else NOTHING


def listed_changes(visit: Visit, found: BackupChanges) -> tuple[Sequence[KeyChange], int]:
    """Those of this page, and the number of all."""
    prefix, skipped = visit.raw("prefix"), visit.number("skip")
    changes = found.groups.get(prefix, ()) if prefix else found.changes
    return changes[skipped : skipped + SHOWN_KEYS], len(changes)


def keys_view(visit: Visit, name: str, found: BackupChanges) -> Html:
    cluster, prefix, skipped = visit.cluster, visit.raw("prefix"), visit.number("skip")
    changes, number = listed_changes(visit, found)
    if not changes:
        return NOTHING
    rows: list[list[Content]] = []
    for key, word in changes:
        old = link_to(
            cluster,
            "undo",
            prefix=key,
            only=KeyScope.KEY.value,
            backup=name,
            show="values",
            all=int(word != "deleted"),
        )
        value = tag("a", "Old value", href=old, aria_label=f"Old value of {printable(key)}")
        link = tag("a", key_name(key), href=link_to(cluster, "key", key=key))
        rows.append([link, label(KINDS[word], word), "" if word == "added" else value])
    below = f" below {printable(prefix)}" if prefix else ""
    caption = f"Keys {skipped + 1:,} to {skipped + len(rows):,} of {number:,}{below}"
    following = link_to(
        cluster, "backup", name=name, prefix=prefix, skip=skipped + SHOWN_KEYS, turned="yes"
    )
    more = (
        actions(button("Next keys", f"{following}#keys")) if skipped + len(rows) < number else None
    )
    found_rows = table(caption, ("Key", "Since the backup", "In the backup"), rows, kind="keys")
    return tag("div", found_rows, more, id="keys")


async def compare(snapshot: BackupInput, client: CoreClient | None) -> BackupChanges:
    """Find the keys that have another value in the cluster, and the backup's largest prefixes."""
    words: dict[bytes, str] = {}
    tree = PrefixTree()
    with opened_snapshot(snapshot) as database:
        keys = await key_table(database)
        async for page in keys.pages():
            for kv in map(message_of, page):
                stored = len(kv.key) + len(kv.value)
                tree.add(kv.key, stored, 1, stored)
        if client is None:
            return BackupChanges(snapshot.manifest, (), {}, {}, tree.sizes(), is_compared=False)
        async for key, old, new in unequal(keys.pages(), served_records(client), key_of):
            if old is None or new is None:
                words[key] = "deleted" if old else "added"
            elif message_of(old).value != message_of(new).value:
                words[key] = "changed"
    return await asyncio.to_thread(arranged, snapshot.manifest, words, tree.sizes())


def arranged(
    manifest: Manifest | None, words: dict[bytes, str], folders: Sequence[PrefixSize]
) -> BackupChanges:
    order = {word: place for place, word in enumerate(KINDS)}
    changes = sorted(words.items(), key=lambda each: (order[each[1]], each[0]))
    groups = grouped(changes)
    counts = {prefix: Counter(word for _, word in own) for prefix, own in groups.items()}
    worst_first = sorted(counts.items(), key=lambda each: [-each[1][word] for word in KINDS])
    return BackupChanges(manifest, changes, groups, dict(worst_first), folders)


def grouped(changes: Sequence[KeyChange], depth: int = 2) -> dict[bytes, list[KeyChange]]:
    """By the folders below the one that all keys share. A folder with only a few folders in it is
    divided again. Each group is named by the longest folder of all its keys."""
    base = shared_folder(changes)
    parts: dict[bytes, list[KeyChange]] = defaultdict(list)
    for change in changes:
        part = PART.match(change[0], len(base))
        parts[base + part[0] if part and part[0].endswith(b"/") else base].append(change)
    groups: dict[bytes, list[KeyChange]] = {}
    for prefix, own in parts.items():
        finer = grouped(own, depth - 1) if depth > 1 and prefix != base else {}
        is_better = 0 < len(finer) <= SHOWN_PREFIXES // max(3, len(parts))
        for name, some in (finer if is_better else {shared_folder(own): own}).items():
            groups.setdefault(name, []).extend(some)
    return groups


def shared_folder(changes: Sequence[KeyChange]) -> bytes:
    first, last = min(changes, default=(b"",))[0], max(changes, default=(b"",))[0]
    common = bytes(a for a, _ in takewhile(lambda x: x[0] == x[1], zip(first, last, strict=False)))
    return common[: common.rfind(b"/") + 1]
