"""Reads units and environment files as systemd does: systemd.syntax(7), systemd.service(5) and
systemd.exec(5). Offsets are those in the given text."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

SPACE = " \t\r\n"
COMMENT_LINE = re.compile(r"^\ufeff?[ \t]*+[#;].*\n?", re.MULTILINE)
LINE_BREAK = r"\\\r?(?:\n(?:[ \t]*+[#;].*\n?)*+|\Z)"  # with the comments behind it
UNIT_LINE = re.compile(
    r"\ufeff?[ \t]*+(?:[#;].*|\[(?P<section>[^]\n]*+)\].*|(?:(?P<name>[\w-]++)[ \t]*+=[ \t]*+)?"
    rf"(?P<value>(?:[^\\\n]++|{LINE_BREAK}|\\.)*+))"
)
QUOTED = "|".join(rf"{quote}(?:[^{quote}\\]|{LINE_BREAK}|\\.)*+{quote}" for quote in "\"'")
WORD = re.compile(rf"{LINE_BREAK}|(?P<word>(?:{QUOTED}|\\[^\r\n]|[^{SPACE}\\])++)")
ESCAPE = r"""\\(?:[abfnrtv\\"']|x[0-9a-fA-F]{2}|[0-3][0-7]{2}|u[0-9a-fA-F]{4})"""
WORD_PART = re.compile(rf"(?P<space>{LINE_BREAK}|\\s)|(?P<escape>{ESCAPE})|\\.|[^\\\"']+|.")
QUOTED_VALUE = re.compile(r"""(?:"((?:[^"\\]|\\.)*+)"?|'([^']*+)'?)[ \t]*+""", re.DOTALL)
VALUE = rf"(?:{QUOTED_VALUE.pattern})*(?:[^\n\\]|\\.?)*+"
# This matches each line of an environment file. Quotes and backslashes continue a value.
LINE_OF_VARIABLES = re.compile(
    r"^[ \t]*+(?:(?P<written>(?:export[ \t]+)?(?P<name>\w++))[ \t]*+=[ \t]*+"
    rf"(?P<value>{VALUE})|[^#;=\n][^=\n]*+=[ \t]*+{VALUE}|[^\n]*+)",
    re.MULTILINE | re.DOTALL,
)


def unit_settings(text: str) -> Iterator[tuple[str, re.Match[str]]]:
    """Yield each setting after its section. It has the groups `name` and `value`."""
    section = ""
    for line in UNIT_LINE.finditer(text):
        section = line["section"] or section
        if line["name"]:
            yield section, line


class UnitWord(NamedTuple):
    text: str
    start: int
    end: int


def split_words(value: str, *, has_c_escapes: bool = True) -> Iterator[UnitWord]:
    """Yield the words of a setting, without quotes and escapes."""
    for word in WORD.finditer(value):
        if word["word"]:
            yield UnitWord("".join(_unquote(word[0], has_c_escapes)), *word.span())


def _unquote(word: str, has_c_escapes: bool) -> Iterator[str]:
    quote = ""
    for part in WORD_PART.finditer(word):
        if part[0] == quote:
            quote = ""
        elif not quote and part[0] in ("'", '"'):
            quote = part[0]
        elif not has_c_escapes:
            yield part[0].removeprefix("\\")
        elif part["escape"]:
            yield part[0].encode().decode("unicode_escape")
        else:
            yield " " if part["space"] else part[0]


def variable_value(written: str) -> str:
    """Decode a value of an environment file. Quotes count only before its first plain character."""
    value = ""
    at = 0
    while quoted := QUOTED_VALUE.match(written, at):
        value += quoted[2] or re.sub(r'\\(?:\n|(["\\`$]))', r"\1", quoted[1] or "")
        at = quoted.end()
    return value + re.sub(r"\\(?:[\r\n]|(.)|\Z)|(?<![ \t])[ \t\r]++\Z", r"\1", written[at:])


def file_variables(text: str) -> dict[str, str]:
    """Read an environment file. systemd ignores a line with `export` or a byte-order mark."""
    return {
        line["name"]: variable_value(line["value"])
        for line in LINE_OF_VARIABLES.finditer(text)
        if line["name"] and line["written"] == line["name"]
    }


def without_continued_comments(text: str) -> str:
    """Drop what systemd before 254 skips in an environment file: it continues comments too."""
    comment = r"^[ \t]*+[#;](?:[^\n\\]|\\.)*+"
    lines = re.compile(f"{comment}|({LINE_OF_VARIABLES.pattern})", LINE_OF_VARIABLES.flags)
    return lines.sub(r"\1", text)


class ServiceUnit:
    """Holds the section [Service] of a unit and its drop-ins, whose `texts` are in this order.
    Specifiers that do not follow from `name` and `host` stay as they are written."""

    def __init__(
        self, texts: Iterable[str], name: str = "", host: str = "", paths: tuple[str, ...] = ()
    ) -> None:
        self.paths = paths
        self._values: dict[str, list[str]] = {}
        for text in texts:
            for section, line in unit_settings(text):
                if section == "Service":
                    self._add(line["name"], line["value"])
        self._specifiers = {"%": "%", "S": "/var/lib", "E": "/etc", "t": "/run", "L": "/var/log"}
        if name:
            stem = name.removesuffix(".service")
            prefix, _, instance = stem.partition("@")
            self._specifiers |= {"n": name, "N": stem, "p": prefix}
            if not stem.endswith("@"):
                self._specifiers["i"] = instance
        if host:
            self._specifiers |= {"H": host, "l": host.partition(".")[0]}

    def _add(self, name: str, written: str) -> None:
        value = re.sub(rf"(\\\\)|{LINE_BREAK}", lambda part: part[1] or " ", written).strip(SPACE)
        if value:
            self._values.setdefault(name, []).append(value)
        else:
            self._values.pop(name, None)

    def _resolve(self, text: str) -> str:
        return re.sub("%(.)", lambda part: self._specifiers.get(part[1], part[0]), text)

    def setting(self, name: str) -> str:
        """Return the last value, or an empty one."""
        return self._resolve(self._values.get(name, [""])[-1])

    def words(self, name: str) -> list[str]:
        """Return the words of all values since the last empty one."""
        values = self._values.get(name, ())
        return [self._resolve(word.text) for value in values for word in split_words(value)]

    @property
    def environment_files(self) -> list[str]:
        """List their paths, which may be patterns."""
        values = self._values.get("EnvironmentFile", ())
        paths = (self._resolve(value).removeprefix("-") for value in values)
        return [path for path in paths if path.startswith("/")]

    def environment(self, read: Callable[[str], Iterable[str]]) -> dict[str, str]:
        """Return its variables. `read` gives the texts of the files that match a pattern."""
        assignments = (word for word in self.words("Environment") if "=" in word)
        variables = dict(word.partition("=")[::2] for word in assignments)
        for pattern in self.environment_files:
            for text in read(pattern):
                variables |= file_variables(text)
        unset = self.words("UnsetEnvironment")
        return {
            name: value
            for name, value in variables.items()
            if name not in unset and f"{name}={value}" not in unset
        }

    @property
    def used_variables(self) -> set[str]:
        """Name those that its command has in braces. Without braces, one may well be unset."""
        return set(re.findall(r"(?<!\$)\$\{(\w+)\}", self._values.get("ExecStart", [""])[-1]))

    def command(self, environment: Mapping[str, str]) -> list[str]:
        """Return the program and the arguments that it gets."""
        written = self._values.get("ExecStart", [""])[-1]
        first, *words = [self._resolve(word.text) for word in split_words(written)] or [""]
        program = first.lstrip("-@+!:")
        prefixes = first.removesuffix(program)
        if "@" in prefixes:
            words = words[1:]  # the name of the process
        if ":" not in prefixes:
            words = [part for word in words for part in _expand(word, environment)]
        return [program, *words]


def _expand(word: str, environment: Mapping[str, str]) -> list[str]:
    """Replace variables. Without braces, a variable must be a whole word, and is split."""
    if re.match(r"\$(?![${])", word):
        value = environment.get(word[1:], "")
        return [part.text for part in split_words(value, has_c_escapes=False)]
    return [re.sub(r"\$(\$)|\$\{(\w*)\}", lambda x: x[1] or environment.get(x[2], ""), word)]
