"""Brings back deleted keys, or undoes all changes below a prefix."""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING, Any

from etcdpilot.console.text import printable
from etcdpilot.features.dashboard.actions import DashboardAction, ways_on
from etcdpilot.features.dashboard.earlier_keys import (
    KeyScope,
    UndoOffer,
    UndoWish,
    offer_for,
    save_replaced,
)
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.key_values import difference_view
from etcdpilot.features.dashboard.layout import Page, Visit, address, link_to, plan_address
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    actions,
    button,
    card,
    command_box,
    counted,
    empty,
    error_view,
    form_field,
    hidden_fields,
    key_name,
    label,
    not_yet,
    notice,
    post_form,
    query_form,
    some_keys,
    table,
    text_field,
    when,
    zone,
)
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, Refused, SpecError
from etcdpilot.model.reports.undo_events import EventKind
from etcdpilot.model.units import size, time_text
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import unfinished
from etcdpilot.workflows.keys.undo_writes import LEASED, KeyUndo, Reversal, UndoPlan

if TYPE_CHECKING:
    from etcdpilot.console.recovery.undo_event_output import History

TITLE = "Bring back keys"
SHOWN, LONGEST_SHOWN = 100, 20_000  # keys, and bytes of a value
FIELDS = (
    "prefix",
    "only",
    "backup",
    "at",
    "revision",
    "change",
    "all",
    "drop-leases",
    "show",
    "skip",
)
SCOPES = {
    KeyScope.BELOW: "All that begin with this",
    KeyScope.FOLDER: "Those directly in this folder",
    KeyScope.KEY: "Only this key",
}
EFFECTS = {
    "added": ("good", "bring back"),
    "changed": ("warn", "change back"),
    "removed": ("bad", "delete"),
}

HEAD = ("Event", "Name", "Time", "Revision", "Action")


def wish_of(visit: Visit) -> UndoWish:
    """A time or a revision goes before the backup, which the form always names."""
    if change := visit.text("change"):
        return UndoWish(visit.raw("prefix"), only_missing=False, change=change)
    scopes = {each.value: each for each in KeyScope}
    if visit.text("only") not in scopes:
        raise SpecError(f"{visit.text('only')!r} is neither `key` nor `folder`.")
    at, revision = visit.text("at"), visit.number("revision")
    if visit.text("revision") and not revision:
        raise SpecError(f"{visit.text('revision')!r} is not a revision.")
    if at and revision:
        raise SpecError("Name a time or a revision, not both.")
    return UndoWish(
        visit.raw("prefix"),
        "" if at or revision else visit.text("backup"),
        revision,
        at,
        only_missing=not visit.text("all"),
        drop_leases=bool(visit.text("drop-leases")),
        scope=scopes[visit.text("only")],
    )


def same_page(visit: Visit, **other: str | int) -> str:
    return link_to(visit.cluster, "undo", **{**{x: visit.raw(x) for x in FIELDS}, **other})


async def undo_page(visit: Visit) -> Page:
    cluster, wish = visit.cluster, wish_of(visit)
    await cluster.list_backups(is_update=visit.is_update)
    form = NOTHING if wish.change else wish_form(visit, wish)
    page = Page(TITLE, [("form", form)], None, Command("kv undo PREFIX --since 10m"))
    if not wish.has_source:
        return page
    # The plan stays as it is while somebody reads it.
    found = await visit.ask_etcd(wish, lambda etcd: offer_for(wish, cluster, etcd), math.inf)
    if isinstance(found, UndoOffer):
        body, page.document = offer_view(visit, found), offer_document(found)
    else:
        body, page.document = not_yet(found, "The earlier keys are being read…", cluster)
    page.command = None  # it stands at the plan
    page.parts.append(("plan", body))
    return page


def wish_form(visit: Visit, wish: UndoWish) -> Html:
    stored = visit.cluster.backups.sound if visit.cluster.backups else ()
    names = {
        each.name.partition("/")[2]: time_text(each.taken_at, local=True)
        for each in reversed(stored)
    }
    options = [
        tag("option", x, value=name, selected=name == wish.backup) for name, x in names.items()
    ]
    backups = tag("select", options or tag("option", "none", value=""), id="backup", name="backup")
    scopes = [
        tag("option", text, value=scope.value, selected=scope is wish.scope)
        for scope, text in SCOPES.items()
    ]
    effects = [
        tag("option", "Bring back deleted keys", value=""),
        tag("option", "Undo all changes", value="yes", selected=not wish.only_missing),
    ]
    form = query_form(
        address(visit.cluster, "undo"),
        text_field("prefix", "Prefix or key", value=wish.prefix.decode(errors="replace")),
        form_field("Which keys", tag("select", scopes, id="only", name="only"), "only"),
        form_field("From the backup", backups, "backup"),
        text_field("at", f"or the time ({zone()})", value=wish.at, placeholder="10m, or 14:05"),
        text_field("revision", "or the revision", value=wish.revision or "", inputmode="numeric"),
        form_field("What", tag("select", effects, id="all", name="all"), "all"),
        tag("button", "Show the keys", class_=None if wish.has_source else "main"),
    )
    return tag("div", form, class_="card")


