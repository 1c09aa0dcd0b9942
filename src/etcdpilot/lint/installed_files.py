"""Reads the files of one installed member together, and changes options where they take effect."""

import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from copy import replace
from itertools import dropwhile
from posixpath import basename

from etcdpilot.lint.etcd_starts import (
    KEYWORDS,
    ShellCommand,
    Texts,
    export_statement,
    flags_of,
    holds_flags,
    read_service_files,
    start_of,
    starts_member,
    unwrapped,
    without_shell,
)
from etcdpilot.lint.fragments import IN_YAML, Fragment, FragmentKind
from etcdpilot.lint.shell_commands import ScriptCommand, Word
from etcdpilot.lint.start_settings import (
    REFERENCE,
    EtcdStart,
    Setting,
    SettingSource,
    known,
    replaced,
)
from etcdpilot.lint.texts import Document, Edit, Place, Statement, blank, edited
from etcdpilot.lint.unit_lines import assignment, assignments, words_at
from etcdpilot.lint.yaml_files import config_key, config_value
from etcdpilot.model.state.installed import FileRole, StartFile
from etcdpilot.rendering.options import variable
from etcdpilot.rendering.unit import env_quoted
from etcdpilot.rendering.unit_quoting import CONTROL, PLAIN, command_word

Changes = Mapping[str, str | None]  # by option; None removes it
WRAPPING = (FileRole.SHELL, FileRole.SUPERVISOR)

PAIR = re.compile(r"""(\w+)=("[^"]*"|'[^']*'|[^,\s]*)(,?)""")


class MemberFiles:
    """`launch` has the flags and variables. `in_force` is the configuration file if there is one,
    because etcd then ignores those. Each is None if its files are not understood."""

    def __init__(self, files: Sequence[StartFile]) -> None:
        self.files = files
        documents = [Document(each.path, each.text) for each in files]
        by_role = [(file.role, x) for file, x in zip(files, documents, strict=True)]
        kinds = {x.name: FragmentKind[role.name] for role, x in by_role if role not in WRAPPING}
        self.texts = read_service_files([x for x in documents if x.name in kinds], kinds)
        self.texts.documents = tuple(documents)
        if files and files[0].role is FileRole.SUPERVISOR:
            read_program(self.texts, documents[0], files[0].service)
        if any(each.role in WRAPPING for each in files):
            read_wrapped_start(self.texts, [x for role, x in by_role if role is FileRole.SHELL])
        services = {x.service if x.role is FileRole.COMPOSE else "" for x in files}
        self.texts.starts = [each for each in self.texts.starts if each.service in services]
        starts = {each.is_configuration_file: each for each in self.texts.starts}
        self.launch = starts.get(False)
        has_config = self.launch is None or bool(self.launch.value("config-file"))
        self.in_force = starts.get(has_config)

    def with_edits(self, edits: Sequence[Edit]) -> MemberFiles:
        pairs = zip(self.files, self.texts.documents, strict=True)
        return MemberFiles([replace(file, text=edited(x, edits).text) for file, x in pairs])

    def with_options(self, changes: Changes) -> MemberFiles | None:
        """Return None unless the files, when they are read again, have all these changes."""
        files = self
        for name, value in changes.items():
            if files.in_force is None or CONTROL.search(value or ""):
                return None
            files = files.with_edits(files._edits(files.in_force, name, value))
            if files.in_force is None or not _has_value(files.in_force, name, value):
                return None
        return files

    def _edits(self, start: EtcdStart, name: str, value: str | None) -> Sequence[Edit]:
        if value is None:
            return [each.removal for each in start.settings if each.option == name]
        setting = start.find(name)
        if start.is_configuration_file:
            return _config_edits(start, setting, name, value)
        if self.files[0].role is FileRole.ENVIRONMENT and self.files[0].service:
            line = f"{variable(name)}={value}"  # in an --env-file, quotes belong to the value
            return [Edit(setting.place, line) if setting else _appended(start.place.document, line)]
        if setting is None or setting.name != setting.written:  # systemd skips `export`
            return self._addition(start, name, value)
        if passed_on := REFERENCE.fullmatch(setting.value_place.text):
            variables = {each.name: each for each in self.texts.commands[0].environment}
            uses = sum(each.text.count(passed_on[0]) for each in self.files)
            if uses == 1:
                setting = variables.get(passed_on[1] or passed_on[2], setting)
        roles = {each.path: each.role for each in self.files}
        if roles.get(setting.place.document.name) in WRAPPING:
            return [_shell_replacement(setting, value)]
        return [_replacement(start, setting, value)]

    def _addition(self, start: EtcdStart, name: str, value: str) -> Sequence[Edit]:
        """Write it as most options are. Environment files override the variables of a unit."""
        flags = start.flags
        if start.service and start.settings and not start.adding(name, value):
            return [_beside((flags or start.settings)[-1], name, value)]
        if start.fragment.kind is FragmentKind.SHELL:
            return start.adding(name, shlex.quote(value))
        if start.fragment.kind in IN_YAML or 2 * len(flags) > len(start.settings):
            return start.adding(name, command_word(value))
        pairs = zip(self.files, self.texts.documents, strict=True)
        last = {file.role: document for file, document in pairs}
        if FileRole.ENVIRONMENT in last:
            return [_appended(last[FileRole.ENVIRONMENT], f"{variable(name)}={env_quoted(value)}")]
        line = "Environment=" + command_word(f"{variable(name)}={value}", first=True)
        entries = (each for unit in self.texts.units for each in unit.entries)
        *_, entry = (each for each in entries if each.name in ("Environment", "ExecStart"))
        return [_line_after(entry.place, line)]


