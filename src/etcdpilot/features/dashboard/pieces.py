"""The pieces that pages are made of."""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.console.findings.status_output import quorum_text
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.model.advice import Advice, Remedy, rendered, set_apart, with_conditions
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.sentences import clean, printable
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.units import time_text

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

SIGNS = {"good": "✓", "bad": "✕", "warn": "!", "work": "…", "note": "i"}
NOTHING = Html("")


def sign(kind: str, spoken: str = "") -> Html:
    """An icon of style.css. Its shape differs too: the colour is never the only signal."""
    if spoken:
        return tag("span", class_=f"sign {kind}", role="img", aria_label=spoken)
    return tag("span", class_=f"sign {kind}", aria_hidden="true")


def label(kind: str, text: str) -> Html:
    return tag("span", sign(kind), tag("span", text), class_=f"label {kind}")


def notice(kind: str, *content: Content, role: str | None = None) -> Html:
    return tag("div", sign(kind), tag("div", content), class_=f"notice {kind}", role=role)


def button(text: str, href: str, kind: str = "", *, spoken: str | None = None) -> Html:
    """A link that looks like a button. It changes nothing by itself."""
    return tag("a", text, href=href, class_=f"button {kind}".strip(), aria_label=spoken)


def actions(*buttons: Content) -> Html:
    return tag("div", buttons, class_="actions")


def menu_link(text: str, href: str, is_current: bool, kind: str = "true") -> Html:
    """`kind` is the value of `aria-current` for the link that leads to what is shown."""
    return tag("a", text, href=href, aria_current=kind if is_current else None)


def card(title: str, *content: Content, beside: Content = None) -> Html:
    head = tag("div", tag("h2", title), beside, class_="head")
    return tag("section", head, content, class_="card")


def empty(text: str, *more: Content) -> Html:
    """In place of a list without rows: why, and what to do."""
    return tag("div", tag("p", text), more, class_="empty")


def post_form(action: str, *content: Content, class_: str | None = None) -> Html:
    """A form that changes something. However often it is sent, the server carries it out once."""
    once = hidden_fields(once=secrets.token_hex(8))
    return tag("form", once, content, method="post", action=action, class_=class_)


def query_form(
    action: str, *content: Content, class_: str = "inline", role: str | None = None
) -> Html:
    """A form that only opens a page."""
    return tag("form", content, method="get", action=action, class_=class_, role=role)


def hidden_fields(**fields: object) -> list[Html]:
    given = ((name, value) for name, value in fields.items() if value not in ("", None))
    return [tag("input", type="hidden", name=name, value=value) for name, value in given]


def form_field(title: str, control: Html, control_id: str) -> Html:
    return tag("div", tag("label", title, for_=control_id), control, class_="field")


def text_field(name: str, title: str, **attributes: object) -> Html:
    control = tag("input", name=name, id=name, autocomplete="off", spellcheck="false", **attributes)
    return form_field(title, control, name)


def facts(rows: Iterable[tuple[str, Content]]) -> Html:
    return tag("dl", [[tag("dt", name), tag("dd", value)] for name, value in rows], class_="facts")


def command_box(command: str) -> Html:
    copy = tag("button", "Copy", type="button", data_copy=command, aria_label=f"Copy {command}")
    return tag("div", tag("code", command), copy, class_="command")


def table(
    caption: str,
    head: Sequence[str],
    rows: Iterable[Sequence[Content]],
    *,
    numbers: Sequence[str] = (),
    kind: str = "",
) -> Html:
    """`numbers`: columns that are aligned to the right. On a narrow screen each row becomes a card,
    whose cells begin with the title of the column."""
    kinds = ["number" if each in numbers else None for each in head]
    columns = [tag("th", x, scope="col", class_=own) for x, own in zip(head, kinds, strict=True)]
    body = []
    for first, *others in rows:
        cells = [
            tag("td", tag("div", cell), data_label=name, data_none=cell in ("", "–"), class_=own)
            for name, cell, own in zip(head[1:], others, kinds[1:], strict=True)
        ]
        body.append(tag("tr", tag("th", first, scope="row"), cells))
    content = [tag("caption", caption), tag("thead", tag("tr", columns)), tag("tbody", body)]
    return tag("div", tag("table", content, class_=kind or None), class_="table")


