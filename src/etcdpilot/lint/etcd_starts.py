"""Finds every etcd that the given texts start, with all its options from wherever they come."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from itertools import dropwhile
from posixpath import basename

from msgspec import Struct
from yaml import Node, ScalarNode

from etcdpilot.lint.container_commands import (
    Container,
    ContainerRun,
    container_run,
    container_variables,
    containers,
    script_of,
)
from etcdpilot.lint.fragments import IN_YAML, Fragment, FragmentKind, fragments, kind_of_text
from etcdpilot.lint.shell_commands import ScriptCommand, Word, commands_in
from etcdpilot.lint.start_settings import OF_MEMBERS, EtcdStart, Setting, flags_in
from etcdpilot.lint.texts import Document, Place, Statement
from etcdpilot.lint.unit_lines import (
    Unit,
    assignment,
    assignments,
    command_words,
    read_unit,
    variables_in,
    words_at,
)
from etcdpilot.lint.yaml_files import (
    BrokenYamlError,
    child,
    config_settings,
    elements,
    items,
    parse,
    place_of,
    scalar,
    with_separator,
)
from etcdpilot.model.etcd.versions import Version

WRAPPERS = ("sudo", "nohup", "exec", "env", "time", "nice", "ionice", "setsid", "command")
KEYWORDS = ("if", "then", "elif", "else", "while", "until", "do", "!", "{")
WITH_VALUE = ("-u", "-g", "--user", "--group", "-n", "-c")  # options of these, with a next word
# etcd, /usr/bin/etcd, etcd.exe, $ETCD, ${ETCD_BIN}, ${BIN}/etcd
ETCD = re.compile(
    r"(?:.*[/\\])?etcd(?:\.exe)?|\$\{?(?i:etcd(?:_?(?:bin|binary|cmd|exec|path))?)\}?"
)
RELEASE = re.compile(r"(?:etcd[-:/]v?|/v)(3\.[0-9]{1,4}\.[0-9]{1,4})")


# Reads the ConfigMaps among the given manifests: their variables, and the files in them.


class ConfigMaps:
    def __init__(self, fragments: Sequence[Fragment]) -> None:
        self._data: list[tuple[str, Fragment, Node | None]] = []
        for fragment in fragments:
            if fragment.kind in IN_YAML and "ConfigMap" in fragment.own_text:
                with suppress(BrokenYamlError):  # it is reported with the containers
                    self._add(fragment, parse(fragment))
        self._by_name = {name: (fragment, data) for name, fragment, data in self._data}

    def _add(self, fragment: Fragment, objects: list[Node]) -> None:
        for each in objects:
            self._add(fragment, elements(child(each, "items")))
            if scalar(child(each, "kind")) == "ConfigMap":
                name = scalar(child(each, "metadata", "name"))
                self._data.append((name, fragment, child(each, "data")))

    def variables(self, source: Node) -> list[Setting] | None:
        """Return what an entry of `envFrom` sets, or None if that is not known."""
        name = scalar(child(source, "configMapRef", "name"))
        if not name or name not in self._by_name or child(source, "prefix"):
            return None
        return list(container_variables(*self._by_name[name]))

    def files(self) -> Iterator[Fragment]:
        """Only after `|` does a file stand in the manifest as it is."""
        for _, outer, data in self._data:
            for name, _, value in items(data):
                if not isinstance(value, ScalarNode) or value.style != "|" or not value.value:
                    continue
                kind, place = kind_of_text(value.value, name), place_of(outer, value)
                is_script = name.endswith(".sh") and "etcd" in value.value
                if kind and (is_script or kind in (FragmentKind.CONFIG, FragmentKind.ENVIRONMENT)):
                    span = outer.text.find("\n", place.start) + 1, place.whole_lines.end
                    yield Fragment(outer.document, kind, *span, name, outer.text, outer.is_example)


class ShellCommand(Struct, frozen=True):
    """A command of a script or an example, without `sudo` and such. `environment` is what it
    inherits from the commands before it."""

    fragment: Fragment
    command: ScriptCommand
    words: tuple[Word, ...]
    environment: tuple[Setting, ...]

    @property
    def program(self) -> str:
        return basename(self.words[0].text) if self.words else ""

    def place(self, word: Word) -> Place:
        return self.fragment.place(word.start, word.end)


@dataclass(slots=True)
class Texts:
    """Everything that was given, read."""

    documents: tuple[Document, ...]
    fragments: tuple[Fragment, ...] = ()
    starts: list[EtcdStart] = field(default_factory=list)
    units: list[Unit] = field(default_factory=list)
    commands: list[ShellCommand] = field(default_factory=list)
    broken: list[BrokenYamlError] = field(default_factory=list)
    containers: list[tuple[EtcdStart, Container]] = field(default_factory=list)
    named_files: list[tuple[EtcdStart, str]] = field(default_factory=list)  # with its variables
    runs: list[tuple[EtcdStart, ContainerRun]] = field(default_factory=list)
    other_containers: list[tuple[Fragment, Container]] = field(default_factory=list)
    config_maps: ConfigMaps = field(default_factory=lambda: ConfigMaps(()))

    @property
    def kinds(self) -> dict[str, FragmentKind]:
        """By name, for documents that are one thing as a whole."""
        return {each.document.name: each.kind for each in self.fragments if each.is_whole_file}

    def trees(self, fragment: Fragment) -> list[Node] | None:
        """Parse its YAML. If that fails, note it in `broken`, and return None."""
        try:
            return parse(fragment)
        except BrokenYamlError as error:
            self.broken.append(error)
            return None


def read(documents: Sequence[Document], kinds: Mapping[str, FragmentKind] | None = None) -> Texts:
    """Read all documents together: a unit and its environment file make one start. `kinds`: what
    documents are known to be, by their names."""
    found = Texts(tuple(documents))
    found.fragments = tuple(
        each
        for document in documents
        for each in fragments(document, (kinds or {}).get(document.name))
    )
    found.config_maps = ConfigMaps(found.fragments)
    found.fragments += tuple(found.config_maps.files())
    files = EnvironmentFiles(found.fragments)
    for fragment in found.fragments:
        match fragment.kind:
            case FragmentKind.UNIT:
                unit = read_unit(fragment)
                found.units.append(unit)
                read_service(unit, files, found)
            case FragmentKind.SHELL:
                read_script(fragment, fragment.commands(), found)
            case FragmentKind.POD | FragmentKind.COMPOSE:
                read_containers(fragment, files, found)
            case FragmentKind.ENVIRONMENT:
                note_file(fragment, tuple(variables_in(fragment)), found)
            case FragmentKind.CONFIG:
                read_configuration(fragment, found)
            case FragmentKind.CFSSL:
                pass  # see certificate_rules
    return found


class EnvironmentFiles:
    """The environment files among the fragments, by their paths."""

    def __init__(self, others: Sequence[Fragment]) -> None:
        self._by_name: defaultdict[str, list[Fragment]] = defaultdict(list)
        self._unnamed: dict[Document, Fragment] = {}
        for each in others:
            if each.kind is FragmentKind.ENVIRONMENT and each.path:
                self._by_name[basename(each.path)].append(each)
            elif each.kind is FragmentKind.ENVIRONMENT and "ETCD_LISTEN_" in each.own_text:
                self._unnamed.setdefault(each.document, each)

    def find(self, path: str, reader: Fragment) -> Fragment | None:
        """The one with that path, or with the same name in another directory. A guide often shows
        the variables in a block, and says only in the text around it where they belong."""
        named = self._by_name.get(basename(path), [])
        exact = next((each for each in named if each.path.endswith(path)), None)
        unnamed = self._unnamed.get(reader.document) if reader.is_example else None
        return exact or next(iter(named), unnamed)

    def variables(self, paths: Iterable[str], reader: Fragment) -> tuple[list[Setting], bool]:
        """Those of all files, and whether all were found."""
        found = [self.find(path, reader) for path in paths]
        return [each for file in found if file for each in variables_in(file)], all(found)


def read_script(fragment: Fragment, commands: Iterable[ScriptCommand], found: Texts) -> None:
    before, last = len(found.starts), None
    for last in shell_commands(fragment, commands):
        note_command(last, found, is_complete=not fragment.is_example or bool(last.environment))
    if last and len(found.starts) == before:
        note_variables(fragment, last.environment, found)


def note_variables(fragment: Fragment, variables: Iterable[Setting], found: Texts) -> None:
    """For a wrapper or a drop-in: it is not known what starts etcd, but these are meant for it."""
    own = tuple(each for each in variables if each.name.startswith("ETCD_"))
    is_unit = fragment.kind is FragmentKind.UNIT
    if own and (is_unit or any(OF_MEMBERS.match(each.name) for each in own)):
        note_file(fragment, own, found)


def note_file(fragment: Fragment, variables: Sequence[Setting], found: Texts) -> None:
    holders = tuple(filter(holds_flags, variables))
    own = tuple(each for each in variables if each.name.startswith("ETCD_") and each not in holders)
    place = own[0].place if own else fragment.place(fragment.start, fragment.start)
    found.starts.append(EtcdStart(fragment, place, own, is_complete=False))
    for holder in holders:
        flags = tuple(flags_of(fragment, holder))
        found.starts.append(
            EtcdStart(fragment, holder.place, flags, is_complete=False, passed_on=(holder,))
        )


def read_service(unit: Unit, files: EnvironmentFiles, found: Texts) -> None:
    """What the unit starts, with the variables that it sets and reads from files."""
    fragment = unit.fragment
    paths = [entry.value for entry in unit.all("EnvironmentFile")]
    settings, is_complete = files.variables((path.lstrip("-") for path in paths), fragment)
    own = list(unit_variables(unit))
    environment = (*own, *settings)  # systemd lets the files override
    before = len(found.starts)
    for entry in unit.all("ExecStart"):
        words = unwrapped(without_shell(fragment, command_words(entry)))
        if words:
            command = ShellCommand(fragment, ScriptCommand(words), words, environment)
            if start := note_command(command, found, is_complete=is_complete, is_service=True):
                found.named_files += [(start, path) for path in paths]
    if len(found.starts) == before:
        note_variables(fragment, own, found)
    elif any(map(holds_flags, own)):
        note_file(fragment, tuple(filter(holds_flags, own)), found)


def unit_variables(unit: Unit) -> Iterator[Setting]:
    for entry in unit.all("Environment"):
        words = command_words(entry)
        fragment = replace(unit.fragment, document=entry.place.document)
        yield from assignments(fragment, words, Statement(entry.place.whole_lines, len(words)))


def read_service_files(documents: Sequence[Document], kinds: Mapping[str, FragmentKind]) -> Texts:
    """Read all files of one service, in systemd's order. Its drop-ins change the unit's start."""
    found = read(documents, kinds)
    if not found.units:
        return found
    found.starts = [each for each in found.starts if each.is_configuration_file]
    found.commands = []
    entries = (x for each in found.units for x in each.entries if x.section == "Service")
    unit = replace(found.units[0], entries=tuple(entries))
    parts = {each.document: each for each in found.fragments}
    files = (each for each in found.fragments if each.kind is FragmentKind.ENVIRONMENT)
    variables = [*unit_variables(unit), *(each for file in files for each in variables_in(file))]
    unset = {word.text for each in unit.all("UnsetEnvironment") for word in command_words(each)}
    variables = [x for x in variables if not unset & {x.name, f"{x.name}={x.value_place.text}"}]
    for entry in unit.all("ExecStart")[-1:]:
        fragment = parts[entry.place.document]
        words = unwrapped(without_shell(fragment, command_words(entry)))
        command = ShellCommand(fragment, ScriptCommand(words), words, tuple(variables))
        if start := note_command(command, found, is_complete=True, is_service=True):
            holders = (x for x in variables if holds_flags(x) and x.name in entry.value)
            flags = (x for each in holders for x in flags_of(parts[each.place.document], each))
            found.starts[-1] = replace(start, settings=(*start.settings, *flags))
    return found


def note_command(
    command: ShellCommand, found: Texts, *, is_complete: bool, is_service: bool = False
) -> EtcdStart | None:
    """Add it, or what it runs in a container. Returns the member that it starts."""
    fragment, image = command.fragment, ""
    settings = list(command.environment)
    if run := container_run(fragment, command.words):
        passed = tuple(each for each in settings if not each.written.startswith("ETCD"))
        settings, is_complete, image = [*passed, *run.variables], run.is_complete, run.image
        words = unwrapped(without_shell(fragment, run.words))
        if not words:
            return None
        command, is_service = (
            ShellCommand(fragment, ScriptCommand(words), words, run.variables),
            False,
        )
    found.commands.append(command)
    is_bare = len(command.words) == 1 and fragment.kind is FragmentKind.SHELL and not run
    if not starts_member(command.words) or (is_bare and (fragment.is_example or not settings)):
        return None
    settings += [assignment(fragment, word) for word in command.command.assignments]
    start = start_of(
        fragment, command.words, settings, is_complete=is_complete, is_service=is_service
    )
    found.starts.append(with_release(start, image))
    if run:
        found.runs.append((start, run))
        found.named_files += [(start, path) for path in run.files]
    return found.starts[-1]


def with_release(start: EtcdStart, image: str) -> EtcdStart:
    release = RELEASE.search(image)
    return replace(start, release=Version.parse(release[1])) if release else start


def starts_member(words: Sequence[Word]) -> bool:
    """Whether this is a member. `etcd gateway` and `etcd --version` are none, and neither are lines
    that begin with etcd in the output of a command."""
    if not words or not ETCD.fullmatch(words[0].text):
        return False
    others = [word.text for word in words[1:]]
    asks = {"--version", "-version", "--help", "-help", "-h"} & set(others)
    return not asks and (not others or words[1].has_variable or others[0].startswith(("-", "\\")))


def read_containers(fragment: Fragment, files: EnvironmentFiles, found: Texts) -> None:
    trees = found.trees(fragment) or []
    every = [each for tree in trees for each in containers(fragment, tree)]
    is_pod = fragment.kind is FragmentKind.POD
    for container in every:
        from_files, has_all = files.variables(container.files, fragment)
        maps = [found.config_maps.variables(x) for x in elements(child(container.node, "envFrom"))]
        own = (*(each for variables in maps for each in variables or ()), *container.variables)
        has_all &= None not in maps
        inherited = (*from_files, *own)
        is_complete = has_all and container.is_complete and len(container.commands) == 1
        before = len(found.starts)
        for command in shell_commands(fragment, container.commands):
            command = replace(command, environment=(*inherited, *command.environment))
            if start := note_command(command, found, is_complete=is_complete, is_service=is_pod):
                settings = (
                    map(as_list_item, start.settings) if container.is_list else start.settings
                )
                start = replace(
                    start, settings=tuple(settings), last_word=None, service=container.service
                )
                found.starts[-1] = with_release(start, container.image)
                found.containers.append((start, container))
                found.named_files += [(start, path) for path in container.files]
        if len(found.starts) == before:
            found.other_containers.append((fragment, container))
            note_variables(fragment, own, found)


def as_list_item(setting: Setting) -> Setting:
    if not setting.is_flag:
        return setting
    return replace(setting, whole=with_separator(setting.place))


def read_configuration(fragment: Fragment, found: Texts) -> None:
    place = fragment.place(fragment.start, fragment.start)
    is_complete = not fragment.document.is_template
    for tree in found.trees(fragment) or []:
        settings = tuple(config_settings(fragment, tree))
        found.starts.append(EtcdStart(fragment, place, settings, is_complete=is_complete))


def holds_flags(variable: Setting) -> bool:
    """Such as ETCD_OPTS or DAEMON_ARGS, which a unit or a script puts behind the program."""
    is_named_so = re.fullmatch(r"(?:ETCD|DAEMON)\w*_(?:OPTS|OPTIONS|ARGS|FLAGS)", variable.name)
    return bool(is_named_so) and variable.value_place.text.lstrip().startswith("-")


def flags_of(fragment: Fragment, variable: Setting) -> list[Setting]:
    place = variable.value_place
    if place.document != fragment.document:
        return []  # that file is checked by itself
    text = fragment.text[place.start : place.end].replace("\\\n", "  ").replace("\n", " ")
    words = words_at(text, place.start)
    return flags_in(fragment, (Word("etcd", place.start, place.start), *words), {})[0]


def start_of(
    fragment: Fragment,
    words: Sequence[Word],
    settings: Sequence[Setting],
    *,
    is_complete: bool,
    is_service: bool = False,
) -> EtcdStart:
    variables = {each.name: each.value for each in settings if each.value is not None}
    flags, strays, seen_all = flags_in(fragment, words, variables)
    start = EtcdStart(
        fragment,
        fragment.place(words[0].start, words[0].end),
        (*(x for x in settings if x.name.startswith("ETCD_") and not holds_flags(x)), *flags),
        tuple(strays),
        is_complete and seen_all and not fragment.document.is_template,
        is_service,
        fragment.place(words[-1].start, words[-1].end),
    )
    return with_release(start, words[0].text)


def shell_commands(fragment: Fragment, commands: Iterable[ScriptCommand]) -> Iterator[ShellCommand]:
    """In order, with the variables of etcd that were exported before, and those that they use."""
    own: dict[str, Setting] = {}
    others: dict[str, Setting] = {}
    for command in commands:
        command = replace(
            command, words=tuple(dropwhile(lambda x: x.text in KEYWORDS, command.words))
        )
        words = unwrapped(command.words[len(command.assignments) :])
        if words and words[0].text == "export":
            found = assignments(fragment, words[1:], export_statement(fragment, words))
            for word, setting in zip(words[1:], found, strict=True):
                if "=" in word.text:
                    (own if word.text.startswith("ETCD") else others)[setting.written] = setting
        elif words and words[0].text == "unset":
            for word in words[1:]:
                own.pop(word.text, None)
        elif words:
            used = (name for word in words for name in re.findall(r"\$\{?(\w+)", word.text))
            environment = (*own.values(), *(others[name] for name in used if name in others))
            yield ShellCommand(fragment, command, words, environment)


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
        basename(words[at].text) in WRAPPERS or (at > 0 and re.match(r"-|\w+=", words[at].text))
    ):
        at += 2 if words[at].text in WITH_VALUE else 1
    return tuple(words[at:])


def without_shell(fragment: Fragment, words: tuple[Word, ...]) -> tuple[Word, ...]:
    """What `/bin/sh -c "…"` runs, in place of the shell; the characters before a program that have
    a meaning for systemd are left out."""
    if words and words[0].text[:1] in "-@+!:":
        first = words[0]
        text = first.text.lstrip("-@+!:")
        words = (Word(text, first.end - len(text), first.end), *words[1:])
    script = script_of(words)
    if script is None:
        return words
    found = commands_in(fragment.text[script.start + 1 : script.end - 1], script.start + 1)
    if not found:
        return words
    last = found[-1]
    return tuple(last.words[len(last.assignments) :])
