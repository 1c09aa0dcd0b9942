"""Applies all rules to all texts, and corrects the texts."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from copy import replace

from msgspec import Struct
from yaml import MappingNode, Node, SequenceNode

from etcdpilot.lint import option_rules
from etcdpilot.lint.certificate_rules import certificate_findings
from etcdpilot.lint.checked_releases import Releases
from etcdpilot.lint.client_rules import client_findings
from etcdpilot.lint.etcd_starts import Texts, read
from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.pod_manifest_rules import pod_findings
from etcdpilot.lint.shell_rules import shell_findings
from etcdpilot.lint.start_rules import documents_of, releases_for, service_findings
from etcdpilot.lint.start_settings import Setting, SettingSource
from etcdpilot.lint.texts import (
    FILLED_IN,
    ByPlace,
    Document,
    Edit,
    LintFinding,
    Place,
    compatible,
    edited,
    is_template,
)
from etcdpilot.lint.unit_lines import command_words, read_unit, variables_in
from etcdpilot.lint.yaml_files import BrokenYamlError, items, parse, place_of, scalar
from etcdpilot.model.errors import NamedRefusal
from etcdpilot.model.etcd.etcd_options import option, option_name
from etcdpilot.model.findings import Severity

# Their errors are about lines that the rules read as they are meant, and etcd does not.
MISREADINGS = ("LINT-003", "LINT-005", "LINT-008")

RESET = "Environment="  # without a value, it drops all variables before it


def findings_in(texts: Texts, releases: Releases) -> list[LintFinding]:
    """All findings, in the order of the files and lines."""
    order = {document.name: number for number, document in enumerate(texts.documents)}
    unique: dict[object, LintFinding] = {}
    for each in findings(texts, releases):
        # A guide with ten commands gets an advice once. What fails is always shown.
        is_advice = each.rule == "LINT-006" and each.severity is Severity.WARNING
        key = (each.option, each.place.document.name) if is_advice else (each.place, each.what)
        if not is_advice or (each.rule, each.option, key) not in unique:
            unique[each.rule, each.option, key] = each
    found = with_certain_corrections(texts, list(map(with_safe_edits, unique.values())))
    return sorted(found, key=lambda each: (order[each.place.document.name], each.place.line))


def with_certain_corrections(texts: Texts, found: list[LintFinding]) -> Iterator[LintFinding]:
    """Make a guess of each correction that turns on a destructive option, or that removes an option
    in favour of one that etcd may never get."""
    errors = (each for each in found if each.severity is Severity.ERROR and not each.correction)
    misread = {each.place.document for each in errors if each.rule in MISREADINGS}
    for documents in map(documents_of, texts.starts):
        if documents & misread:
            misread |= documents
    for finding in found:
        name = option_name(finding.option)
        is_doubtful = any(edit.removes and edit.place.document in misread for edit in finding.edits)
        is_guess = is_doubtful or name.endswith(tuple(option_rules.DESTRUCTIVE))
        yield replace(finding, correction=None) if is_guess else finding


def with_safe_edits(finding: LintFinding) -> LintFinding:
    """In a template, only what stands for itself is replaced. What is added or removed might belong
    to one branch."""
    for edit in finding.edits:
        document = edit.place.document
        is_plain = not is_template(edit.place.text) and FILLED_IN not in edit.text
        is_replaced = edit.text and edit.place.text
        if (document.is_template and not is_plain) or (document.has_branches and not is_replaced):
            return replace(finding, edits=())
    return finding


def findings(texts: Texts, releases: Releases) -> Iterator[LintFinding]:
    yield from service_findings(texts, releases)
    named = {start.fragment.document: releases_for(start, releases) for start in texts.starts}
    for command in texts.commands:
        if command.program in ("etcdctl", "etcdutl"):
            yield from client_findings(command, named.get(command.fragment.document, releases))
    yield from shell_findings(texts, releases)
    yield from certificate_findings(texts)
    yield from pod_findings(texts)


def correct_texts(
    texts: Texts, found: list[LintFinding], releases: Releases, *, with_guesses: bool = False
) -> list[Document]:
    """The same for texts that were read, and their findings. A result with guesses is only for
    showing."""
    kinds = texts.kinds
    for _ in range(10):
        made = compatible(each for each in found if each.correction or with_guesses)
        edits = [edit for finding in made for edit in finding.edits]
        changed = tuple(edited(each, edits) for each in texts.documents)
        if changed == texts.documents:
            break
        after = read(changed, kinds)
        found = findings_in(after, releases)
        require_only_corrected(texts, after, made)
        texts = after
    return list(texts.documents)


# Reads corrected texts again, and refuses them if more has changed than was to be corrected.
#
# Two things are compared: the options that etcd gets, after variables are replaced, and all other
# contents of the files, such as the variables of other programs.


class UnsafeCorrection(NamedRefusal):
    """The corrections would change something else, too."""

    code = "REF-049"

    def __init__(self, name: str, effect: str) -> None:
        super().__init__(
            f"{name} cannot be corrected automatically. Nothing was written.",
            why=f"The corrections would also {effect}.",
            remedy="Correct the findings by hand.",
        )


class FileElement(Struct, frozen=True):
    """One word of a command, one variable, or one value with its keys."""

    text: str
    place: Place


def require_only_corrected(before: Texts, after: Texts, made: Sequence[LintFinding]) -> None:
    """Raises UnsafeCorrection. `made`: the findings whose edits have turned `before` into
    `after`."""
    edits = [edit for finding in made for edit in finding.edits]
    old = settings_of(before)
    by_place = ByPlace((place, x) for x in edits for place in (x.place, x.removes) if place)
    corrected = [each for each in old if any(is_for(x, each) for x in by_place.near(each.place))]
    require_same_options(old, corrected, settings_of(after), edits)
    require_variables_unused(before, after, corrected)
    meant = [*(each.place for each in corrected), *(finding.place for finding in made)]
    require_same_contents(before, after, by_place, ByPlace((each, each) for each in meant))
    if len(after.broken) > len(before.broken):
        raise UnsafeCorrection(after.broken[-1].place.document.name, "leave invalid YAML")
    if count_strays(after) > count_strays(before):
        raise UnsafeCorrection(edits[0].place.document.name, "leave a word that is no option")


def settings_of(texts: Texts) -> list[Setting]:
    """Each once, although several starts may read the same environment file."""
    return list({each.place: each for start in texts.starts for each in start.settings}.values())


def count_strays(texts: Texts) -> int:
    return sum(len(start.strays) for start in texts.starts)


def is_for(edit: Edit, setting: Setting) -> bool:
    rewrites = bool(edit.text) and edit.place.contains(setting.place)
    return edit.removes == setting.place or setting.place.contains(edit.place) or rewrites


def require_same_options(
    old: list[Setting], corrected: list[Setting], new: list[Setting], edits: list[Edit]
) -> None:
    """All others keep their values, and each corrected one is still an option, or was removed."""

    def meaning(each: Setting) -> tuple[object, ...]:
        return (each.place.document.name, each.source, each.section, each.option, each.value)

    left = Counter(map(meaning, new))
    places = {each.place for each in corrected}
    for each in old:
        if each.place not in places:
            if not left[meaning(each)]:
                raise UnsafeCorrection(each.place.document.name, f"change {each.written}")
            left[meaning(each)] -= 1
    known_names = {each.option for each in old}
    for each in new:
        if left[meaning(each)] and each.option not in known_names and not option(each.option):
            raise UnsafeCorrection(each.place.document.name, f"add {each.written}")
    removed = {edit.removes for edit in edits if edit.removes}
    if len(new) < len(old) - len(removed):
        raise UnsafeCorrection(edits[0].place.document.name, "remove an option")


def require_variables_unused(before: Texts, after: Texts, corrected: list[Setting]) -> None:
    """A variable that is removed or renamed may be needed by another command, or by another member
    that has no flag for it."""
    defined = {each.name for each in settings_of(after)}
    gone = [x for x in corrected if x.source is SettingSource.VARIABLE and x.name not in defined]
    if not gone:
        return
    texts = (each.text for part in after.fragments for each in contents(part))
    used = {name for text in texts for name in re.findall(r"\$[{(]?(\w+)", text)}
    has_flag = defaultdict(set)
    for start in before.starts:
        for each in start.settings if start.fragment.kind is not FragmentKind.ENVIRONMENT else ():
            has_flag[each.place].add(start.find(each.option) != each)
    for variable in gone:
        if variable.name in used or len(has_flag[variable.place]) > 1:
            name = variable.place.document.name
            raise UnsafeCorrection(name, f"take {variable.name} from a command that uses it")


def require_same_contents(
    before: Texts, after: Texts, edits: ByPlace[Edit], meant: ByPlace[Place]
) -> None:
    """A content may change only if an edit is inside it, or is meant for it."""
    old, new = (
        [each for part in texts.fragments for each in contents(part)] for texts in (before, after)
    )
    left = Counter((each.place.document.name, each.text) for each in new)
    for each in old:
        touching = [edit for edit in edits.near(each.place) if edit.place.touches(each.place)]
        if touching and (
            all(each.place.contains(edit.place) for edit in touching)
            or any(place.touches(each.place) for place in meant.near(each.place))
        ):
            continue
        key = (each.place.document.name, each.text)
        if not left[key]:
            raise UnsafeCorrection(key[0], f"change {each.text}")
        left[key] -= 1
    for (name, text), count in left.items():
        if text == RESET and count:
            raise UnsafeCorrection(name, f"leave an empty {RESET}, which drops all variables")


def contents(fragment: Fragment) -> Iterator[FileElement]:
    match fragment.kind:
        case FragmentKind.UNIT:
            yield from unit_contents(fragment)
        case FragmentKind.ENVIRONMENT:
            for each in variables_in(fragment):
                yield FileElement(each.place.text, each.place)
        case FragmentKind.SHELL:
            for command in fragment.commands():
                for word in command.words:
                    if word.text != "export":  # it goes with its last variable
                        yield FileElement(word.text, fragment.place(word.start, word.end))
        case FragmentKind.CONFIG | FragmentKind.POD | FragmentKind.COMPOSE | FragmentKind.CFSSL:
            with suppress(BrokenYamlError):  # then all its contents are missing
                for tree in parse(fragment):
                    yield from values(fragment, tree, "", place_of(fragment, tree))


def unit_contents(fragment: Fragment) -> Iterator[FileElement]:
    for entry in read_unit(fragment).entries:
        words = command_words(entry)
        for word in words:
            yield FileElement(f"{entry.name}={word.text}", fragment.place(word.start, word.end))
        if not words:
            yield FileElement(f"{entry.name}=", entry.place)


def values(fragment: Fragment, node: Node, keys: str, start: Place) -> Iterator[FileElement]:
    """`start`: where the key of `node` is, or the node itself in a list."""
    if isinstance(node, MappingNode):
        for key, key_node, value in items(node):
            yield from values(fragment, value, f"{keys}{key}: ", place_of(fragment, key_node))
    elif isinstance(node, SequenceNode):
        for each in node.value:
            yield from values(fragment, each, keys, place_of(fragment, each))
    else:
        yield FileElement(f"{keys}{scalar(node)}", start.until(place_of(fragment, node)))
