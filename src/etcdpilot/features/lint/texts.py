"""Texts to check, places in them, and corrections."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from etcdpilot.model.advice import Advice
from etcdpilot.model.findings import Severity


@dataclass(frozen=True, slots=True)
class Document:
    """A file that was given: its path, and its text. `saved`: its bytes when it was read."""

    name: str
    text: str = field(repr=False)
    saved: bytes = field(default=b"", repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class Place:
    """A part of a document. Both ends are offsets into its text."""

    document: Document
    start: int
    end: int

    @property
    def line(self) -> int:
        """Counted from 1."""
        return self.document.text.count("\n", 0, self.start) + 1

    @property
    def text(self) -> str:
        return self.document.text[self.start : self.end]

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


@dataclass(frozen=True, slots=True)
class Statement:
    """`Environment=` or `export` with its assignments. Without any, both mean something else."""

    whole: Place
    assignments: int
    instead: str = ""  # where a shell needs a command


@dataclass(frozen=True, slots=True)
class Edit:
    """Replaces the text at a place. A place without a length is where text is inserted.

    `removes`: the place of the setting that goes with it. `statement` goes with its last one.
    """

    place: Place
    text: str
    removes: Place | None = None
    statement: Statement | None = None


@dataclass(frozen=True, slots=True)
class LintFinding:
    """Something that would fail, or work differently than it looks. `option` is written as in the
    file. `releases` is empty if it holds for all releases of etcd."""

    rule: str
    severity: Severity
    place: Place
    option: str
    what: str
    why: str = ""
    remedy: Advice = ""
    releases: str = ""
    edits: tuple[Edit, ...] = ()


def compatible(findings: Iterable[LintFinding]) -> list[LintFinding]:
    """Those whose corrections can be made together. Of two that touch the same text, one is made:
    what has to go need not be corrected before."""
    chosen: list[LintFinding] = []
    edits: list[Edit] = []
    for finding in sorted(findings, key=lambda finding: not _deletes(finding)):
        if finding.edits and not any(
            _touch(one, other) for one in finding.edits for other in edits
        ):
            chosen.append(finding)
            edits += finding.edits
    return chosen


def corrected(document: Document, findings: Iterable[LintFinding]) -> Document:
    """The document with the corrections of these findings, which must be `compatible`."""
    edits = [edit for each in findings for edit in each.edits if edit.place.document == document]
    for statement, count in Counter(edit.statement for edit in edits).items():
        if statement is not None and count == statement.assignments:
            edits = [edit for edit in edits if not statement.whole.contains(edit.place)]
            edits.append(Edit(statement.whole, statement.instead))
    text = document.text
    for edit in sorted(edits, key=lambda edit: (edit.place.start, edit.place.end), reverse=True):
        before, new = text[: edit.place.start], edit.text
        if edit.place.start == len(document.text) and new.endswith("\n") and before[-1:] != "\n":
            new = f"\n{new}"  # a new line after a last one without a line end
        text = before + new + text[edit.place.end :]
    return replace(document, text=text)


def _deletes(finding: LintFinding) -> bool:
    return any(edit.text == "" for edit in finding.edits)


def _touch(one: Edit, other: Edit) -> bool:
    """Whether both change the same text. Two insertions at one place count as well."""
    first, second = one.place, other.place
    overlap = first.start == second.start or (first.start < second.end and second.start < first.end)
    return overlap and first.document == second.document
