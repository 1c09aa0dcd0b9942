"""Gives the settings of units and environment files their places, and finds broken lines."""

import re
from collections.abc import Iterator, Sequence
from copy import replace
from itertools import pairwise

from msgspec import Struct

from etcdpilot.libs.systemd_files import (
    COMMENT_LINE,
    LINE_OF_VARIABLES,
    split_words,
    unit_settings,
    variable_value,
)
from etcdpilot.lint.fragments import Fragment
from etcdpilot.lint.shell_commands import Word
from etcdpilot.lint.start_settings import Setting, SettingSource, known
from etcdpilot.lint.texts import Place, Statement
from etcdpilot.model.etcd.etcd_options import option_name

ASSIGNMENT = re.compile(r"[A-Z][A-Za-z0-9]+[ \t]*=|\[\w+\]")
COMMENT = re.compile(r"(?<=[ \t]\\)[ \t]+#.*")  # behind a backslash that was to continue the line


class UnitSetting(Struct, frozen=True):
    """`Name=value` in a section of a unit."""

    section: str
    name: str
    value: str
    place: Place
    value_place: Place


class Unit(Struct, frozen=True):
    """`joined`: backslashes that join a setting with the next one. `cut`: ends of lines after which
    flags follow that systemd does not see as part of the command."""

    fragment: Fragment
    entries: tuple[UnitSetting, ...]
    joined: tuple[Place, ...]
    cut: tuple[Place, ...]

    def find(self, name: str) -> UnitSetting | None:
        found = [entry for entry in self.entries if entry.name == name]
        return found[-1] if found else None

    def all(self, name: str) -> list[UnitSetting]:
        """List the entries in force: an empty one drops those before it."""
        entries: list[UnitSetting] = []
        for entry in self.entries:
            if entry.name == name and entry.value:
                entries.append(entry)
            elif entry.name == name:
                entries.clear()
        return entries


def read_unit(fragment: Fragment) -> Unit:
    """All settings. What belongs together but is written wrongly is read as it is meant."""
    text, offset = fragment.text, fragment.start
    joined, cut = _broken_lines(fragment)
    meant = list(text[offset : fragment.end])  # mended without moving a character
    for place in joined:
        start, end = place.start - offset, place.end - offset
        if "\\" in text[place.start : place.end].lstrip()[:1]:
            meant[start:end] = "\n" * (end - start)
        else:
            meant[start - 1 : end] = " " * (end - start) + "\\"
    for place in cut:
        meant[place.start - offset] = " "
    entries = []
    for section, line in unit_settings("".join(meant)):
        end = offset + line.end()
        place = fragment.place(offset + line.start(), end)
        value_place = fragment.place(offset + line.start("value"), end)
        entries.append(
            UnitSetting(section, line["name"], line["value"].rstrip(), place, value_place)
        )
    return Unit(fragment, tuple(entries), tuple(joined), tuple(cut))


def _broken_lines(fragment: Fragment) -> tuple[list[Place], list[Place]]:
    """Find the backslashes that are wrong, and those that are missing."""
    joined: list[Place] = []
    cut: list[Place] = []
    lines = re.compile("^.*", re.MULTILINE).finditer(fragment.text, fragment.start, fragment.end)
    name = ""
    for line, following in pairwise(x for x in lines if not COMMENT_LINE.match(x[0])):
        name = name or next((setting["name"] for _, setting in unit_settings(line[0])), "")
        is_command = name == "ExecStart"
        content = (COMMENT.sub("", line[0]) if is_command else line[0]).rstrip(" \t")
        is_adjacent = following.start() == line.end() + 1
        if name and content.endswith("\\"):
            if ASSIGNMENT.match(following[0].strip()):
                joined.append(fragment.place(line.start() + len(content[:-1].rstrip()), line.end()))
                name = ""
            elif content != line[0]:
                joined.append(fragment.place(line.start() + len(content), line.end()))
        elif is_command and is_adjacent and re.match(r"[ \t]*--?[a-z]", following[0]):
            cut.append(fragment.place(line.end(), line.end()))
        else:
            name = ""
    return joined, cut


def command_words(entry: UnitSetting) -> tuple[Word, ...]:
    """The words of an ExecStart= line, over all its lines."""
    return words_at(entry.value, entry.value_place.start)


def words_at(value: str, offset: int) -> tuple[Word, ...]:
    return tuple(
        Word(word.text, offset + word.start, offset + word.end, has_variable="$" in word.text)
        for word in split_words(value)
    )


def variables_in(fragment: Fragment) -> Iterator[Setting]:
    """What an environment file sets. `export` before a name is kept in `written`."""
    for found in LINE_OF_VARIABLES.finditer(fragment.text, fragment.start, fragment.end):
        if found["name"] is None:
            continue
        raw, start = split_comment(found["value"])[0], found.start("value")
        is_quoted = len(raw) > 1 and raw[0] == raw[-1] and raw[0] in "'\""
        value = raw[1:-1] if is_quoted else raw
        place = fragment.place(found.start("written"), found.end())
        value_place = fragment.place(start + is_quoted, start + is_quoted + len(value))
        value = variable_value(raw)
        value = "$" if "\n" in value else value
        name, written = found["name"], found["written"]
        yield variable_setting(name, value, written, value_place, place, place.whole_lines)


def split_comment(raw: str) -> tuple[str, str]:
    """The value as it was meant, and the comment behind it, which only a shell takes for one."""
    quoted = re.match(r""""(?:[^"\\]|\\.)*+"|'[^']*+'""" + "|", raw, re.DOTALL)
    comment = re.compile(r"(?:^|(?<=\s))#").search(raw, quoted.end() if quoted else 0)
    at = comment.start() if comment else len(raw)
    return raw[:at].rstrip(), raw[at:]


def variable_setting(
    name: str, value: str, written: str, value_place: Place, place: Place, whole: Place
) -> Setting:
    """What a variable sets. Variables of others keep their name as the option."""
    option = option_name(name) if name.startswith("ETCD_") else ""
    return Setting(
        option or name, known(value), SettingSource.VARIABLE, written, place, value_place, whole
    )


def assignment(fragment: Fragment, word: Word) -> Setting:
    """`NAME=value` as one word, before a command or after `Environment=`."""
    name, _, value = word.text.partition("=")
    place = fragment.place(word.start, word.end)
    behind_name = fragment.place(place.part("=").end, word.end)
    return variable_setting(name, value, name, behind_name.part(value), place, place)


def assignments(
    fragment: Fragment, words: Sequence[Word], statement: Statement
) -> Iterator[Setting]:
    """The words after `Environment=` or `export`."""
    for at, word in enumerate(words):
        start, end = word.start, word.end
        if at + 1 < len(words):
            end = words[at + 1].start
        elif at:
            start = words[at - 1].end
        yield replace(
            assignment(fragment, word), whole=fragment.place(start, end), statement=statement
        )
