"""Finds the place of each option of a member that a script or supervisord starts."""

import re
from collections.abc import Iterator, Sequence
from copy import replace
from itertools import dropwhile

from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.settings import REFERENCE, Setting, known, replaced
from etcdpilot.lint.shell import Scanner, ScriptCommand, Word
from etcdpilot.lint.starts import (
    KEYWORDS,
    ShellCommand,
    Texts,
    export_statement,
    flags_of,
    holds_flags,
    start_of,
    starts_member,
    unwrapped,
    without_shell,
)
from etcdpilot.lint.texts import Document, Statement
from etcdpilot.lint.units import assignment, assignments, words_at

PAIR = re.compile(r"""(\w+)=("[^"]*"|'[^']*'|[^,\s]*)(,?)""")


def read_program(texts: Texts, document: Document, program: str) -> None:
    """Make the `command` of a program of supervisord the only command of the texts."""
    text = re.sub(r"(?m)(?<!\S)[;#].*", lambda comment: " " * len(comment[0]), document.text)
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
        for written in Scanner(fragment.text, fragment.start, fragment.end).commands():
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
        names = {word.rpartition("/")[2] for word in words[:2]}
        is_next = self.unread and self.unread[0].path.rpartition("/")[2] in names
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
