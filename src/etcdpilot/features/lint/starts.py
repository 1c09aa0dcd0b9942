"""Finds every etcd that the given texts start, with all its options from wherever they come."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from yaml import MappingNode, Node

from etcdpilot.features.lint.fragments import Fragment, FragmentKind, fragments
from etcdpilot.features.lint.manifests import (
    BrokenYamlError,
    child,
    config_settings,
    containers,
    items,
    parse,
    place_of,
    scalar,
    with_separator,
)
from etcdpilot.features.lint.settings import EtcdStart, Setting, SettingSource, flags_in
from etcdpilot.features.lint.shell import Scanner, ScriptCommand, Word
from etcdpilot.features.lint.texts import Document, Statement
from etcdpilot.features.lint.units import (
    Unit,
    assignment,
    assignments,
    command_words,
    read_unit,
    variable_setting,
    variables_in,
)
from etcdpilot.model.etcd.versions import Version

WRAPPERS = ("sudo", "nohup", "exec", "env", "time", "nice")
USER_OPTIONS = ("-u", "-g", "--user", "--group")  # of sudo, with the user in the next word
RELEASE = re.compile(r"(?:etcd[-:/]v?|/v)(3\.\d+\.\d+)")


@dataclass(frozen=True, slots=True)
class ShellCommand:
    """A command of a script or an example, without `sudo` and such. `environment` is what it
    inherits from the commands before it."""

    fragment: Fragment
    command: ScriptCommand
    words: tuple[Word, ...]
    environment: tuple[Setting, ...]

    @property
    def program(self) -> str:
        return self.words[0].text.rpartition("/")[2] if self.words else ""


@dataclass(slots=True)
class Texts:
    """Everything that was given, read."""

    documents: tuple[Document, ...]
    fragments: tuple[Fragment, ...] = ()
    starts: list[EtcdStart] = field(default_factory=list)
    units: list[Unit] = field(default_factory=list)
    commands: list[ShellCommand] = field(default_factory=list)
    broken: list[BrokenYamlError] = field(default_factory=list)


def read(documents: Sequence[Document], kinds: Mapping[str, FragmentKind] | None = None) -> Texts:
    """Read all documents together: a unit and its environment file make one start. `kinds`: what
    documents are known to be, by their names."""
    found = Texts(tuple(documents))
    found.fragments = tuple(
        each
        for document in documents
        for each in fragments(document, (kinds or {}).get(document.name))
    )
    for fragment in found.fragments:
        match fragment.kind:
            case FragmentKind.UNIT:
                unit = read_unit(fragment)
                found.units.append(unit)
                found.starts += unit_starts(unit, found.fragments)
            case FragmentKind.SHELL:
                commands = list(shell_commands(fragment))
                found.commands += commands
                found.starts += [start for each in commands for start in shell_starts(each)]
            case FragmentKind.POD:
                found.starts += pod_starts(fragment, found.broken)
            case FragmentKind.CONFIG | FragmentKind.ENVIRONMENT:
                found.starts += file_starts(fragment, found.broken)
            case FragmentKind.CFSSL:
                pass  # see certificate_rules
    return found


def unit_starts(unit: Unit, others: Sequence[Fragment]) -> Iterator[EtcdStart]:
    """What the unit starts, with the variables that it sets and reads from files."""
    settings: list[Setting] = []
    is_complete = True
    for entry in unit.all("EnvironmentFile"):
        path = entry.value.lstrip("-")
        file = find_file(path, FragmentKind.ENVIRONMENT, others) or unnamed_file(
            unit.fragment, others
        )
        is_complete = is_complete and file is not None
        if file:
            settings += variables_in(file)
    own: list[Setting] = []
    for entry in unit.all("Environment"):
        if not entry.value:
            own.clear()
        words = command_words(entry)
        own += assignments(unit.fragment, words, Statement(entry.place.whole_lines, len(words)))
    settings += own
    for entry in unit.all("ExecStart"):
        words = unwrapped(without_shell(unit.fragment, command_words(entry)))
        if not starts_member(words):
            continue
        yield start_of(unit.fragment, words, settings, is_complete=is_complete, is_service=True)


def shell_starts(command: ShellCommand) -> Iterator[EtcdStart]:
    if starts_member(command.words) and len(command.words) > 1:
        settings = list(command.environment)
        settings += [assignment(command.fragment, word) for word in command.command.assignments]
        is_complete = not command.fragment.is_example or bool(command.environment)
        yield start_of(command.fragment, command.words, settings, is_complete=is_complete)


def starts_member(words: Sequence[Word]) -> bool:
    """Whether this is a member. `etcd gateway` and `etcd --version` are none, and neither are lines
    that begin with etcd in the output of a command."""
    if not words or words[0].text.rpartition("/")[2] != "etcd":
        return False
    others = [word.text for word in words[1:]]
    asks = {"--version", "-version", "--help", "-help", "-h"} & set(others)
    return not asks and (not others or words[1].has_variable or others[0].startswith("-"))


def pod_starts(fragment: Fragment, broken: list[BrokenYamlError]) -> Iterator[EtcdStart]:
    try:
        found = [each for tree in parse(fragment) for each in containers(fragment, tree)]
    except BrokenYamlError as error:
        broken.append(error)
        return
    for container in found:
        settings = [pod_variable(fragment, each) for each in container.variables]
        start = start_of(fragment, container.words, settings, is_complete=True, is_service=True)
        start = replace(start, settings=tuple(map(as_list_item, start.settings)))
        release = RELEASE.search(container.image)
        yield replace(start, last_word=None, release=Version.parse(release[1]) if release else None)


def pod_variable(fragment: Fragment, node: Node) -> Setting:
    """From an item of `env`."""
    name, value = child(node, "name"), child(node, "value")
    assert name is not None and value is not None
    parts = [place_of(fragment, part) for _, key, each in items(node) for part in (key, each)]
    is_flow = isinstance(node, MappingNode) and node.flow_style
    place = place_of(fragment, node) if is_flow else parts[0].until(parts[-1])
    value_place = place_of(fragment, value).part(scalar(value))
    whole = with_separator(place)
    return variable_setting(scalar(name), scalar(value), scalar(name), value_place, place, whole)


def as_list_item(setting: Setting) -> Setting:
    if setting.source is not SettingSource.FLAG:
        return setting
    return replace(setting, whole=with_separator(setting.place))


def file_starts(fragment: Fragment, broken: list[BrokenYamlError]) -> Iterator[EtcdStart]:
    """An environment file or a configuration file by itself."""
    place = fragment.place(fragment.start, fragment.start)
    if fragment.kind is FragmentKind.ENVIRONMENT:
        settings = tuple(variables_in(fragment))
        yield EtcdStart(fragment, place, settings, is_complete=False)
        return
    try:
        for tree in parse(fragment):
            yield EtcdStart(fragment, place, tuple(config_settings(fragment, tree)))
    except BrokenYamlError as error:
        broken.append(error)


def start_of(
    fragment: Fragment,
    words: Sequence[Word],
    settings: Sequence[Setting],
    *,
    is_complete: bool,
    is_service: bool = False,
) -> EtcdStart:
    variables = {
        each.written.split()[-1]: each.value for each in settings if each.value is not None
    }
    flags, strays, seen_all = flags_in(fragment, words, variables)
    release = RELEASE.search(words[0].text)
    return EtcdStart(
        fragment,
        fragment.place(words[0].start, words[0].end),
        (*(each for each in settings if "ETCD_" in each.written), *flags),
        tuple(strays),
        is_complete and seen_all,
        is_service,
        fragment.place(words[-1].start, words[-1].end),
        Version.parse(release[1]) if release else None,
    )


def find_file(path: str, kind: FragmentKind, others: Sequence[Fragment]) -> Fragment | None:
    """The part with that path, or with the same file name in another directory."""
    name = path.rpartition("/")[2]
    same_kind = [each for each in others if each.kind is kind]
    for each in same_kind:
        if path and (each.path == path or each.path.endswith(path)):
            return each
    return next((each for each in same_kind if name and each.path.rpartition("/")[2] == name), None)


def unnamed_file(unit: Fragment, others: Sequence[Fragment]) -> Fragment | None:
    """A guide often shows the variables in a block, and says only in the text around it where they
    belong."""
    for each in others:
        is_near = unit.is_example and each.document == unit.document and not each.path
        if (
            is_near
            and each.kind is FragmentKind.ENVIRONMENT
            and "ETCD_LISTEN_" in each.text[each.start : each.end]
        ):
            return each
    return None


def shell_commands(fragment: Fragment) -> Iterator[ShellCommand]:
    """Its commands in order, with the variables that were exported before."""
    exported: dict[str, Setting] = {}
    for command in Scanner(fragment.text, fragment.start, fragment.end).commands():
        words = unwrapped(command.words[len(command.assignments) :])
        if words and words[0].text == "export":
            found = assignments(fragment, words[1:], export_statement(fragment, words))
            for word, setting in zip(words[1:], found, strict=True):
                if "=" in word.text:
                    exported[setting.written] = setting
        elif words:
            yield ShellCommand(fragment, command, words, tuple(exported.values()))


def export_statement(fragment: Fragment, words: Sequence[Word]) -> Statement:
    """`:` stays in its place beside `&&`, and at the start of a block, which cannot be empty."""
    place = fragment.place(words[0].start, words[-1].end)
    before = fragment.text[max(fragment.start, place.start - 200) : place.start].rstrip()
    if place.with_its_lines == place or before.endswith(
        ("then", "do", "else", "{", "&&", "||", "\\")
    ):
        return Statement(place, len(words) - 1, ":")
    return Statement(place.with_its_lines, len(words) - 1)


def unwrapped(words: Sequence[Word]) -> tuple[Word, ...]:
    """Without `sudo`, `nohup` and variables before the program."""
    at = 0
    while at < len(words) and (
        words[at].text in WRAPPERS or (at > 0 and re.match(r"-|\w+=", words[at].text))
    ):
        at += 2 if words[at].text in USER_OPTIONS else 1
    return tuple(words[at:])


def without_shell(fragment: Fragment, words: tuple[Word, ...]) -> tuple[Word, ...]:
    """What `/bin/sh -c "…"` runs, in place of the shell; the characters before a program that have
    a meaning for systemd are left out."""
    if words and words[0].text[:1] in "-@+!:":
        first = words[0]
        text = first.text.lstrip("-@+!:")
        words = (Word(text, first.end - len(text), first.end), *words[1:])
    is_shell = len(words) > 2 and words[0].text.rpartition("/")[2] in ("sh", "bash")
    if not is_shell or words[1].text != "-c":
        return words
    scanner = Scanner(fragment.text, words[2].start + 1, words[2].end - 1)
    found = [command for command in scanner.commands() if command.words]
    if not found:
        return words
    last = found[-1]
    return tuple(last.words[len(last.assignments) :])
