"""Texts to check, places in them, and corrections."""

import re
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from copy import replace
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cached_property

from msgspec import Struct

from etcdpilot.model.advice import Advice
from etcdpilot.model.findings import Severity

TEMPLATE_SUFFIXES = (".j2", ".jinja", ".jinja2", ".tmpl", ".tpl", ".template", ".erb", ".in")
# Jinja, Go's templates and ERB. None reaches over the start of another one.
TEMPLATE_PART = re.compile(
    r"\{\{(?:(?!\{\{).)*?\}\}|\{%(?:(?!\{%).)*?%\}|<%(?:(?!<%).)*?%>|(?<!\$)\{#(?:(?!\{#).)*?#\}",
    re.DOTALL,
)
STATEMENT = re.compile(
    r"\{[%#]|<%(?!=)|\{\{-?\s*(?:/\*|\$\w+\s*:?=|(?:if|else|end|range|with|define|block)\b)"
)
ENDING = re.compile(r"\{#|(?:\{[{%]|<%)[-+]?\s*end")
CHOOSING = re.compile(r"(?:\{[{%]|<%)[-+]?\s*el(?:se|s?if)\b")
ALONE = re.compile(r"[ \t]*(?:\n|\Z)")
FILLED_IN = "$_"  # what an expression begins with afterwards: a variable that nobody knows
BLANKS = re.compile(r"[^\n]")

# A web page or a word processor puts these in place of dashes, spaces and quotes.
LOOKALIKE = re.compile(
    r"(?P<dash>(?<![^\s\"'\[,])(?:[\u2010-\u2015\u2212]-?|-[\u2010-\u2015\u2212]|[\u2010-\u2015]{2})(?=[a-z]))"
    r"|(?P<space>(?<!\u00a0)\u00a0++(?= *+[-\\\u2010-\u2015])|(?<=[:\n])[ ]*+\u00a0[ \u00a0]*+|(?<!\u00a0)\u00a0++$)"
    r"|(?P<quotes>(?<==)[\u201c\u201d\u2018\u2019][^\n\"'\u201c\u201d\u2018\u2019]*+[\u201c\u201d\u2018\u2019])",
    re.MULTILINE,
)


@dataclass(frozen=True)
class Document:
    """A file that was given: its path, and its text. `saved`: its bytes when it was read."""

    name: str
    text: str = field(repr=False)
    saved: bytes = field(default=b"", repr=False, compare=False)

    @cached_property
    def line_starts(self) -> list[int]:
        return [0, *(found.end() for found in re.finditer("\n", self.text))]

    @cached_property
    def is_ours(self) -> bool:
        """Whether etcdpilot wrote it, and will write it again for another release."""
        return "# Written by etcdpilot" in self.text

    @cached_property
    def is_template(self) -> bool:
        return is_template(self.text)

    @cached_property
    def has_branches(self) -> bool:
        return has_branches(self.text)


class Place(Struct, frozen=True):
    """A part of a document. Both ends are offsets into its text."""

    document: Document
    start: int
    end: int

    @property
    def line(self) -> int:
        """Counted from 1."""
        return bisect_right(self.document.line_starts, self.start)

    @property
    def is_in_comment(self) -> bool:
        before = self.document.text[self.document.line_starts[self.line - 1] : self.start]
        return before.lstrip().startswith(("#", ";")) or " #" in before

    @property
    def text(self) -> str:
        return self.document.text[self.start : self.end]

    @property
    def before(self) -> Place:
        """Where text is inserted before it."""
        return Place(self.document, self.start, self.start)

    @property
    def behind(self) -> Place:
        """Where text is inserted after it."""
        return Place(self.document, self.end, self.end)

    def until(self, other: Place) -> Place:
        return Place(self.document, self.start, other.end)

    def contains(self, other: Place) -> bool:
        return (
            self.start <= other.start and other.end <= self.end and self.document == other.document
        )

    def touches(self, other: Place) -> bool:
        """Whether they have a character in common, or one is an empty place in the other."""
        overlap = self.start < other.end and other.start < self.end
        return (
            (overlap and self.document == other.document)
            or self.contains(other)
            or other.contains(self)
        )

    def part(self, text: str) -> Place:
        """Where `text` is first found in it, for example behind a quote. All of it otherwise."""
        start = self.document.text.find(text, self.start, self.end)
        return Place(self.document, start, start + len(text)) if start >= 0 else self

    @property
    def with_its_lines(self) -> Place:
        """Its lines if it is alone in them, apart from a comment or the dash of a list. Otherwise
        itself."""
        lines, text = self.whole_lines, self.document.text
        before, after = text[lines.start : self.start], text[self.end : lines.end]
        is_alone = before.strip() in ("", "-") and after.strip()[:1] in ("", "#")
        return lines if is_alone else self

    @property
    def whole_lines(self) -> Place:
        """All lines that it touches, with the line break at the end."""
        text = self.document.text
        start = text.rfind("\n", 0, self.start) + 1
        end = text.find("\n", max(self.start, self.end - 1))
        return Place(self.document, start, len(text) if end < 0 else end + 1)