def key_name(key: bytes) -> str:
    """Return the name of a key, with a sign for each space that would not be seen."""
    return re.sub(r"(?<![^ /]) | (?![^ /])", "␣", printable(key))


def some_keys(keys: Sequence[bytes]) -> str:
    more = f" and {len(keys) - 20:,} more" if len(keys) > 20 else ""
    return ", ".join(map(key_name, keys[:20])) + more


def counted(number: int, one: str, many: str = "") -> str:
    """`30,000 keys`."""
    return f"{number:,} {one if number == 1 else many or one + 's'}"


def whole(number: int | None) -> str:
    return "–" if number is None else f"{number:,}"


def local(at: float) -> datetime:
    """In the time zone of this machine, as on the command line. The browser may have another."""
    return datetime.fromtimestamp(at, UTC).astimezone()


def zone() -> str:
    return datetime.now(UTC).astimezone().tzname() or "local time"


def when(at: datetime) -> Html:
    return tag("time", time_text(at, local=True), datetime=at.isoformat(timespec="seconds"))


def quorum_view(quorum: Quorum, *, names_outage: bool = True) -> Html:
    """Show a sign for each voter: those that answer, that run without a leader, and the others.

    Without `names_outage`, a lost quorum is only counted, because a headline has named it."""
    text = quorum_text(quorum)
    if quorum.is_listed and not (names_outage or quorum.holds):
        text = f"{quorum.counted}, {quorum.needed} needed"
    gone = quorum.voters - quorum.answering - quorum.leaderless
    signs = "●" * quorum.answering + "◐" * quorum.leaderless + "○" * gone
    kind = "" if quorum.tolerance > 0 else "thin" if quorum.holds else "none"
    return tag(
        "span",
        tag("span", signs, class_="voters", aria_hidden="true"),
        f" {text}",
        class_=f"quorum {kind}",
    )


def paragraphs(advice: Advice, cluster: WatchedCluster) -> Iterator[Html]:
    """Sentences, and a box for each command that is not within one, and for each indented line
    that is no sentence."""
    for line in with_conditions(advice).lines():
        command = set_apart(line)
        text = rendered(Remedy(line[:-1] if command else line), cluster.selection)
        if text.startswith("  ") and text.strip() and not text.rstrip().endswith((".", ":")):
            yield command_box(text.strip())
        elif text.strip():
            yield tag("p", with_code(text.strip()))
        if command:
            yield command_box(command.line(cluster.selection))
        if command and command.remark:
            yield tag("p", command.remark)


def with_code(text: str) -> Html:
    """What stands between backticks is code."""
    pieces = text.rstrip().split("`")
    if len(pieces) % 2 == 0:
        return joined(text)
    return joined([tag("code", each) if place % 2 else each for place, each in enumerate(pieces)])


def waiting(text: str) -> Html:
    return tag("p", label("work", text), role="status")


def not_yet(
    found: EtcdpilotError | None, text: str, cluster: WatchedCluster
) -> tuple[Html, object]:
    """What a page shows, and its document, while something is not known."""
    if found is None:
        return waiting(text), None
    return error_view(found, cluster), {"error": rendered(found.whole, cluster.selection)}


def error_view(error: EtcdpilotError, cluster: WatchedCluster, kind: str = "bad") -> Html:
    what = tag("p", tag("strong", with_code(error.what)))
    return notice(kind, what, error_details(error, cluster))


def error_details(error: EtcdpilotError, cluster: WatchedCluster) -> list[Html]:
    """What follows the first sentence."""
    problems = error.problems if isinstance(error, SpecError) else ()
    lines = (*(clean(str(each)) for each in problems), *error.why.splitlines())
    return [*(tag("p", with_code(each)) for each in lines), *paragraphs(error.advice, cluster)]
