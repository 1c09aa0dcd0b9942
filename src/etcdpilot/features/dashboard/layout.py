"""What all pages have in common: the frame, and the pieces that they are made of."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.console.status import quorum_text
from etcdpilot.features.dashboard.actions import DashboardAction, suggested_action
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.model.advice import Advice, Command, Remedy, rendered, set_apart
from etcdpilot.model.units import briefly

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.errors import EtcdpilotError
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.state.membership import Quorum

# Address and title of the pages of a cluster, in the order of the menu.
MENU = (
    ("", "Overview"),
    ("members", "Members"),
    ("plans", "Plans"),
    ("timeline", "Timeline"),
    ("space", "Space"),
    ("keys", "Keys"),
    ("backups", "Backups"),
    ("certificates", "Certificates"),
)


@dataclass
class Page:
    """One page. `parts` are replaced when their HTML changes. `fixed` follows them and stays, like
    a part with a text area, so that typed text is not lost. `document` is the same for programs."""

    title: str
    parts: list[tuple[str, Html]]
    document: object
    command: Command | None = None  # that shows the same on the command line
    fixed: Html = field(default_factory=lambda: Html(""))
    goto: str = ""  # a page that follows by itself, such as a run that has begun
    status: int = 200
    before: Html = field(default_factory=lambda: Html(""))  # the parts; stays like `fixed`


@dataclass(frozen=True, slots=True)
class Frame:
    """Around a page: which cluster it is about, and what this server allows."""

    clusters: Sequence[WatchedCluster]
    allow_changes: bool
    cluster: WatchedCluster | None = None
    place: str = ""  # in MENU


def hash_of(html: Html) -> str:
    return hashlib.sha256(html.encode()).hexdigest()[:16]


def whole_page(page: Page, frame: Frame) -> Html:
    name = frame.cluster.name if frame.cluster else "Clusters"
    body = [
        tag("a", "Skip to the content", href="#main", class_="skip"),
        header(frame),
        tag(
            "main",
            tag("h1", page.title),
            page.before,
            [
                tag("div", html, data_part=part, data_hash=hash_of(html))
                for part, html in page.parts
            ],
            page.fixed,
            command_footer(page.command.line(frame.cluster.selection))
            if page.command and frame.cluster
            else None,
            id="main",
            tabindex="-1",
        ),
        tag(
            "p",
            "The dashboard does not answer. Trying again…",
            id="lost",
            role="status",
            hidden=True,
        ),
    ]
    title = page.title if page.title == name else f"{page.title} · {name}"
    return document(title, body, script=True)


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
        [Html("<!doctype html>"), tag("html", tag("head", head), tag("body", body), lang="en")]
    )


def header(frame: Frame) -> Html:
    home = tag("a", "etcdpilot", href="/", class_="home")
    mode = "Changes allowed" if frame.allow_changes else "Read-only"
    badge = tag("span", mode, class_=f"mode {'open' if frame.allow_changes else ''}")
    out = tag("form", tag("button", "Log out"), method="post", action="/logout")
    rows = [tag("div", home, cluster_menu(frame), badge, out, class_="top")]
    if frame.cluster is not None:
        links = [
            tag(
                "a",
                title,
                href=address(frame.cluster, place),
                aria_current="page" if place == frame.place else None,
            )
            for place, title in MENU
        ]
        rows.append(tag("nav", links, aria_label="Pages of this cluster"))
    return tag("header", rows)


def cluster_menu(frame: Frame) -> Html | None:
    if len(frame.clusters) < 2:
        return tag("strong", frame.clusters[0].name) if frame.cluster else None
    links = [
        tag(
            "a",
            each.name,
            href=address(each),
            aria_current="true" if each is frame.cluster else None,
        )
        for each in frame.clusters
    ]
    return tag("nav", links, aria_label="Clusters", class_="clusters")


def address(cluster: WatchedCluster, place: str = "") -> str:
    return f"/c/{cluster.slug}/{place}"


def plan_address(cluster: WatchedCluster, action: DashboardAction) -> str:
    return f"{address(cluster, 'plan')}?{action.query}"


def command_footer(command: str) -> Html:
    return tag("footer", tag("p", "The same on the command line:"), command_box(command))


def command_box(command: str) -> Html:
    copy = tag("button", "Copy", type="button", data_copy=command, aria_label=f"Copy {command}")
    return tag("div", tag("code", command), copy, class_="command")


def label(kind: str, text: str) -> Html:
    """A word with a sign and a colour: the colour is never the only signal."""
    sign = {"good": "✓", "bad": "✗", "warn": "!", "work": "…"}.get(kind, "·")
    return tag("span", tag("span", sign, aria_hidden="true"), f" {text}", class_=f"label {kind}")


def table(caption: str, head: Sequence[str], rows: Iterable[Sequence[Content]]) -> Html:
    """On a narrow screen each row becomes a card, whose cells begin with the title of the
    column."""
    columns = tag("tr", [tag("th", each, scope="col") for each in head])
    body = []
    for row in rows:
        first, *others = row
        cells = [tag("th", first, scope="row")]
        cells += [
            tag("td", tag("span", cell), data_label=name)
            for name, cell in zip(head[1:], others, strict=True)
        ]
        body.append(tag("tr", cells))
    return tag("table", tag("caption", caption), tag("thead", columns), tag("tbody", body))


def when(at: datetime) -> Html:
    return tag("time", f"{at.astimezone():%Y-%m-%d %H:%M}", datetime=at.isoformat())


def old(age: timedelta) -> str:
    return f"{briefly(age)} ago"


def quorum_view(quorum: Quorum) -> Html:
    """One sign for each voter: those that answer, and the others."""
    signs = "●" * quorum.answering + "○" * (quorum.voters - quorum.answering)
    kind = "" if quorum.tolerance > 0 else "thin" if quorum.holds else "none"
    return tag(
        "span",
        tag("span", signs, class_="voters", aria_hidden="true"),
        f" {quorum_text(quorum)}",
        class_=f"quorum {kind}",
    )


def paragraphs(advice: Advice, cluster: WatchedCluster) -> Iterator[Html]:
    """Sentences, and a box for each command that is not within one, and for each indented line."""
    for line in Remedy(advice).lines():
        command = set_apart(line)
        text = rendered(Remedy(line[:-1] if command else line), cluster.selection)
        if text.strip():
            yield command_box(text.strip()) if text.startswith("  ") else tag("p", text.rstrip())
        if command:
            yield command_box(command.line(cluster.selection))
        if command and command.remark:
            yield tag("p", command.remark)


def not_yet(
    found: EtcdpilotError | None, waiting: str, cluster: WatchedCluster
) -> tuple[Html, object]:
    """What a page shows, and its document, while something is not known."""
    if found is None:
        return tag("p", label("work", waiting), role="status"), None
    return error_view(found, cluster), {"error": rendered(found.whole, cluster.selection)}


def error_view(error: EtcdpilotError, cluster: WatchedCluster) -> Html:
    why = tag("p", error.why) if error.why else None
    return tag(
        "div",
        label("bad", error.what),
        why,
        list(paragraphs(error.advice, cluster)),
        class_="problem",
    )


KINDS = {"critical": "bad", "error": "bad", "warning": "warn", "info": "note"}


def finding_view(finding: Finding, cluster: WatchedCluster, *, changes: bool) -> Html:
    severity = finding.severity.value
    head = tag(
        "h3", label(KINDS[severity], severity.capitalize()), f" {finding.where}: {finding.what}"
    )
    why = tag("p", finding.why) if finding.why else None
    return tag(
        "li",
        head,
        why,
        list(paragraphs(finding.remedy, cluster)),
        plan_link(finding.remedy, cluster) if changes else None,
        tag("p", f"{finding.rule}: ", Command("explain {}", finding.rule).line(), class_="code"),
    )


def plan_link(remedy: Advice, cluster: WatchedCluster) -> Html | None:
    """A link to the plan of what a remedy suggests."""
    action = suggested_action(remedy)
    if action is None:
        return None
    return tag("p", tag("a", "Show the plan", href=plan_address(cluster, action), class_="button"))