def _beside(model: Setting, name: str, value: str) -> Edit:
    """Add an option to a service of Compose, in the form of another one."""
    if model.is_flag:
        return Edit(model.place, f"{model.place.text} --{name}={value}")
    indent = re.split("[^ -]", model.place.whole_lines.text)[0]
    assignment = f"={value}" if "-" in indent else f": {json.dumps(value)}"
    return _line_after(model.place, indent + variable(name) + assignment)


def _has_value(start: EtcdStart, name: str, value: str | None) -> bool:
    if value and start.is_configuration_file:
        return start.value(name) in (value, config_value(name, value))
    return start.value(name) == value


def _replacement(start: EtcdStart, setting: Setting, value: str) -> Edit:
    is_literal = setting.value and setting.value_place.text == setting.value
    if is_literal and PLAIN.fullmatch(value):
        return setting.with_value(value)
    if setting.source is SettingSource.VARIABLE and setting.statement is None:
        return Edit(setting.place, f"{setting.name}={env_quoted(value)}")
    word = f"{setting.name}={value}"
    if start.fragment.kind in IN_YAML:
        return Edit(setting.place, json.dumps(word))
    return Edit(setting.place, command_word(word, first=setting.statement is not None))


def _shell_replacement(setting: Setting, value: str) -> Edit:
    """supervisord separates its variables with commas, unless they are in quotes."""
    is_literal = setting.value and setting.value_place.text == setting.value
    is_quoted = setting.is_flag or setting.place.text.endswith(("'", '"'))
    is_plain = shlex.quote(value) == value
    if is_literal and is_plain and (is_quoted or "," not in value):
        return setting.with_value(value)
    quoted = f'"{value}"' if is_plain else shlex.quote(value)
    return Edit(setting.place, f"{setting.name}={quoted}")


def _config_edits(start: EtcdStart, setting: Setting | None, name: str, value: str) -> list[Edit]:
    section, key = config_key(name)
    line = f"{key}: {config_value(name, value)}"
    if setting and setting.section == section:
        return [Edit(setting.place, line)]
    edits = [setting.removal] if setting else []
    document = start.fragment.document
    if not section:
        return [*edits, _appended(document, line)]
    heading = re.search(rf"^{section}:.*(?=(?:\n *(?:#.*)?$)*\n( +)|)", document.text, re.MULTILINE)
    if heading is None:
        return [*edits, _appended(document, f"{section}:\n  {line}")]
    indent = heading[1] or "  "
    return [*edits, _line_after(Place(document, *heading.span()), indent + line)]


def _appended(document: Document, line: str) -> Edit:
    return _line_after(Place(document, 0, len(document.text)), line)


def _line_after(place: Place, line: str) -> Edit:
    return Edit(place.whole_lines.behind, f"{line}\n")


def read_program(texts: Texts, document: Document, program: str) -> None:
    """Make the `command` of a program of supervisord the only command of the texts."""
    text = re.sub(r"(?m)(?<!\S)[;#].*", lambda comment: blank(comment[0]), document.text)
    section = re.search(rf"(?ms)^\[program:{re.escape(program)}\].*?(?=^\[|\Z)", text)
    texts.commands = []
    if section is None:
        return
    fragment = Fragment(document, FragmentKind.SHELL, *section.span(), document.name, text)
    entries = re.compile(r"(?m)^(\w+)[ \t]*[=:](.*(?:\n[ \t].*)*)").finditer(text, *section.span())
    spans = {each[1]: each.span(2) for each in entries}
    variables = []
    for pair in PAIR.finditer(text, *spans.get("environment", (0, 0))):
        value = "$" if "%(" in pair[2] else pair[2].strip("\"'")
        setting = assignment(fragment, Word(f"{pair[1]}={value}", pair.start(), pair.end(2)))
        variables.append(replace(setting, whole=fragment.place(*pair.span())))
    start, end = spans.get("command", (0, 0))
    written = words_at(text[start:end].replace("%(", "$("), start)
    words = unwrapped(without_shell(fragment, written))
    texts.commands = [ShellCommand(fragment, ScriptCommand(words), words, tuple(variables))]