def effect_of(reversal: Reversal) -> str:
    return reversal.difference.change.value


def offer_document(offer: UndoOffer) -> dict[str, Any]:
    plan = offer.plan
    return {
        "approve": offer.token,
        "revision": plan.revision,
        "counts": {**dict.fromkeys(EFFECTS, 0), **plan.counts},
        "lease_ended": len(plan.expired),
        "notes": offer.notes,
        "keys": [
            {"key": printable(x.key), "change": effect_of(x)} for x in islice(plan.reversals, SHOWN)
        ],
    }


def offer_view(visit: Visit, offer: UndoOffer) -> Html:
    plan = offer.plan
    counts = plan.counts
    totals = [
        label(kind, f"{counted(counts[effect], 'key')} to {words}")
        for effect, (kind, words) in EFFECTS.items()
        if counts[effect]
    ]
    nothing = "No key is missing." if wish_of(visit).only_missing else "Nothing to undo."
    summary = card(
        "What would change",
        tag("p", totals or label("note", nothing), class_="totals", role="status"),
        tag("p", " ".join(offer.notes), class_="why"),
        expired_view(visit, plan),
        keys_notice(LEASED, plan.leased) if plan.leased else None,
        approval(visit, offer, counts) if plan.reversals else None,
    )
    return joined(summary, keys_view(visit, plan) if plan.reversals else None)


def keys_notice(why: str, keys: Sequence[bytes]) -> Html:
    return notice("warn", f"{why}: {some_keys(keys)}")


def expired_view(visit: Visit, plan: UndoPlan) -> Html | None:
    if not plan.expired:
        return None
    if wish_of(visit).change:
        return keys_notice("Left out, because the lease has ended", plan.expired)
    text = (
        f"{counted(len(plan.expired), 'key is', 'keys are')} left out, because the lease has ended."
    )
    more = button("Write them without a lease", same_page(visit, **{"drop-leases": "yes"}))
    return notice("warn", tag("p", text), more)


def approval(visit: Visit, offer: UndoOffer, counts: Counter[str]) -> Html:
    command = command_box(offer.command.line(visit.cluster.selection)) if offer.command else None
    if not visit.changes and command is None:
        return tag("p", "This dashboard is read-only. Start it with --allow-changes.")
    if not visit.changes:
        return joined(tag("p", "This dashboard is read-only. On the command line:"), command)
    keys, only_adds = counted(counts.total(), "key"), counts.total() == counts["added"]
    form = post_form(
        same_page(visit),
        hidden_fields(approve=offer.token),
        tag("p", "A key that somebody changes meanwhile stays as it is."),
        tag("button", f"Bring back {keys}", class_="main")
        if only_adds
        else tag("button", f"Change {keys}", class_="main danger"),
    )
    if command is None:
        return form
    return joined(form, tag("p", "The same on the command line:", class_="why after"), command)


def keys_view(visit: Visit, plan: UndoPlan) -> Html:
    """What loses something comes first."""
    skipped, show = visit.number("skip"), visit.text("show")
    ordered = chain.from_iterable(map(plan.of_kind, reversed(EFFECTS)))
    rows = [key_cells(each, show) for each in islice(ordered, skipped, skipped + SHOWN)]
    has_more = skipped + SHOWN < len(plan.reversals)
    caption = f"Keys {skipped + 1:,} to {skipped + len(rows):,} of {len(plan.reversals):,}"
    values = None if show else actions(button("Show the values", same_page(visit, show="values")))
    more = (
        actions(button("Next keys", same_page(visit, skip=skipped + SHOWN))) if has_more else None
    )
    found = table(
        caption, ("Key", "Action", "Value" if show else "Earlier size"), rows, kind="keys"
    )
    return joined(values, found if rows else NOTHING, more)


def key_cells(reversal: Reversal, show: str) -> list[Content]:
    now, earlier = reversal.now, reversal.earlier
    value: Content = size(len(earlier.value)) if earlier else "–"
    if show and all(len(kv.value) <= LONGEST_SHOWN for kv in (now, earlier) if kv):
        value = difference_view(now, earlier, secrets=False)
    return [key_name(reversal.key), label(*EFFECTS[effect_of(reversal)]), value]


