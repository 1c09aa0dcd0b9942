"""Keys: a tree, and for each key its value, earlier values, and a form to change it."""

from __future__ import annotations

import difflib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, unquote_to_bytes

from etcdpilot.console.text import printable
from etcdpilot.console.values import read, value_lines
from etcdpilot.etcd.txn import Aspect, If, Put
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.key_tree import Entry, Level, list_level
from etcdpilot.features.dashboard.layout import Page, address, label, not_yet, table
from etcdpilot.libs.kubernetes import read_stored
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.etcd.answers import EventType, WatchEvent
from etcdpilot.model.units import plural, size
from etcdpilot.observing.key_history import history

if TYPE_CHECKING:
    from etcdpilot.etcd.client import CoreClient
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.libs.key_value import KeyValue

LONGEST_EDITED = 256 * 1024
MOST_VERSIONS = 30
READING = "The keys are being read…"


def query_bytes(query: bytes, name: str) -> bytes:
    """A field of an address as bytes: keys need not be text."""
    for part in query.split(b"&"):
        field, _, value = part.partition(b"=")
        if field == name.encode():
            return unquote_to_bytes(value.replace(b"+", b" "))
    return b""


def keys_address(cluster: WatchedCluster, prefix: bytes, start: bytes = b"") -> str:
    more = f"&start={quote(start, safe='')}" if start else ""
    return f"{address(cluster, 'keys')}?prefix={quote(prefix, safe='')}{more}"


def key_address(cluster: WatchedCluster, key: bytes, show: str = "") -> str:
    more = f"&show={show}" if show else ""
    return f"{address(cluster, 'key')}?key={quote(key, safe='')}{more}"


# The tree


async def keys_page(cluster: WatchedCluster, query: bytes) -> Page:
    prefix, start = query_bytes(query, "prefix"), query_bytes(query, "start")

    async def find_out() -> Level:
        async with cluster.connected() as context:
            return await list_level(context.connection.client().kv, prefix, start)

    level = await cluster.questions.ask(("level", prefix, start), find_out)
    document: object
    if not isinstance(level, Level):
        body, document = not_yet(level, READING, cluster)
    else:
        body = level_view(cluster, prefix, level)
        document = {
            "prefix": printable(prefix),
            "entries": [
                {"path": printable(each.path), "keys": each.keys or None} for each in level.entries
            ],
            "more": printable(level.more) or None,
        }
    command = Command("kv ls {}", [printable(prefix)] if prefix else [])
    fixed = joined([path_view(cluster, prefix), search_form(cluster)])
    page = Page("Keys", [("level", body)], document, command)
    page.before = fixed
    return page


def path_view(cluster: WatchedCluster, prefix: bytes, key: bytes = b"") -> Html:
    """The folders above, each a link."""
    links = [tag("li", tag("a", "All keys", href=keys_address(cluster, b"")))]
    end = 0
    for part in prefix.split(b"/"):
        end += len(part) + 1
        if end <= len(prefix) and prefix[:end].strip(b"/"):
            name = printable(part) + "/"
            links.append(tag("li", tag("a", name, href=keys_address(cluster, prefix[:end]))))
    if key:
        links.append(tag("li", printable(key[len(prefix) :]), aria_current="page"))
    return tag("nav", tag("ol", links, class_="path"), aria_label="Folders above")


def search_form(cluster: WatchedCluster) -> Html:
    return tag(
        "form",
        tag("label", "Go to the keys that begin with", for_="prefix"),
        tag("input", id="prefix", name="prefix", autocomplete="off", spellcheck="false"),
        tag("button", "Go"),
        method="get",
        action=address(cluster, "keys"),
        class_="inline",
    )


def level_view(cluster: WatchedCluster, prefix: bytes, level: Level) -> Html:
    if not level.entries:
        return tag("p", "There are no keys here.")
    rows: list[list[Content]] = [
        [entry_link(cluster, prefix, each), plural(each.keys, "key") if each.is_folder else "key"]
        for each in level.entries
    ]
    title = f"Below {printable(prefix)}" if prefix else "All keys"
    more = (
        tag(
            "p",
            tag("a", "More keys", href=keys_address(cluster, prefix, level.more), class_="button"),
        )
        if level.more
        else None
    )
    return joined([table(title, ("Name", "Content"), rows), more])