def read_wrapped_start(texts: Texts, scripts: Sequence[Document]) -> None:
    """Follow the manager's command through these scripts. A start is noted only if it is the only
    one: an edit of one branch may have no effect."""
    texts.starts = [each for each in texts.starts if each.is_configuration_file]
    by_hand = ShellCommand(shell_fragment(Document("", "")), ScriptCommand(()), (), ())
    outer = next(iter(texts.commands), by_hand)
    reader = ScriptSettings(outer, [shell_fragment(each) for each in scripts])
    commands: list[ShellCommand] = []
    while reader.unread:
        commands += reader.starts(reader.unread.pop(0))
    if not commands and starts_member(outer.words):
        commands = [replace(outer, environment=tuple(reader.variables.values()))]
    if len(commands) != 1:
        return
    (command,) = texts.commands = commands
    variables = command.environment
    start = start_of(command.fragment, command.words, variables, is_complete=True, is_service=True)
    settings = [x for x in start.settings if x not in variables or x.name in reader.exported]
    used = {x[1] or x[2] for word in command.words if (x := REFERENCE.fullmatch(word.text))}
    for each in variables:
        if each.name in used and holds_flags(each):
            settings += flags_of(shell_fragment(each.place.document), each)
    if outer.words and any(word.text in ("$@", "$*") for word in command.words):
        passed = start_of(outer.fragment, outer.words, outer.environment, is_complete=True)
        settings += (each for each in passed.settings if each not in outer.environment)
    texts.starts.append(replace(start, settings=tuple(settings)))


def shell_fragment(document: Document) -> Fragment:
    return Fragment(
        document, FragmentKind.SHELL, 0, len(document.text), document.name, document.text
    )


class ScriptSettings:
    """Collects the last assignment of each variable, also from files that a script sources."""

    def __init__(self, outer: ShellCommand, scripts: list[Fragment]) -> None:
        self.unread = scripts
        self.variables = {each.name: each for each in outer.environment}
        self.exported = set(self.variables)
        self.exports_all = "set -a" in outer.fragment.own_text

    def starts(self, fragment: Fragment) -> Iterator[ShellCommand]:
        for written in fragment.commands():
            command = ScriptCommand(tuple(dropwhile(lambda x: x.text in KEYWORDS, written.words)))
            own = command.assignments
            words = unwrapped(command.words[len(own) :])
            texts = [self.value(word.text) or word.text for word in words]
            if not words and own:
                statement = Statement(fragment.place(own[0].start, own[-1].end), len(own))
                self.assign(assignments(fragment, own, statement))
            elif texts[:1] == ["export"]:
                given = [word for word in words if "=" in word.text]
                self.assign(assignments(fragment, given, export_statement(fragment, words)))
                self.exported.update(each.partition("=")[0] for each in texts)
            elif switch := re.match(r"set .*?([-+])(\w*a|\w*o allexport)", " ".join(texts)):
                self.exports_all = switch[1] == "-"
            elif script := self.take(texts):
                yield from self.starts(script)
            elif words and starts_member((replace(words[0], text=texts[0]), *words[1:])):
                self.assign(assignment(fragment, word) for word in own)
                self.exported.update(word.text.partition("=")[0] for word in own)
                yield ShellCommand(fragment, command, words, tuple(self.variables.values()))

    def take(self, words: list[str]) -> Fragment | None:
        """Return the next script, if this command calls or sources it."""
        names = {basename(word) for word in words[:2]}
        is_next = self.unread and basename(self.unread[0].path) in names
        return self.unread.pop(0) if is_next else None

    def value(self, text: str) -> str | None:
        values = {x.name: x.value for x in self.variables.values() if x.value is not None}
        return replaced(text, values)

    def assign(self, settings: Iterator[Setting]) -> None:
        for each in settings:
            value = self.value(each.value_place.text) if each.value is None else known(each.value)
            self.variables[each.name] = replace(each, value=value)
            if self.exports_all:
                self.exported.add(each.name)
