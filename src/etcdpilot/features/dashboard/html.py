"""Writes HTML. Text is escaped, unless it is `Html` already."""

from collections.abc import Iterable
from html import escape
from typing import Any

EMPTY_TAGS = frozenset({"br", "hr", "img", "input", "link", "meta"})


class Html(str):
    """Text that is HTML: only `tag` and `joined` make it."""

    __slots__ = ()


Content = Html | str | int | None | Iterable[Any]


def tag(kind: str, /, *content: Content, **attributes: object) -> Html:
    """`tag("a", "more", href="/", class_="big")`. Attributes that are None or False are left out;
    `_` in a name becomes `-`."""
    words = [kind]
    for key, value in attributes.items():
        written = key.rstrip("_").replace("_", "-")
        if value is True:
            words.append(written)
        elif value is not None and value is not False:
            words.append(f'{written}="{escape(str(value))}"')
    start = f"<{' '.join(words)}>"
    return Html(start if kind in EMPTY_TAGS else f"{start}{joined(*content)}</{kind}>")


def joined(*content: Content) -> Html:
    """Everything in `content`, one after the other."""
    return Html("".join(map(markup_of, content)))


def markup_of(content: Content) -> str:
    if isinstance(content, Html):
        return content
    if isinstance(content, str | int):
        return escape(str(content))
    return "" if content is None else joined(*content)