class ByPlace[Item]:
    """Finds what is near a place, without looking at everything in a long file."""

    WIDTH = 64

    def __init__(self, items: Iterable[tuple[Place, Item]] = ()) -> None:
        self._items: defaultdict[tuple[str, int], list[Item]] = defaultdict(list)
        for place, item in items:
            self.add(place, item)

    def add(self, place: Place, item: Item) -> None:
        for key in self._keys(place):
            self._items[key].append(item)

    def near(self, place: Place) -> Iterator[Item]:
        """At least those whose place touches it, some of them more than once."""
        return (item for key in self._keys(place) for item in self._items.get(key, ()))

    def _keys(self, place: Place) -> Iterator[tuple[str, int]]:
        for part in range(place.start // self.WIDTH, place.end // self.WIDTH + 1):
            yield place.document.name, part


class Statement(Struct, frozen=True):
    """`Environment=` or `export` with its assignments. Without any, both mean something else."""

    whole: Place
    assignments: int
    instead: str = ""  # where a shell needs a command


class Edit(Struct, frozen=True):
    """Replaces the text at a place. A place without a length is where text is inserted.

    `removes`: the place of the setting that goes with it. `statement` goes with its last one.
    """

    place: Place
    text: str
    removes: Place | None = None
    statement: Statement | None = None


class Correction(Enum):
    """The kinds of edits that `--fix` writes. Either etcd does the same afterwards, or the text
    fails and can mean only one thing. Tests start a real etcd on each kind."""

    FLAG_PUNCTUATION = auto()
    MISSING_EQUALS = auto()
    FORMER_NAME_BESIDE_NEW = auto()
    REMOVED_DEFAULT = auto()
    RENAMED_FLAG = auto()
    SEPARATE_BOOLEAN = auto()
    VALUE_NOTATION = auto()
    COMPACTION_MODE = auto()
    FLAG_AND_VARIABLE = auto()
    REPEATED_FLAG = auto()
    UNUSED_AUTO_TLS = auto()
    LONG_DASH = auto()
    COMMENT_IN_VALUE = auto()
    BACKSLASH = auto()
    LIVENESS_PATH = auto()

    @property
    def is_of_fatal_text(self) -> bool:
        """Tell whether etcd exits at the text as it is written."""
        kinds = type(self)
        return self in (kinds.LONG_DASH, kinds.BACKSLASH, kinds.COMMENT_IN_VALUE)


class LintFinding(Struct, frozen=True):
    """Something that would fail, or work differently than it looks. `option` is written as in the
    file. `releases` is empty if it holds for all releases of etcd. Without a `correction`, the
    `edits` are a guess, which is shown and never written."""

    rule: str
    place: Place
    option: str
    what: str
    why: str = ""
    remedy: Advice = ""
    releases: str = ""
    edits: tuple[Edit, ...] = ()
    correction: Correction | None = None
    severity: Severity = Severity.ERROR
    is_fatal: bool = False  # even a member that has its data does not start with it

    def writing(self, text: str) -> LintFinding:
        """Advise to write this text in its place."""
        return replace(self, remedy=f"Write {text}.", edits=(Edit(self.place, text),))


def compatible(findings: Iterable[LintFinding]) -> list[LintFinding]:
    """Those whose corrections can be made together. Of two that touch the same text, one is made:
    what has to go need not be corrected before."""
    chosen: list[LintFinding] = []
    edits: ByPlace[Edit] = ByPlace()
    for finding in sorted(findings, key=lambda finding: not _deletes(finding)):
        if finding.edits and not any(
            _touch(one, other) for one in finding.edits for other in edits.near(one.place)
        ):
            chosen.append(finding)
            for edit in finding.edits:
                edits.add(edit.place, edit)
    return chosen


def edited(document: Document, all_edits: Iterable[Edit]) -> Document:
    """Return the document with those edits that are for it. They must not overlap."""
    edits = [edit for edit in all_edits if edit.place.document == document]
    counts = Counter(edit.statement for edit in edits)
    emptied = [each for each, count in counts.items() if each and count == each.assignments]
    going = ByPlace((each.whole, each.whole) for each in emptied)
    edits = [x for x in edits if not any(whole.contains(x.place) for whole in going.near(x.place))]
    edits += [Edit(each.whole, each.instead) for each in emptied]
    text, parts, at = document.text, [], 0
    for edit in sorted(edits, key=lambda edit: (edit.place.start, edit.place.end)):
        new = edit.text
        if edit.place.start == len(text) and new.endswith("\n") and text[-1:] not in "\n":
            new = f"\n{new}"  # a new line after a last one without a line end
        parts += [text[at : edit.place.start], new]
        at = edit.place.end
    return replace(document, text="".join(parts) + text[at:]) if edits else document


def _deletes(finding: LintFinding) -> bool:
    return any(edit.text == "" for edit in finding.edits)


def _touch(one: Edit, other: Edit) -> bool:
    """Whether both change the same text. Two insertions at one place count as well."""
    first, second = one.place, other.place
    overlap = first.start == second.start or (first.start < second.end and second.start < first.end)
    return overlap and first.document == second.document


# Makes a text readable for the parsers without moving anything in it: the parts of a template, and
# characters that only look like plain ones, are replaced by as many others.


def masked(text: str) -> str:
    return LOOKALIKE.sub(_plain, TEMPLATE_PART.sub(_Masker(text), text))


def is_template(text: str) -> bool:
    return TEMPLATE_PART.search(text) is not None


def has_branches(text: str) -> bool:
    """Whether two of its lines may exclude each other."""
    return any(STATEMENT.match(part[0]) for part in TEMPLATE_PART.finditer(text))


def without_template_suffix(name: str) -> str:
    stem, dot, suffix = name.rpartition(".")
    return stem if dot + suffix in TEMPLATE_SUFFIXES else name


def blank(text: str) -> str:
    return BLANKS.sub(" ", text)


def _plain(found: re.Match[str]) -> str:
    if found.lastgroup == "quotes":
        return f'"{found[0][1:-1]}"'
    return ("-" if found.lastgroup == "dash" else " ") * len(found[0])


class _Masker:
    """An expression becomes a variable, and so does a statement that chooses a value. Other
    statements become spaces. A line with nothing else leaves no trace in the result, so it must not
    end a command that is continued."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.continued_until: int | None = None

    def __call__(self, part: re.Match[str]) -> str:
        before = self.text[max(0, part.start() - 200) : part.start()].rstrip(" \t")
        begins_line = before.endswith("\n") or not before
        is_alone = begins_line and ALONE.match(self.text, part.end())
        is_glued = self.text[part.start() - 1 : part.start()].strip() and not ENDING.match(part[0])
        if not is_alone and (is_glued or CHOOSING.match(part[0]) or not STATEMENT.match(part[0])):
            return FILLED_IN.ljust(len(part[0]), "_")
        if not is_alone:
            return " " * len(part[0])
        previous_end = part.start() - (min(200, part.start()) - len(before)) - 1
        if before.endswith("\\\n") or previous_end == self.continued_until:
            if not STATEMENT.match(part[0]):
                return FILLED_IN.ljust(len(part[0]), "_")  # the last flags
            self.continued_until = part.end()
            return " " * (len(part[0]) - 1) + "\\"
        return blank(part[0])
