"""Reads systemd units, and environment files as systemd reads them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from etcdpilot.features.lint.fragments import LINE_OF_VARIABLES, Fragment
from etcdpilot.features.lint.settings import Setting, SettingSource, known
from etcdpilot.features.lint.shell import Word, commands_in
from etcdpilot.features.lint.texts import Place, Statement

ASSIGNMENT = re.compile(r"[A-Z][A-Za-z0-9]+[ \t]*=|\[\w+\]")
COMMENT = re.compile(r"(?<=[ \t]\\)[ \t]+#.*")  # behind a backslash that was to continue the line


@dataclass(frozen=True, slots=True)
class UnitSetting:
    """`Name=value` in a section of a unit."""

    section: str
    name: str
    value: str
    place: Place
    value_place: Place
    text: str = field(repr=False)  # of its fragment


@dataclass(frozen=True, slots=True)
class Unit:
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
        return [entry for entry in self.entries if entry.name == name]


def read_unit(fragment: Fragment) -> Unit:
    """All settings. What belongs together but is written wrongly is read as it is meant."""
    text, at = fragment.text, fragment.start
    entries: list[UnitSetting] = []
    joined: list[Place] = []
    cut: list[Place] = []
    section = ""
    while at < fragment.end:
        line_end = _line_end(text, at, fragment.end)
        line = text[at:line_end]
        if header := re.match(r"\s*\[(\w+)\]", line):
            section = header[1]
        elif found := re.match(r"[ \t]*([A-Za-z]\w*)[ \t]*=[ \t]*", line):
            end = _value_end(fragment, line_end, joined, cut if found[1] == "ExecStart" else None)
            start = at + found.end()
            entries.append(
                UnitSetting(
                    section,
                    found[1],
                    text[start:end].strip(),
                    fragment.place(at, end),
                    fragment.place(start, end),
                    text,
                )
            )
            line_end = max(end, line_end)
        at = line_end + 1
    return Unit(fragment, tuple(entries), tuple(joined), tuple(cut))


def _value_end(
    fragment: Fragment, line_end: int, joined: list[Place], cut: list[Place] | None
) -> int:
    """Where a value ends that may go on in the next lines."""
    text, is_continued = fragment.text, False
    while line_end < fragment.end:
        next_end = _line_end(text, line_end + 1, fragment.end)
        following = text[line_end + 1 : next_end]
        line_start = text.rfind("\n", 0, line_end) + 1
        comment = COMMENT.search(text, line_start, line_end) if cut is not None else None
        stripped = text[line_start : comment.start() if comment else line_end].rstrip(" \t")
        if stripped.endswith("\\") or (is_continued and stripped.lstrip().startswith(("#", ";"))):
            is_continued = True
            if not stripped.endswith("\\"):
                pass  # systemd skips a comment between continued lines
            elif ASSIGNMENT.match(following.strip()):
                start = line_start + len(stripped[:-1].rstrip(" \t"))
                joined.append(fragment.place(start, line_end))
                return start
            elif line_start + len(stripped) < line_end:
                joined.append(fragment.place(line_start + len(stripped), line_end))
        elif cut is not None and re.match(r"[ \t]*--?[a-z]", following):
            cut.append(fragment.place(line_end, line_end))
        else:
            return line_end
        line_end = next_end
    return line_end


def _line_end(text: str, start: int, end: int) -> int:
    found = text.find("\n", start, end)
    return end if found < 0 else found


def command_words(entry: UnitSetting) -> tuple[Word, ...]:
    """The words of an ExecStart= line, over all its lines."""
    text = entry.text
    start, end = entry.value_place.start, entry.value_place.end
    # a line that lacks its backslash belongs to the command as well
    part = COMMENT.sub(lambda found: " " * len(found[0]), text[start:end])
    part = re.sub(r"\\[ \t]+(?=\n|$)", lambda found: " " * len(found[0]), part)
    part = re.sub(r"(?<=\n)[ \t]*[#;].*", lambda found: " " * len(found[0]), part)
    part = re.sub(r"(?<!\\)\n", " ", part)
    return tuple(word for each in commands_in(part, start, systemd=True) for word in each.words)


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
        value = "$" if "\n" in value.replace("\\\n", "") else value.replace("\\\n", "")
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
    option = (
        name.removeprefix("ETCD_").lower().replace("_", "-") if name.startswith("ETCD_") else ""
    )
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