def entry_link(cluster: WatchedCluster, prefix: bytes, entry: Entry) -> Html:
    name = printable(entry.path[len(prefix) :]) or "(the key with this name)"
    if entry.is_folder:
        return tag("a", name, href=keys_address(cluster, entry.path))
    return tag("a", name, href=key_address(cluster, entry.path))


# One key


@dataclass(frozen=True, slots=True)
class KeyView:
    """A key with its earlier values, the newest last."""

    now: KeyValue | None
    events: tuple[WatchEvent, ...]


async def key_page(cluster: WatchedCluster, query: bytes, *, changes: bool) -> Page:
    key, show = query_bytes(query, "key"), query_bytes(query, "show").decode(errors="replace")

    async def find_out() -> KeyView:
        async with cluster.connected() as context:
            client = context.connection.client()
            now = await client.kv.get(key)
            return KeyView(now, await history(client, key))

    found = await cluster.questions.ask(("key", key), find_out)
    secrets = show == "secrets"
    command = Command("kv history {}", printable(key))
    page = Page(printable(key), [], None, command)
    page.before = path_view(cluster, key[: key.rfind(b"/") + 1], key)
    if not isinstance(found, KeyView):
        body, page.document = not_yet(found, READING, cluster)
        page.parts = [("key", body), ("edit", Html(""))]
        return page
    page.document = key_document(key, found, shown=bool(show), secrets=secrets)
    form = Html("")
    if changes and show and found.now is not None and is_editable(found.now):
        form = edit_form(cluster, key, found.now)
    page.parts = [("key", key_view(cluster, key, found, show, changes=changes)), ("edit", form)]
    return page


def key_document(key: bytes, found: KeyView, *, shown: bool, secrets: bool) -> dict[str, Any]:
    versions = [
        {
            "revision": event.revision,
            "type": event.type.value,
            "value": shown_text(event.kv, secrets=secrets) if shown else None,
        }
        for event in found.events
    ]
    return {"key": printable(key), "exists": found.now is not None, "versions": versions}


def shown_text(kv: KeyValue, *, secrets: bool) -> str:
    decoded, hidden = read(kv, secrets=secrets)
    if hidden and decoded is None:
        return "hidden"
    return "\n".join(value_lines(kv.value, decoded, hidden=False))


def key_view(
    cluster: WatchedCluster, key: bytes, found: KeyView, show: str, *, changes: bool
) -> Html:
    now = found.now
    if now is None:
        head = tag("p", label("warn", "This key does not exist now."))
    else:
        lease = f", with lease {now.lease & (1 << 64) - 1:x}" if now.lease else ""
        head = tag(
            "p",
            f"{size(len(now.value))}, changed at revision {now.mod_revision}, version {now.version}{lease}.",
        )
    content: list[Content] = [head]
    if not show:
        link = tag("a", "Show the value", href=key_address(cluster, key, "value"), class_="button")
        content.append(tag("p", link))
    elif now is not None:
        _, hidden = read(now, secrets=False)
        if hidden and show != "secrets":
            link = tag(
                "a",
                "Show what is secret",
                href=key_address(cluster, key, "secrets"),
                class_="button",
            )
            content.append(tag("p", label("note", "Secret values are hidden. "), link))
        content.append(tag("h2", "Value"))
        content.append(tag("pre", shown_text(now, secrets=show == "secrets"), tabindex="0"))
    content.append(tag("h2", "Earlier values"))
    content.append(tag("p", "etcd keeps them until it compacts its history.", class_="why"))
    content.append(
        tag(
            "ol", list(versions_view(cluster, key, found, show, changes=changes)), class_="findings"
        )
    )
    return joined(content)


