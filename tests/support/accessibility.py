"""Checks that a page can be used with a screen reader, and with only the keyboard."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from html.parser import HTMLParser
from itertools import pairwise

FIELDS = ("input", "textarea", "select")
NO_END = ("br", "hr", "img", "input", "link", "meta")


@dataclass
class Element:
    tag: str
    attributes: dict[str, str | None]
    parent: Element | None = None
    text: str = ""
    inside: list[Element] = field(default_factory=list)

    @property
    def name(self) -> str:
        """The name that a screen reader reads for an element."""
        return (self.attributes.get("aria-label") or self.whole_text).strip()

    @property
    def whole_text(self) -> str:
        return self.text + "".join(each.whole_text for each in self.inside)


class Tree(HTMLParser):
    def __init__(self, text: str) -> None:
        super().__init__()
        self.all: list[Element] = []
        self.open: list[Element] = []
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        parent = self.open[-1] if self.open else None
        found = Element(tag, dict(attrs), parent)
        self.all.append(found)
        if parent is not None:
            parent.inside.append(found)
        if tag not in NO_END:
            self.open.append(found)

    def handle_endtag(self, tag: str) -> None:
        assert self.open and self.open[-1].tag == tag, f"</{tag}> closes <{self.open[-1].tag}>"
        self.open.pop()

    def handle_data(self, data: str) -> None:
        if self.open:
            self.open[-1].text += data


def shortcomings(page: str) -> list[str]:
    tree = Tree(page)
    return [*of_headings(tree), *of_names(tree), *of_fields(tree), *of_structure(tree)]


def of_headings(tree: Tree) -> Iterator[str]:
    levels = [int(each.tag[1]) for each in tree.all if re.fullmatch("h[1-6]", each.tag)]
    if levels.count(1) != 1 or levels[0] != 1:
        yield f"the page must begin with its only h1: {levels}"
    for before, after in pairwise(levels):
        if after > before + 1:
            yield f"h{after} follows h{before}"


def of_names(tree: Tree) -> Iterator[str]:
    for each in tree.all:
        needs = each.tag in ("a", "button", "th", "summary", "nav", "title")
        if (needs or each.attributes.get("role") == "img") and not each.name:
            yield f"<{each.tag} {each.attributes}> has no name"
    navigation = [each.attributes.get("aria-label") for each in tree.all if each.tag == "nav"]
    if len(navigation) != len(set(navigation)) or None in navigation:
        yield f"each menu needs a name of its own: {navigation}"


def of_fields(tree: Tree) -> Iterator[str]:
    labels = {each.attributes.get("for") for each in tree.all if each.tag == "label"}
    for each in tree.all:
        is_shown = each.tag in FIELDS and each.attributes.get("type") != "hidden"
        if is_shown and each.attributes.get("id") not in labels:
            yield f"<{each.tag} {each.attributes}> has no label"


def of_structure(tree: Tree) -> Iterator[str]:
    by_tag = {each.tag: each for each in tree.all}
    if not by_tag["html"].attributes.get("lang"):
        yield "the html element has no lang"
    if "main" not in by_tag:
        yield "the page has no main element"
    ids = Counter(each.attributes["id"] for each in tree.all if "id" in each.attributes)
    yield from (
        f"there are {number} elements with the id {name}"
        for name, number in ids.items()
        if number > 1
    )
    for each in tree.all:
        if int(each.attributes.get("tabindex") or 0) > 0:
            yield "a tabindex above 0 changes the order of the Tab key"
        if each.tag == "table" and not any(one.tag == "caption" for one in each.inside):
            yield "a table has no caption"
        if "style" in each.attributes or any(name.startswith("on") for name in each.attributes):
            yield f"<{each.tag}> has a style or script attribute, which the browser ignores"


def contrast(one: str, other: str) -> float:
    """The contrast ratio of two colours such as #1c2429, as WCAG defines it: 1 to 21."""
    light, dark = sorted((luminance(one), luminance(other)), reverse=True)
    return (light + 0.05) / (dark + 0.05)


def luminance(colour: str) -> float:
    parts = [int(colour[place : place + 2], 16) / 255 for place in (1, 3, 5)]
    linear = [
        each / 12.92 if each <= 0.04045 else ((each + 0.055) / 1.055) ** 2.4 for each in parts
    ]
    return 0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]