async def carry_out(visit: Visit, form: Mapping[str, str]) -> Page:
    """Exactly the plan that was shown."""

    async def agreed() -> None: ...

    cluster = visit.cluster
    offer = cluster.questions.answer_to(wish_of(visit))
    if not isinstance(offer, UndoOffer) or offer.token != form.get("approve"):
        raise Refused(
            "Nothing was changed, because this list of keys is out of date.",
            remedy="Go back, load the page again, and check the new list.",
            code="REF-051",
        )
    cluster.questions.forget_all()  # so that no other page can approve it too
    saved = await asyncio.to_thread(save_replaced, offer.plan, cluster)
    failure = None
    work = KeyUndo(cluster.connected().connection.client(), offer.plan)
    try:
        await work.run(agreed)
    except ClusterFailed as error:
        failure = error
    cluster.questions.forget_all()
    if work.undone:
        what = f"{counted(work.undone, 'key was', 'keys were')} reverted in the dashboard"
        cluster.writer.did("keys", what)
    body = joined(result_view(visit, work, saved.name, failure))
    return Page(TITLE, [], None, fixed=body, is_answer=True, status=400 if failure else 200)


def result_view(
    visit: Visit, work: KeyUndo, change: str, failure: ClusterFailed | None
) -> Iterator[Html]:
    cluster, plan = visit.cluster, work.plan
    is_whole = work.undone == len(plan.reversals)
    verb = "brought back" if wish_of(visit).only_missing else "changed"
    done = f"{work.undone:,} of {counted(len(plan.reversals), 'key')} {verb}."
    yield notice("good" if is_whole else "warn", tag("strong", done), role="status")
    yield from (keys_notice(why, keys) for why, keys in work.left_out.items())
    if failure is not None:
        yield error_view(failure, cluster)
    folder = plan.prefix[: plan.prefix.rfind(b"/") + 1]
    back = link_to(cluster, "undo", prefix=plan.prefix, change=change)
    yield actions(
        button("Show what is left", same_page(visit), "main") if failure else None,
        button("Open the keys", link_to(cluster, "keys", prefix=folder)),
        button("Take this back…", back) if work.undone else None,
    )


async def undo_events_page(visit: Visit) -> Page:
    from etcdpilot.console.recovery.undo_event_output import history_document, history_with_file
    from etcdpilot.workflows.context.kept_copies import kept_copies

    cluster, page = visit.cluster, Page("Undo", [], None, Command("undo --list"))
    chosen = cluster.chosen
    if chosen is not None and not chosen.owns_configuration:
        why = "The dashboard does not reach the hosts that have the kept data. Run undo with --host or --pods."
        page.parts = [("events", empty(why))]
        return page

    async def find_out() -> History:
        # To read a volume takes a pod, and a page that only shows must not create one.
        kept = await kept_copies(cluster.connected(), reads_volumes=False)
        return await history_with_file(chosen or cluster.choose(), kept)

    history = await visit.ask("undo events", find_out, kept=60)
    if history is None or isinstance(history, EtcdpilotError):
        body, page.document = not_yet(history, "The hosts are searched for kept data…", cluster)
    else:
        body, page.document = events_view(visit, history), history_document(history)
    page.parts = [("restore", joined(open_restore_view(visit))), ("events", body)]
    return page


def open_restore_view(visit: Visit) -> Html | None:
    cluster = visit.cluster
    restore = unfinished(StateFolder(cluster.root)) if cluster.root else None
    if restore is None or (cluster.status and cluster.status.change):
        return None
    ways = ways_on(DashboardAction("restore"), restore) if visit.changes else ()
    buttons = [button(text, plan_address(cluster, action)) for text, action in ways]
    what = tag("p", f"The restore of {restore.source.name} is not finished.")
    return notice("warn", what, actions(*buttons))


def events_view(visit: Visit, history: History) -> Html:
    from etcdpilot.console.recovery.undo_event_output import revision_text, summary_of

    rows: list[list[Content]] = []
    for event in history.events:
        undo: Content = ""
        if visit.changes and event.kind is EventKind.REPLACED and event.source:
            plan = plan_address(visit.cluster, DashboardAction("undo", backup=event.name))
            undo = button("Undo…", plan, "danger", spoken=f"Undo {event.name}: show the plan")
        name = tag("code", event.name)
        rows.append([summary_of(event), name, when(event.time), revision_text(event), undo])
    unsearched = history.kept.unexamined.items()
    return joined(
        [notice("warn", f"Not searched for kept copies: {x}. {why}") for x, why in unsearched],
        table("Events that have kept data, the newest first", HEAD, rows, numbers=("Revision",))
        if rows
        else empty("Nothing to undo: no restore or repair has kept data of this cluster."),
    )