def versions_view(
    cluster: WatchedCluster, key: bytes, found: KeyView, show: str, *, changes: bool
) -> Iterator[Html]:
    """The newest first, each with what it changed."""
    secrets = show == "secrets"
    events = found.events[-MOST_VERSIONS:]
    for number in range(len(events) - 1, -1, -1):
        event, earlier = events[number], events[number - 1] if number else None
        is_present = found.now is not None and event.revision == found.now.mod_revision
        deleted = event.type is EventType.DELETE
        words = "deleted" if deleted else size(len(event.kv.value))
        title = f"Revision {event.revision}: {words}{', the present value' if is_present else ''}"
        yield tag(
            "li",
            tag("h3", title),
            difference_view(earlier, event, secrets=secrets) if show and not deleted else None,
            restore_form(cluster, key, event, found.now)
            if changes and not is_present and not deleted
            else None,
        )


def difference_view(earlier: WatchEvent | None, event: WatchEvent, *, secrets: bool) -> Html:
    now = shown_text(event.kv, secrets=secrets).splitlines()
    if earlier is None or earlier.type is EventType.DELETE:
        return tag(
            "details", tag("summary", "Value"), tag("pre", "\n".join(now)), id=f"v{event.revision}"
        )
    before = shown_text(earlier.kv, secrets=secrets).splitlines()
    lines = []
    for line in list(difflib.unified_diff(before, now, lineterm="", n=2))[2:]:
        kind = {"+": "added", "-": "removed"}.get(line[:1])
        lines.append(tag("span", line, "\n", class_=kind))
    if not lines:
        return tag("p", "The same as before, as far as it is shown.", class_="why")
    return tag("pre", lines)


def restore_form(
    cluster: WatchedCluster, key: bytes, event: WatchEvent, now: KeyValue | None
) -> Html:
    return tag(
        "form",
        tag("input", type="hidden", name="revision", value=now.mod_revision if now else 0),
        tag("input", type="hidden", name="back-to", value=event.revision),
        tag(
            "button",
            "Put this value back",
            aria_label=f"Put the value of revision {event.revision} back",
        ),
        method="post",
        action=key_address(cluster, key),
    )


# Changes


def is_editable(now: KeyValue) -> bool:
    """Text that a browser gives back as it was. Kubernetes checks its objects itself."""
    if len(now.value) > LONGEST_EDITED or read_stored(now.value) is not None:
        return False
    try:
        text = now.value.decode()
    except UnicodeDecodeError:
        return False
    return "\r" not in text and "\0" not in text


def edit_form(cluster: WatchedCluster, key: bytes, now: KeyValue) -> Html:
    text = now.value.decode()
    rows = min(20, max(4, text.count("\n") + 2))
    return tag(
        "section",
        tag("h2", "Change the value"),
        tag(
            "form",
            tag("input", type="hidden", name="revision", value=now.mod_revision),
            tag("label", "New value", for_="value"),
            # A browser drops a line break right after the tag.
            tag("textarea", "\n", text, id="value", name="value", rows=rows, spellcheck="false"),
            tag("button", "Write", class_="main"),
            method="post",
            action=key_address(cluster, key),
        ),
    )


async def change_key(cluster: WatchedCluster, query: bytes, form: Mapping[str, str]) -> str:
    """Write a new or an earlier value. Refused if somebody else has changed the key since the page
    was shown. Returns the address of the key."""
    key = query_bytes(query, "key")
    seen, back_to = form.get("revision", ""), form.get("back-to", "")
    if not key or not seen.isdecimal():
        raise SpecError("This form is incomplete.")
    async with cluster.connected() as context:
        client = context.connection.client()
        if back_to.isdecimal():
            old = await client.kv.get(key, revision=int(back_to))
            if old is None:
                raise SpecError(f"The key did not exist at revision {back_to}.")
            value = old.value
        else:
            value = form.get("value", "").replace("\r\n", "\n").encode()
        await write(client, key, value, int(seen))
    cluster.questions.forget_all()
    return key_address(cluster, key, "value")


async def write(client: CoreClient, key: bytes, value: bytes, seen: int) -> None:
    now = await client.kv.get(key)
    lease = now.lease if now is not None else 0
    answer = await client.kv.txn(
        [If(key, Aspect.MOD_REVISION, "=", seen)], [Put(key, value, lease)]
    )
    if not answer.succeeded:
        raise Refused(
            "The key was not written, because somebody else has changed it meanwhile.",
            why=f"You saw revision {seen}.",
            remedy="Open the key again, and check its new value.",
        )
