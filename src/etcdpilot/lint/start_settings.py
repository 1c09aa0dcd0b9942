"""One model for every way to start etcd: options from flags, variables and configuration files."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from functools import cached_property

from msgspec import Struct

from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.shell_commands import Word
from etcdpilot.lint.texts import Correction, Edit, LintFinding, Place, Statement
from etcdpilot.model.advice import Advice
from etcdpilot.model.etcd.etcd_option_table import OptionKind
from etcdpilot.model.etcd.etcd_options import option
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Severity
from etcdpilot.rendering.options import variable

# $VARIABLE, $(command), {{ template }}, %H of systemd, <your address>, ##ADDRESS##, {address}
PLACEHOLDER = re.compile(r"[$`#{}<>…]|%[A-Za-z]|\.\.\.")
# Options that no other program has, apart from etcd's own tools: as flags, and as variables.
_OWN = (
    "listen-(?:client|peer)-urls|advertise-client-urls|initial-advertise-peer-urls"
    "|initial-cluster(?:-state|-token)?|heartbeat-interval|election-timeout|quota-backend-bytes"
    "|snapshot-count|auto-compaction-(?:mode|retention)|peer-(?:cert|key|trusted-ca)-file"
    "|client-cert-auth|force-new-cluster"
)
OF_MEMBERS = re.compile(
    rf"(?<![\w${{(-])(?:--?(?:{_OWN})|ETCD_(?i:{_OWN.replace('-', '_')}))(?![\w-])"
)
AS_KEY = re.compile(rf"""(?<![\w${{(./-])(?:{_OWN})(?=["']?(?:[:=]|$))""", re.MULTILINE)
MARGIN = re.compile(r"""^[ \t]*+(?=["'\w])""", re.MULTILINE)
REFERENCE = re.compile(r"\$\{(\w+)\}|^\$(\w+)$")


class SettingSource(Enum):
    FLAG = "flag"
    VARIABLE = "environment variable"
    CONFIG = "configuration file"


class Setting(Struct, frozen=True):
    """One option. `value` is None if it depends on a variable that is not known here.

    `place` reaches from its name to the end of its value. `whole` is what has to be deleted if the
    option is to go: also the space before a flag, or the line end after a variable.
    """

    option: str
    value: str | None
    source: SettingSource
    written: str
    place: Place
    value_place: Place
    whole: Place
    section: str = ""  # of a configuration file, such as client-transport-security
    is_text: bool = True  # in a configuration file: in quotes, or not a number and not a boolean
    statement: Statement | None = None  # of which a variable is a part

    def finding(
        self,
        rule: str,
        what: str,
        why: str = "",
        remedy: Advice = "",
        releases: str = "",
        edits: tuple[Edit, ...] = (),
        correction: Correction | None = None,
        *,
        severity: Severity = Severity.ERROR,
        at_value: bool = False,
    ) -> LintFinding:
        place = self.value_place if at_value else self.place
        return LintFinding(
            rule, place, self.written, what, why, remedy, releases, edits, correction, severity
        )

    def with_value(self, value: str) -> Edit:
        return Edit(self.value_place, value)

    @property
    def is_flag(self) -> bool:
        return self.source is SettingSource.FLAG

    @property
    def removal(self) -> Edit:
        return Edit(self.whole, "", self.place, self.statement)

    @property
    def name(self) -> str:
        """As it is written, without `export`."""
        return self.written.split()[-1] if self.written.strip() else ""


@dataclass(frozen=True)
class EtcdStart:
    """An etcd that is started so."""

    fragment: Fragment
    place: Place  # the program, or the beginning of the file
    settings: tuple[Setting, ...]
    strays: tuple[Place, ...] = ()  # words that belong to no option
    is_complete: bool = True  # False if there may be more options than those that are seen here
    is_service: bool = False
    last_word: Place | None = None  # where more flags can be added
    release: Version | None = None  # if the text says which etcd it is
    passed_on: tuple[Setting, ...] = ()  # variables that hold flags, such as $ETCD_OPTS
    service: str = ""  # of a Compose file

    @property
    def is_managed(self) -> bool:
        return self.fragment.document.is_ours

    @property
    def is_configuration_file(self) -> bool:
        return self.fragment.kind is FragmentKind.CONFIG

    @property
    def flags(self) -> list[Setting]:
        return [each for each in self.settings if each.is_flag]

    def find(self, name: str) -> Setting | None:
        """The setting that counts: flags come before variables, and the last flag wins."""
        return self._counting.get(name)

    @cached_property
    def _counting(self) -> dict[str, Setting]:
        flags_last = sorted(self.settings, key=lambda each: each.is_flag)
        return {each.option: each for each in flags_last}

    def value(self, name: str) -> str | None:
        """Its value; None if it is not set or not known."""
        setting = self.find(name)
        return setting.value if setting else None

    def urls(self, name: str) -> list[str]:
        value = self.value(name)
        return [url.strip() for url in value.split(",") if url.strip()] if value else []

    @property
    def peers(self) -> list[tuple[str, str]]:
        """The members in `initial-cluster`: name and URL."""
        parts = [part.partition("=") for part in self.urls("initial-cluster")]
        return [(name, url) for name, _, url in parts]

    def adding(self, name: str, value: str) -> tuple[Edit, ...]:
        """Sets one more option, written as the others are."""
        if self.last_word is not None:
            return (_added_flag(self.last_word, f"--{name}={value}"),)
        if not self.settings:
            return ()
        lines = self.settings[-1].place.whole_lines
        margin = min(MARGIN.findall(self.fragment.own_text), key=len, default="")
        if self.settings[-1].source is SettingSource.CONFIG:
            return (Edit(lines.behind, f"{margin}{name}: {value}\n"),)
        if self.settings[-1].is_flag:  # in the manifest of a pod
            item = re.match(r"[ \t]*- (?=[\"']?-)", lines.text)
            return (Edit(lines.behind, f"{item[0]}--{name}={value}\n"),) if item else ()
        if self.fragment.kind is not FragmentKind.ENVIRONMENT:
            return ()
        return (Edit(lines.behind, f'{margin}{variable(name)}="{value}"\n'),)


def _added_flag(last: Place, flag: str) -> Edit:
    """After the last flag: in a line of its own if the others have one each."""
    text = last.document.text
    line_start = text.rfind("\n", 0, last.start) + 1
    if not text.endswith("\\\n", 0, line_start):
        return Edit(last.behind, f" {flag}")
    indent = text[line_start : last.start]
    return Edit(last.behind, f" \\\n{indent[: len(indent) - len(indent.lstrip())]}{flag}")


def flags_in(
    fragment: Fragment, words: Sequence[Word], variables: dict[str, str]
) -> tuple[list[Setting], list[Place], bool]:
    """The options in these arguments, the words that are none, and whether that is all.

    The first word is the program.
    """
    found: list[Setting] = []
    strays: list[Place] = []
    is_complete = True
    at = 1
    while at < len(words):
        word, before = words[at], words[at - 1]
        if not word.text.startswith("-"):
            if word.has_variable or PLACEHOLDER.search(word.text):
                is_complete = False
            else:
                strays.append(fragment.place(word.start, word.end))
            at += 1
            continue
        written, equals, value = word.text.partition("=")
        name, last = written.lstrip("-"), word
        if not equals and _takes_word(name) and _has_value(words, at):
            at += 1
            last = words[at]
            value = last.text
        elif not equals:
            value = "true"
        complete = replaced(value.strip("\"'"), variables)
        value_place = _inside(fragment, last, value)
        place, whole = fragment.place(word.start, last.end), fragment.place(before.end, last.end)
        found.append(
            Setting(name, complete, SettingSource.FLAG, written, place, value_place, whole)
        )
        at += 1
    return found, strays, is_complete


def _takes_word(name: str) -> bool:
    """Whether the next word can be the value of this option."""
    known = option(name)
    return known is None or known.kind is not OptionKind.BOOL


def _inside(fragment: Fragment, word: Word, value: str) -> Place:
    """Where the value is in a word, without quotes around it."""
    start = fragment.text.rfind(value, word.start, word.end)
    if value and start >= 0:
        return fragment.place(start, start + len(value))
    # It is empty, or written in pieces. A correction must still keep the name of the flag.
    name, equals, _ = fragment.text[word.start : word.end].partition("=")
    if word.text == value or not equals:
        return fragment.place(word.start, word.end)
    is_in_quotes = name.count('"') % 2 or name.count("'") % 2
    return fragment.place(word.start + len(name) + 1, word.end - 1 if is_in_quotes else word.end)


def _has_value(words: Sequence[Word], at: int) -> bool:
    """Whether the next word is the value of this flag. Go takes any word, but a forgotten value is
    easier to explain than an option that is the value of another."""
    return at + 1 < len(words) and not words[at + 1].text.startswith("-")


def replaced(value: str, variables: dict[str, str]) -> str | None:
    """The value with its variables replaced; None if one of them is not known."""
    return known(REFERENCE.sub(lambda found: variables.get(found[1] or found[2], "$"), value))


def known(value: str) -> str | None:
    """None for a value that is not complete: it has variables, or places to fill in."""
    return None if PLACEHOLDER.search(value) else value
