"""Tells which files, and which lines, `lint` has not understood. It must not call them fine."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from etcdpilot.lint.etcd_starts import Texts
from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.start_settings import AS_KEY, OF_MEMBERS
from etcdpilot.lint.texts import Document, LintFinding, Place
from etcdpilot.lint.unread_sources import TOOLS, UnreadSource, UnreadSources
from etcdpilot.lint.yaml_files import BrokenYamlError

SEARCHING = ("grep", "sed", "awk", "pgrep")
ABOUT_ETCD = re.compile("etcd|ETCD|(?:client|peer)-urls|initial-cluster")
OPTION_ANYWHERE = re.compile(rf"{OF_MEMBERS.pattern}|{AS_KEY.pattern}", re.MULTILINE)
# The settings of kubeadm, k3s, Talos, an operator, a chart or a role of Ansible.
FOR_AN_INSTALLER = re.compile(
    r"^[ \t]*+(etcd(?:-arg|_\w+)?:|kind: Etcd\w*|(?:repository|image): \S*etcd\b)", re.MULTILINE
)


class Unchecked(Struct, frozen=True):
    """A line that may concern etcd, and that no rule has seen."""

    file: str
    line: int
    why: str
    is_note: bool = False  # no option is hidden by it, so the exit code stays


def unchecked(
    texts: Texts, findings: Iterable[LintFinding], named: Sequence[str], absent: Sequence[str] = ()
) -> list[Unchecked]:
    """Name all that no rule has seen. Files of unknown kinds count only if `named`."""
    order = {document.name: number for number, document in enumerate(texts.documents)}
    guides = {each.document for each in texts.fragments if each.is_example}  # they leave things out
    gaps = []
    for each in (*unparsed(texts, findings, named), *UnreadSources(texts, absent)):
        document = each.place.document
        is_note = not each.is_needed or document in guides
        gaps.append(Unchecked(document.name, each.place.line, each.why, is_note))
    return sorted(dict.fromkeys(gaps), key=lambda x: (x.is_note, order[x.file], x.line))


def unparsed(
    texts: Texts, findings: Iterable[LintFinding], named: Sequence[str]
) -> Iterator[UnreadSource]:
    understood = understood_lines(texts)
    for each in findings:
        understood[each.place.document].add(each.place.line)
    parts = defaultdict(list)
    for fragment in texts.fragments:
        parts[fragment.document].append(fragment)
    for document in texts.documents:
        if not ABOUT_ETCD.search(f"{document.name.rpartition('/')[2]} {document.text}"):
            continue
        broken = [each for each in texts.broken if each.place.document == document]
        yield from map(unparsed_yaml, broken)
        whole = [
            part
            for part in parts[document]
            if not any(part.start <= each.place.start <= part.end for each in broken)
        ]
        missed = [place for part in whole for place in flags_of(part, understood[document])]
        is_unknown = not parts[document] and not document.name.endswith((".md", ".markdown"))
        if is_unknown and document.name in named:
            places = (Place(document, *x.span()) for x in OPTION_ANYWHERE.finditer(document.text))
            missed = [place for place in places if not place.is_in_comment]
            if not missed and (section := FOR_AN_INSTALLER.search(document.text)):
                why = "another program makes etcd's options from these settings; check what it produces"
                yield UnreadSource(Place(document, *section.span(1)), why)
        if missed:
            yield unfollowed_options(missed)


def unparsed_yaml(broken: BrokenYamlError) -> UnreadSource:
    why = "this is not valid YAML, so none of its options was read"
    if broken.place.document.is_template:
        why = "this template is not YAML until it is filled in; check what it produces"
    return UnreadSource(broken.place, why)


def unfollowed_options(places: list[Place]) -> UnreadSource:
    first, *others = sorted({each.line for each in places})
    place = next(each for each in places if each.line == first)
    why = f"{place.text} is an option of etcd, but it is not clear how it gets to etcd"
    if others:
        why += f"; the same in line{'s' * (len(others) > 1)} {', '.join(map(str, others))}"
    return UnreadSource(place, why)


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
    """Options outside of comments that no rule has seen."""
    used = set(re.findall(r"\$\{?(ETCD_\w+)", fragment.own_text))
    for flag in OPTION_ANYWHERE.finditer(fragment.text, fragment.start, fragment.end):
        place = fragment.place(*flag.span())
        is_of_script = fragment.kind is FragmentKind.SHELL and flag[0].startswith("ETCD_")
        if is_of_script and flag[0] in used:
            continue
        if place.line not in understood and not place.is_in_comment:
            yield place


def without_etcd(texts: Texts, findings: list[LintFinding], gaps: list[Unchecked]) -> list[str]:
    """Name the files in which there was nothing to check."""
    understood = understood_lines(texts)
    reported = {each.file for each in gaps} | {each.place.document.name for each in findings}
    return [x.name for x in texts.documents if not understood[x] and x.name not in reported]
