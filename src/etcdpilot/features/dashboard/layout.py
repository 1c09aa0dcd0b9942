"""What all pages have in common: what was asked for, the frame, and addresses."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Awaitable, Callable, Hashable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote_to_bytes, urlencode

from msgspec import Struct, field

from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.page_queries import KEPT_SECONDS, ReadTime
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    SIGNS,
    command_box,
    label,
    local,
    menu_link,
    post_form,
    sign,
    when,
)
from etcdpilot.features.dashboard.verdict_wording import verdict
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError, SpecError

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient
    from etcdpilot.features.dashboard.actions import DashboardAction
    from etcdpilot.features.dashboard.clusters import WatchedCluster


FRESH_SECONDS = 10.0  # for which an answer is not called out of date
# Address and title of the pages of a cluster, in the order of the menu.
MENU = (
    ("", "Overview"),
    ("members", "Members"),
    ("timeline", "Timeline"),
    ("space", "Space"),
    ("keys", "Keys"),
    ("backups", "Backups"),
    ("certificates", "Certificates"),
)
# The tab of the pages that have none of their own.
TABS = {
    "overview": "",
    "repair": "",
    "member": "members",
    "plan": "timeline",
    "plans": "timeline",
    "key": "keys",
    "undo": "keys",
    "backup": "backups",
    "undo-events": "backups",
}


class NoSuchPage(SpecError):
    """The server answers it with the status 404."""


class Visit(Struct, frozen=True):
    """A request for a page of a cluster. `is_update`: it comes from the page, not from a person.

    `reads` collects when each kept answer on the page was read."""

    cluster: WatchedCluster
    query: bytes = b""
    changes: bool = False  # are allowed
    is_update: bool = False
    reads: list[ReadTime] = field(default_factory=list)

    def raw(self, name: str) -> bytes:
        """A field of the address as bytes: keys need not be text."""
        for part in self.query.split(b"&"):
            given, _, value = part.partition(b"=")
            if given == name.encode():
                return unquote_to_bytes(value.replace(b"+", b" "))
        return b""

    def text(self, name: str) -> str:
        return self.raw(name).decode(errors="replace").strip()

    def number(self, name: str) -> int:
        """0 unless it is one that etcd could take."""
        raw = self.raw(name).strip()
        return int(raw) if raw.isdigit() and len(raw) < 19 else 0

    async def ask[Answer](
        self,
        what: Hashable,
        find_out: Callable[[], Awaitable[Answer]],
        kept: float = KEPT_SECONDS,
        revision: int | None = None,
    ) -> Answer | EtcdpilotError | None:
        """None while there is no answer. The page shows the age of the answer."""
        answer, read = await self.cluster.questions.ask(
            what, find_out, is_update=self.is_update, kept=kept, revision=revision
        )
        if answer is not None:
            self.reads.append(read)
        return answer

    async def ask_etcd[Answer](
        self,
        what: Hashable,
        find_out: Callable[[CoreClient], Awaitable[Answer]],
        kept: float = KEPT_SECONDS,
    ) -> Answer | EtcdpilotError | None:
        """As `ask`, for an answer that depends on the keys."""

        async def connected() -> Answer:
            return await find_out(self.cluster.connected().connection.client())

        return await self.ask(what, connected, kept, present_revision(self.cluster))


def present_revision(cluster: WatchedCluster) -> int:
    """Return the revision of the last look, or 0 if it is not known."""
    return (cluster.status and cluster.status.revision) or 0


@dataclass
class Page:
    """One page. `parts` are updated when their HTML changes. `before` and `fixed` stand around them
    and stay, like a part into which somebody has typed. `document` is the same for programs."""

    title: str
    parts: list[tuple[str, Html]]
    document: object
    command: Command | None = None  # that shows the same on the command line
    fixed: Html = NOTHING
    goto: str = ""  # a page that follows by itself, such as a run that has begun
    status: int = 200
    before: Html = NOTHING
    buttons: Html = NOTHING  # beside the title
    layout: str = ""  # a class of style.css that arranges the parts
    is_answer: bool = False  # to a form, so it cannot be asked for again
    age: Html = NOTHING  # of what it shows


class Frame(Struct, frozen=True):
    """Around a page: which cluster it is about, and what this server allows."""

    clusters: Sequence[WatchedCluster]
    allow_changes: bool
    cluster: WatchedCluster | None = None
    place: str = ""  # in MENU


def hash_of(html: Html) -> str:
    return hashlib.sha256(html.encode(errors="replace")).hexdigest()[:16]


def part(name: str, html: Html) -> Html:
    return tag("div", html, data_part=name, data_hash=hash_of(html))


def age_view(visit: Visit, again: str) -> Html:
    """Say when the oldest answer on a page was read, and warn if keys were written since."""
    if not visit.reads:
        return NOTHING
    unchanged = (None, present_revision(visit.cluster))
    old = [each for each in visit.reads if time.time() - each.at > FRESH_SECONDS]
    warning = None
    if any(each.revision not in unchanged for each in old):
        warning = [
            label("warn", "Keys may have changed since."),
            tag("a", "Read again", href=again),
        ]
    read = tag("span", "Read at ", when(local(min(each.at for each in visit.reads))))
    return tag("p", read, warning, class_="age")


def whole_page(page: Page, frame: Frame) -> Html:
    command = page.command.line(frame.cluster.selection) if page.command and frame.cluster else ""
    footer = tag("footer", tag("p", "The same on the command line:"), command_box(command))
    main = tag(
        "main",
        tag("div", tag("h1", page.title), page.buttons, class_="title"),
        part("age", page.age),
        page.before,
        tag("div", [part(*each) for each in page.parts], class_=f"parts {page.layout}".strip()),
        page.fixed,
        footer if command else None,
        id="main",
        tabindex="-1",
        class_=f"of-{page.layout}" if page.layout else None,
        data_answer=page.is_answer,
    )
    lost = "The dashboard is unreachable, so this page is out of date. Reconnecting…"
    body = [
        tag("a", "Skip to the content", href="#main", class_="skip"),
        header(frame),
        main,
        tag("p", lost, id="lost", role="status", hidden=True),
        tag("div", id="tip", aria_live="polite", hidden=True),
    ]
    name = frame.cluster.name if frame.cluster else "Clusters"
    title = page.title if page.title == name else f"{page.title} · {name}"
    return document(f"{health_title(frame)} · {title}", body, script=True)


def document(title: str, body: Content, *, script: bool = False) -> Html:
    head = [
        tag("meta", charset="utf-8"),
        tag("meta", name="viewport", content="width=device-width, initial-scale=1"),
        tag("meta", name="color-scheme", content="light dark"),
        tag("title", f"{title} · etcdpilot"),
        tag("link", rel="stylesheet", href="/files/style.css"),
        tag("link", rel="icon", href="/files/icon.svg", type="image/svg+xml"),
        tag("script", src="/files/page.js", defer=True) if script else None,
    ]
    return joined(
        Html("<!doctype html>"), tag("html", tag("head", head), tag("body", body), lang="en")
    )


def header(frame: Frame) -> Html:
    logo = tag("img", src="/files/icon.svg", alt="", width=22, height=22)
    mode = "Changes allowed" if frame.allow_changes else "Read-only"
    menu = None
    if frame.cluster is not None:
        links = [
            menu_link(title, address(frame.cluster, place), place == frame.place, "page")
            for place, title in MENU
        ]
        menu = tag("nav", links, aria_label="Pages of this cluster", class_="tabs")
    return tag(
        "header",
        tag("a", logo, tag("span", "etcdpilot"), href="/", class_="home"),
        part("health", health_view(frame)),
        menu,
        post_form(
            "/logout",
            tag("span", mode, class_="mode open" if frame.allow_changes else "mode"),
            tag("button", "Log out"),
        ),
    )


def badness(cluster: WatchedCluster) -> int:
    """3 for a cluster that does not answer, or refuses writes."""
    kind = verdict(cluster).kind
    works = cluster.problem is None and cluster.status and cluster.status.quorum.holds
    return 3 if kind == "bad" and not works else ["good", "work", "warn", "bad"].index(kind) - 1


def health_title(frame: Frame) -> str:
    """The beginning of a title, which a narrow tab of a browser still shows."""
    kind, _, word = verdict(frame.cluster or max(frame.clusters, key=badness))
    return f"{SIGNS[kind]} {word}"


def health_view(frame: Frame) -> Html:
    """Of this cluster in a word, and of the others as a sign."""
    links = []
    for each in frame.clusters:
        kind, sentence, word = verdict(each)
        is_own = each is frame.cluster
        content = [tag("strong", each.name), label(kind, word) if is_own else sign(kind, word)]
        links.append(
            tag(
                "a",
                content,
                href=address(each),
                title=sentence,
                class_=f"health {kind}",
                aria_current="true" if is_own and len(frame.clusters) > 1 else None,
            )
        )
    return tag("nav", links, aria_label="Clusters", class_="clusters")


def address(cluster: WatchedCluster, place: str = "") -> str:
    return f"/c/{cluster.slug}/{place}"


def link_to(cluster: WatchedCluster, place: str, /, **query: str | bytes | int) -> str:
    """Empty fields are left out."""
    given = urlencode({name: value for name, value in query.items() if value}, quote_via=quote)
    return address(cluster, place) + (f"?{given}" if given else "")


def member_address(cluster: WatchedCluster, name: str) -> str:
    return link_to(cluster, "member", name=name)


def plan_address(cluster: WatchedCluster, action: DashboardAction) -> str:
    return f"{address(cluster, 'plan')}?{action.query}"
