"""One key: its value, earlier values, and the forms that change it. Each change is shown first."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from etcdpilot.console.results.key_value_output import read
from etcdpilot.console.text import printable
from etcdpilot.etcd.api.txn import Aspect, Delete, If, Put
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.features.dashboard.earlier_keys import KeyScope
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.key_values import (
    difference_view,
    is_editable,
    is_json,
    json_fault,
    shown_text,
)
from etcdpilot.features.dashboard.layout import Page, Visit, address, link_to
from etcdpilot.features.dashboard.pages.keys_page import (
    READING,
    lease_text,
    outdated_notice,
    path_view,
)
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    actions,
    button,
    card,
    hidden_fields,
    key_name,
    not_yet,
    notice,
    post_form,
    text_field,
)
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.kubernetes import read_stored
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.etcd.answers import EventType, WatchEvent
from etcdpilot.model.units import size
from etcdpilot.observing.keys.key_history import history

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

MOST_VERSIONS = 30


class KeyView(Struct, frozen=True):
    """A key with its earlier values, the newest last."""

    now: KeyValue | None
    events: tuple[WatchEvent, ...]


def key_address(cluster: WatchedCluster, key: bytes, show: str = "") -> str:
    return link_to(cluster, "key", key=key, show=show)


def above(cluster: WatchedCluster, key: bytes) -> Html:
    return path_view(cluster, key[: key.rfind(b"/") + 1], key)


async def key_page(visit: Visit) -> Page:
    cluster, key, show = visit.cluster, visit.raw("key"), visit.text("show")
    if visit.text("new"):
        return new_key_page(visit)
    if not key:
        raise SpecError("The name of the key is missing.")

    async def find_out(client: CoreClient) -> KeyView:
        if is_alone:
            return KeyView(await client.kv.get(key, serializable=True), ())
        return KeyView(await client.kv.get(key), await history(client, key))

    is_alone = cluster.is_out_of_service
    found = await visit.ask_etcd(("key", key, is_alone), find_out)
    page = Page(key_name(key), [], None, Command("kv history {}", key))
    page.before = above(cluster, key)
    if not isinstance(found, KeyView):
        body, page.document = not_yet(found, READING, cluster)
        page.parts = [("key", body), ("versions", NOTHING)]
        return page
    page.document = key_document(key, found, shown=bool(show), secrets=show == "secrets")
    changes = visit.changes and not is_alone
    value = key_view(cluster, key, found, show, changes=changes)
    versions = NOTHING if is_alone else versions_view(cluster, key, found, show, changes=changes)
    page.parts = [("key", joined(outdated_notice(cluster), value)), ("versions", versions)]
    return page


def key_document(key: bytes, found: KeyView, *, shown: bool, secrets: bool) -> dict[str, Any]:
    versions = [
        {
            "revision": event.revision,
            "type": event.type.value,
            "size": len(event.kv.value),
            "value": shown_text(event.kv, secrets=secrets) if shown else None,
        }
        for event in found.events
    ]
    return {"key": printable(key), "exists": found.now is not None, "versions": versions}


def key_view(
    cluster: WatchedCluster, key: bytes, found: KeyView, show: str, *, changes: bool
) -> Html:
    now = found.now
    if now is None:
        back = button(
            "Bring it back from a backup or a moment",
            link_to(cluster, "undo", prefix=key, only=KeyScope.KEY.value),
        )
        return notice("warn", tag("p", "This key does not exist now."), back)
    lease = f" · lease {lease_text(now.lease)}" if now.lease else ""
    about = (
        f"{size(len(now.value))} · revision {now.mod_revision:,} · version {now.version:,}{lease}"
    )
    is_hidden = read(now, secrets=False)[1] and show != "secrets"
    body: Content
    if not show:
        body = button("Show the value", key_address(cluster, key, "value"), "main")
    elif changes and is_editable(now) and not is_hidden:
        body = edit_form(key_address(cluster, key, show), now.mod_revision, now.value.decode())
    else:
        more = button("Show secret values", key_address(cluster, key, "secrets"))
        body = [
            notice("note", tag("p", "Secret values are hidden."), more) if is_hidden else None,
            tag("pre", shown_text(now, secrets=show == "secrets"), tabindex="0"),
        ]
    delete = post_form(
        key_address(cluster, key, show),
        hidden_fields(revision=now.mod_revision, delete="yes", preview="yes"),
        tag("button", "Delete…", class_="danger"),
    )
    return card("Value", tag("p", about, class_="why"), body, beside=delete if changes else None)


def edit_form(action: str, revision: int, text: str, *fields: Content) -> Html:
    rows = min(20, max(4, text.count("\n") + 2, len(text) // 120))
    return post_form(
        action,
        hidden_fields(revision=revision, preview="yes"),
        fields,
        tag("label", "New value", for_="value"),
        # A browser drops a line break right after the tag.
        tag("textarea", "\n", text, id="value", name="value", rows=rows, spellcheck="false"),
        tag("button", "Show the difference"),
    )


def new_key_page(visit: Visit) -> Page:
    cluster, prefix = visit.cluster, visit.raw("prefix")
    if not visit.changes:
        raise Refused(
            "This dashboard is read-only.", remedy="Start it with --allow-changes.", code="REF-050"
        )
    name = text_field(
        "name", "Key", value=prefix.decode(errors="replace"), required=True, class_="wide"
    )
    form = tag("div", edit_form(address(cluster, "key"), 0, "", name), class_="card")
    page = Page("New key", [], None, Command("kv put KEY VALUE"), form)
    page.before = path_view(cluster, prefix)
    return page


def versions_view(
    cluster: WatchedCluster, key: bytes, found: KeyView, show: str, *, changes: bool
) -> Html:
    items = list(version_items(cluster, key, found, show, changes=changes))
    left = len(found.events) - len(items)
    text = "etcd keeps earlier values until it compacts its history."
    text += f" {left:,} older revisions are not shown." if left else ""
    return card("History", tag("p", text, class_="why"), tag("ol", items, class_="versions"))


def version_items(
    cluster: WatchedCluster, key: bytes, found: KeyView, show: str, *, changes: bool
) -> Iterator[Html]:
    """The newest first, each with what it changed."""
    events, seen = found.events, found.now.mod_revision if found.now else 0
    for number in range(len(events) - 1, max(-1, len(events) - 1 - MOST_VERSIONS), -1):
        event, earlier = events[number], events[number - 1] if number else None
        before = earlier.kv if earlier and earlier.type is EventType.PUT else None
        is_present, deleted = event.revision == seen, event.type is EventType.DELETE
        words = "deleted" if deleted else size(len(event.kv.value))
        title = f"Revision {event.revision:,}: {words}{', the present value' if is_present else ''}"
        spoken = f"Put the value of revision {event.revision} back"
        back = post_form(
            key_address(cluster, key, show),
            hidden_fields(revision=seen, preview="yes", **{"back-to": event.revision}),
            tag("button", "Put this value back…", aria_label=spoken),
        )
        offered = back if changes and not is_present and not deleted else None
        yield tag(
            "li",
            tag("div", tag("h3", title), offered, class_="head"),
            difference_view(before, event.kv, secrets=show == "secrets")
            if show and not deleted
            else None,
        )


# Changes


async def change_key(visit: Visit, form: Mapping[str, str]) -> str | Page:
    """Write a new or an earlier value, or delete the key; with `preview`, only show what that would
    change. Refused if somebody else has changed the key since the page was shown. Returns the
    address of the key."""
    cluster = visit.cluster
    key = visit.raw("key") or form.get("name", "").encode()
    seen, back_to = form.get("revision", ""), form.get("back-to", "")
    if not key or not is_revision(seen) or (back_to and not is_revision(back_to)):
        raise SpecError("This form is incomplete.")
    client = cluster.connected().connection.client()
    now = await client.kv.get(key)
    value = await wanted_value(client, key, form)
    if form.get("preview"):
        return preview_page(visit, key, now, value, form)
    lease = now.lease if now is not None else 0
    change = Delete(key) if value is None else Put(key, value, lease)
    answer = await client.kv.txn([If(key, Aspect.MOD_REVISION, "=", int(seen))], [change])
    if not answer.succeeded:
        raise Refused(
            "The key was not written, because somebody else has changed it meanwhile.",
            why=f"You saw revision {seen}." if int(seen) else "It did not exist when you saw it.",
            remedy="Open the key again, and check its new value.",
            code="REF-051",
        )
    done = "deleted" if value is None else "written"
    cluster.writer.did(
        "keys", f"A key was {done} in the dashboard, at revision {answer.header.revision:,}"
    )
    cluster.questions.forget_all()
    return key_address(cluster, key, visit.text("show") or ("" if value is None else "value"))


def is_revision(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) < 19


async def wanted_value(client: CoreClient, key: bytes, form: Mapping[str, str]) -> bytes | None:
    """None: the key is deleted."""
    if form.get("delete"):
        return None
    if back_to := form.get("back-to", ""):
        # The oldest value in the history outlives the compaction of its own revision.
        for event in await history(client, key):
            if event.revision == int(back_to) and event.type is EventType.PUT:
                return event.kv.value
        raise SpecError(
            f"etcd no longer has the value of revision {back_to}.",
            why="It has compacted its history since the page was shown.",
            remedy="To bring the value back from a backup, choose Bring back keys on the page Keys.",
        )
    return form.get("value", "").replace("\r\n", "\n").encode()


def preview_page(
    visit: Visit, key: bytes, now: KeyValue | None, value: bytes | None, form: Mapping[str, str]
) -> Page:
    """The difference is to the present value, so the approval is for its revision."""
    cluster, show = visit.cluster, visit.text("show")
    revision, target = now.mod_revision if now else 0, key_address(cluster, key, show)
    after = None if value is None else KeyValue(key, value, 0, 0, 0, 0)
    is_typed = "value" in form
    # Before a deletion, a value that was not asked for stays hidden.
    difference = difference_view(now, after, secrets=show == "secrets") if after or show else None
    same = {name: form.get(name, "") for name in ("value", "back-to", "delete")}
    verb = "Delete" if value is None else "Write"
    warnings = list(warnings_about(now, value, int(form["revision"])))
    approval = post_form(
        target,
        hidden_fields(revision=revision, **same),
        actions(
            tag("button", verb, class_="main danger" if warnings or not after else "main"),
            button("Cancel", target if now else address(cluster, "keys")),
        ),
    )
    sizes = " → ".join(size(len(kv.value)) if kv else "no key" for kv in (now, after))
    body = [
        card(
            "Nothing is changed yet", tag("p", sizes, class_="why"), difference, warnings, approval
        ),
        card("Edit again", edit_form(target, revision, (value or b"").decode()))
        if is_typed
        else None,
    ]
    page = Page(f"{verb} {key_name(key)}?", [], None, fixed=joined(body), is_answer=True)
    page.before = above(cluster, key)
    return page


def warnings_about(now: KeyValue | None, value: bytes | None, seen: int) -> Iterator[Html]:
    if (now.mod_revision if now else 0) != seen:
        what = (
            "Somebody else has changed this key since you opened it."
            if seen
            else "This key exists."
        )
        yield notice("warn", f"{what} The difference is to its present value.", role="alert")
    if now is not None and value is not None and is_json(now.value) and json_fault(value):
        what = f"The present value is valid JSON, and the new one is not: {json_fault(value)}."
        yield notice("warn", what, role="alert")
    if now is not None and read_stored(now.value) is not None:
        yield notice("warn", "This is a Kubernetes object. This change bypasses the API server.")
