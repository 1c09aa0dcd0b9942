"""Reads and changes options of a command line, in a unit, a manifest or an environment file.

A new option is put right before the endpoints. So it is inside the same quotes, and in the same
continued line, wherever these begin and end.
"""

import re

from msgspec import Struct

QUOTES = ('"', "'")
WORD = r"[^\s\"'\\]*"
VALUE = rf"(?:(?P<quote>\\?[\"'])(?P<quoted>{WORD})(?P=quote)|(?P<plain>{WORD}))"
# flannel reads these variables itself. Its packages have others, which their unit passes as flags.
OWN_VARIABLE, UNIT_VARIABLE = "FLANNELD_", "FLANNEL_"
PASSED_BY_UNITS = ("etcd-endpoints", "etcd-prefix")
LINE_START = r"\ufeff?[ \t]*"
ASSIGNED = re.compile(rf"(?:{LINE_START}(?:export[ \t]+)?|{LINE_START}Environment=(?:.*\s)?)\w+=")


class Flag(Struct, frozen=True):
    """An option in a text. `line`: its number. The other places are in that line."""

    line: int
    start: int
    value_at: tuple[int, int]
    value: str
    quote: str  # around the value alone
    is_variable: bool


def find_flag(name: str, lines: list[str]) -> Flag | None:
    """The last one counts, and a flag wins over a variable."""
    flag = find_last(rf"(?<![\w-])--?{name}(?:=|[ \t]+(?=[^\s\\-]))", lines, is_variable=False)
    found = flag or find_variable(OWN_VARIABLE, name, lines)
    if found is None and name in PASSED_BY_UNITS:
        return find_variable(UNIT_VARIABLE, name, lines)
    return found


def flag_value(name: str, text: str) -> str:
    """Empty if the text does not have it."""
    found = find_flag(name, text.splitlines())
    return found.value if found else ""


def find_variable(prefix: str, name: str, lines: list[str]) -> Flag | None:
    return find_last(rf"\b{prefix}{upper(name)}=", lines, is_variable=True)


def find_last(name: str, lines: list[str], *, is_variable: bool) -> Flag | None:
    pattern = re.compile(name + VALUE)
    for number in range(len(lines) - 1, -1, -1):
        if is_comment(lines[number]):
            continue
        for found in list(pattern.finditer(lines[number]))[-1:]:
            part = "quoted" if found["quote"] else "plain"
            quote = found["quote"] or ""
            return Flag(number, found.start(), found.span(part), found[part], quote, is_variable)
    return None


def is_comment(line: str) -> bool:
    return line.lstrip("\ufeff \t").startswith(("#", ";"))


def with_flags(text: str, values: dict[str, str]) -> str:
    """`values`: by name, the endpoints first. Empty ones stay as they are. ValueError if the text
    has no endpoints."""
    lines = text.splitlines(keepends=True)
    endpoints = next(iter(values))
    if find_flag(endpoints, lines) is None:
        raise ValueError(f"it does not contain --{endpoints}")
    for name, value in values.items():
        if not value:
            continue
        if find_flag(name, lines) is None:
            add_flag(endpoints, name, value, lines)
        set_value(find_flag(name, lines), value, lines)
        set_value(find_variable(UNIT_VARIABLE, name, lines), value, lines)
    return "".join(lines)


def set_value(there: Flag | None, value: str, lines: list[str]) -> None:
    if there is not None and set(there.value.split(",")) != set(value.split(",")):
        start, end = there.value_at
        lines[there.line] = lines[there.line][:start] + value + lines[there.line][end:]


def add_flag(beside: str, name: str, value: str, lines: list[str]) -> None:
    """Written in the same way as the option `beside`."""
    there = find_flag(beside, lines)
    assert there is not None
    line, end = lines[there.line], there.value_at[1] + len(there.quote)
    before, old, after = line[: there.start], line[there.start : end], line[end:]
    if there.is_variable:
        new = f"{OWN_VARIABLE}{upper(name)}={there.quote}{value}{there.quote}"
    else:
        new = line[there.start : there.value_at[0]].replace(beside, name) + value + there.quote
    if is_quoted_word(before, after, there):
        quote = after[0]
        before, after = before[:-1], after[1:]
        old, new = quote + old + quote, quote + new + quote
    newline = "\r\n" if "".join(lines).count("\r\n") else "\n"
    indent = before.removeprefix("\ufeff")
    own_line = r"(export[ \t]+)?" if there.is_variable else "- +"
    earlier = line_before(lines, there.line)
    if not before.strip() and earlier.endswith("\\"):
        between = f" \\{newline}{indent}"
    elif re.fullmatch(LINE_START + own_line, before):
        between = newline + indent
    elif (before.strip() or earlier).endswith(("[", ",")) or after.lstrip().startswith((",", "]")):
        between = ", "  # a list in YAML or JSON
    elif ASSIGNED.fullmatch(before) and not there.is_variable and is_whole_value(before, after):
        quote = "'" if there.quote == '"' else '"'
        between, new, old = " ", quote + new, old + quote
    else:
        between = " "
    changed = before + new + between + old + after
    lines[there.line : there.line + 1] = changed.splitlines(keepends=True)


def is_quoted_word(before: str, after: str, there: Flag) -> bool:
    """Whether quotes make one word of the option alone. Those of `OPTS="--option=…"` belong to the
    variable, whose value is split into words later."""
    if not before.endswith(QUOTES) or not after.startswith(before[-1]):
        return False
    return there.is_variable or not before[:-1].endswith(("=", "\\"))


def is_whole_value(before: str, after: str) -> bool:
    """Whether the option is all that a variable has, without quotes. A space would end it."""
    if "Environment=" in before:
        return not before.count('"') % 2 and not before.count("'") % 2
    return not after.strip()


def line_before(lines: list[str], number: int) -> str:
    return next((line.strip() for line in reversed(lines[:number]) if not is_comment(line)), "")


def upper(name: str) -> str:
    return name.upper().replace("-", "_")
