"""Tells which files, and which lines, `lint` has not understood. It must not call them fine."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.settings import OF_MEMBERS, known
from etcdpilot.lint.starts import Texts
from etcdpilot.lint.texts import Document, LintFinding, Place

TOOLS = ("etcdctl", "etcdutl", "etcdpilot")
SEARCHING = ("grep", "sed", "awk", "pgrep")
ABOUT_ETCD = re.compile("etcd|ETCD|(?:client|peer)-urls|initial-cluster")
OPTION_ANYWHERE = re.compile(rf"{OF_MEMBERS.pattern}|listen-(?:client|peer)-urls(?=:)")


@dataclass(frozen=True, slots=True)
class Unchecked:
    """A line that may concern etcd, and that no rule has seen."""

    file: str
    line: int
    why: str


def unchecked(
    texts: Texts, findings: Iterable[LintFinding], named: Sequence[str]
) -> list[Unchecked]:
    """Name one place in each file, and unread files. Unknown kinds count only if `named`."""
    understood = understood_lines(texts)
    for each in findings:
        understood[each.place.document].add(each.place.line)
    found = []
    parts = defaultdict(list)
    for fragment in texts.fragments:
        parts[fragment.document].append(fragment)
    broken = {each.place.document: each for each in texts.broken if each.place.document.is_template}
    for document in texts.documents:
        if not ABOUT_ETCD.search(f"{document.name.rpartition('/')[2]} {document.text}"):
            continue
        if document in broken and not document.name.endswith(".md"):
            why = "this template is not YAML until it is filled in; check what it produces"
            found.append(Unchecked(document.name, broken[document].place.line, why))
            continue
        lines = understood[document]
        missed = next((place for part in parts[document] for place in flags_of(part, lines)), None)
        is_unknown = not parts[document] and not document.name.endswith((".md", ".markdown"))
        if is_unknown and document.name in named:
            places = (Place(document, *x.span()) for x in OPTION_ANYWHERE.finditer(document.text))
            missed = next((place for place in places if not place.is_in_comment), None)
        if missed is not None:
            why = f"{missed.text} is an option of etcd, but it is not clear how it gets to etcd"
            found.append(Unchecked(document.name, missed.line, why))
    given = {each.name.rpartition("/")[2] for each in texts.documents}
    given |= {each.path.rpartition("/")[2] for each in texts.fragments}
    for start, path in texts.named_files:
        if not start.fragment.is_example and known(path) and path.rpartition("/")[2] not in given:
            why = f"its environment file {path} was not read; pass that too"
            found.append(Unchecked(start.place.document.name, start.place.line, why))
    return found


def understood_lines(texts: Texts) -> defaultdict[Document, set[int]]:
    """Those that the rules for etcd have checked."""
    lines: defaultdict[Document, set[int]] = defaultdict(set)
    for place in _understood(texts):
        last = place.behind.line
        lines[place.document].update(range(place.line, last + 1))
    return lines


def _understood(texts: Texts) -> Iterator[Place]:
    for start in texts.starts:
        yield from start.strays
        yield from (setting.place for setting in start.settings)
        yield from (variable.place for variable in start.passed_on)
        if start.fragment.kind is not FragmentKind.ENVIRONMENT and start.place.text:
            yield start.place
    for command in texts.commands:
        searches = command.program in SEARCHING and any(
            OF_MEMBERS.search(x.text) for x in command.words
        )
        if command.program in TOOLS or searches:
            yield command.fragment.place(command.words[0].start, command.words[-1].end)
    for fragment in texts.fragments:
        if fragment.kind is FragmentKind.CFSSL:
            yield fragment.place(fragment.start, fragment.start)
    yield from (broken.place for broken in texts.broken if broken.is_certain)


def flags_of(fragment: Fragment, understood: set[int]) -> Iterator[Place]:
    """Options outside of comments that no rule has seen. Examples also show what programs print."""
    if fragment.is_example:
        return
    for flag in OF_MEMBERS.finditer(fragment.text, fragment.start, fragment.end):
        place = fragment.place(*flag.span())
        if fragment.kind is FragmentKind.SHELL and flag[0].startswith("ETCD_"):
            continue  # one of the script itself, or in a file that it writes
        if place.line not in understood and not place.is_in_comment:
            yield place


def without_etcd(texts: Texts, findings: list[LintFinding], gaps: list[Unchecked]) -> list[str]:
    """Name the files in which there was nothing to check."""
    understood = understood_lines(texts)
    reported = {each.file for each in gaps} | {each.place.document.name for each in findings}
    return [x.name for x in texts.documents if not understood[x] and x.name not in reported]
