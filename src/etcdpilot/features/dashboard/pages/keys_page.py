"""Keys: a tree with sizes, and a search."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from etcdpilot.console.text import printable
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.key_tree import (
    Entry,
    KeyFacts,
    Level,
    facts_of,
    list_level,
    search,
)
from etcdpilot.features.dashboard.layout import Page, Visit, address, link_to
from etcdpilot.features.dashboard.pieces import (
    actions,
    button,
    empty,
    hidden_fields,
    key_name,
    not_yet,
    notice,
    query_form,
    table,
    text_field,
    whole,
)
from etcdpilot.model.advice import Command
from etcdpilot.model.units import size

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient
    from etcdpilot.features.dashboard.clusters import WatchedCluster

READING = "The keys are being read…"
HEAD = ("Name", "Keys", "Size with names", "Revision", "Lease")
Sizes = dict[bytes, KeyFacts]


async def keys_page(visit: Visit) -> Page:
    cluster = visit.cluster
    prefix, start, text = visit.raw("prefix"), visit.raw("start"), visit.raw("find").strip()

    async def find_out(client: CoreClient) -> Level:
        if text:
            return await search(client, prefix, text, start)
        return await list_level(client.kv, prefix, start)

    level = await visit.ask_etcd(("level", prefix, start, text), find_out, kept=300 if text else 2)
    document: object
    if isinstance(level, Level):
        # Sizes follow the names, because values must be read for them.
        measure = partial(facts_of, entries=level.entries, are_neighbours=not text)
        measured = await visit.ask_etcd(("sizes", prefix, start, text), measure, kept=30)
        sizes = measured if isinstance(measured, dict) else {}
        body = joined(outdated_notice(cluster), level_view(visit, level, sizes))
        document = {
            "prefix": printable(prefix),
            "entries": [entry_document(each, sizes.get(each.path)) for each in level.entries],
            "more": printable(level.more) or None,
        }
    else:
        body, document = not_yet(level, READING, cluster)
    command = Command("kv ls {}", [prefix] if prefix else [])
    page = Page("Keys", [("level", body)], document, command)
    page.before = tag("div", path_view(cluster, prefix), search_form(visit), class_="head")
    page.buttons = actions(
        button("Bring back keys", link_to(cluster, "undo", prefix=prefix)),
        button("New key", link_to(cluster, "key", new="yes", prefix=prefix))
        if visit.changes
        else None,
    )
    return page


def outdated_notice(cluster: WatchedCluster) -> Html | None:
    """The list is made of serializable reads, which a member also answers alone."""
    if cluster.status is None or cluster.status.quorum.holds:
        return None
    return notice("warn", "Without quorum, this is a member's own copy. It may be outdated.")


def entry_document(entry: Entry, facts: KeyFacts | None) -> dict[str, Any]:
    return {
        "path": printable(entry.path),
        "keys": entry.keys or None,
        "size": facts.size if facts else None,
        "is_estimate": False if facts else None,
        "revision": (facts.revision or None) if facts else None,
        "lease": lease_text(facts.lease) if facts and facts.lease else None,
    }


def lease_text(lease: int) -> str:
    return f"{lease & (1 << 64) - 1:x}"


def path_view(cluster: WatchedCluster, prefix: bytes, key: bytes = b"") -> Html:
    """The folders above, each a link."""
    links = [tag("li", tag("a", "All keys", href=address(cluster, "keys")))]
    end = 0
    for part in prefix.split(b"/"):
        end += len(part) + 1
        if end <= len(prefix) and prefix[:end].strip(b"/"):
            link = link_to(cluster, "keys", prefix=prefix[:end])
            links.append(tag("li", tag("a", key_name(part) + "/", href=link)))
    if key:
        links.append(tag("li", key_name(key[len(prefix) :]), aria_current="page"))
    return tag("nav", tag("ol", links, class_="path"), aria_label="Folders above")


def search_form(visit: Visit) -> Html:
    return query_form(
        address(visit.cluster, "keys"),
        hidden_fields(prefix=visit.raw("prefix").decode(errors="replace")),
        text_field("find", "Name contains", value=visit.text("find"), type="search"),
        tag("button", "Search"),
        class_="inline flat",
        role="search",
    )


def level_view(visit: Visit, level: Level, sizes: Sizes) -> Html:
    cluster, prefix, text = visit.cluster, visit.raw("prefix"), visit.raw("find").strip()
    following = link_to(cluster, "keys", prefix=prefix, find=text, start=level.more)
    more = (
        actions(button("Search further" if text else "More keys", following))
        if level.more
        else None
    )
    if text and prefix:
        more = joined(more, actions(button("Search all keys", link_to(cluster, "keys", find=text))))
    if not level.entries:
        if not text:
            return empty("There are no keys here." if prefix else "The cluster has no keys yet.")
        below = f" below {key_name(prefix)}" if prefix else ""
        so_far = f" up to {key_name(level.more)}" if level.more else ""
        return empty(f"No name{below}{so_far} contains “{printable(text)}”.", more)
    rows = [entry_cells(cluster, prefix, each, sizes.get(each.path)) for each in level.entries]
    title = f"Below {key_name(prefix)}" if prefix else "All keys"
    title += f", with “{printable(text)}” in the name" if text else ""
    return joined(table(title, HEAD, rows, numbers=HEAD[1:], kind="keys"), more)


def entry_cells(
    cluster: WatchedCluster, prefix: bytes, entry: Entry, facts: KeyFacts | None
) -> list[Content]:
    name = key_name(entry.path[len(prefix) :]) or "(the key with this name)"
    amount = size(facts.stored) if facts else "unknown"
    if entry.is_folder:
        link = tag("a", name, href=link_to(cluster, "keys", prefix=entry.path), class_="folder")
        return [link, whole(entry.keys), amount, "", ""]
    link = tag("a", name, href=link_to(cluster, "key", key=entry.path))
    lease = tag("code", lease_text(facts.lease)) if facts and facts.lease else ""
    return [link, "", amount, whole(facts.revision) if facts else "", lease]
