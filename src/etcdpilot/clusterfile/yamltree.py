"""Parses YAML, with all scalars as text, and the position of each value.

PyYAML turns `version: 3.10` into 3.1, `off` into False, `12:30` into 750, and ignores the first of
two equal keys. Here the field decides how to read a text. Only an unquoted empty value, `~` or
`null` mean "missing". It uses the parser's events, to limit depth, size and aliases while reading.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import yaml

from etcdpilot.files.user_files import lookalike
from etcdpilot.libs.yaml_text import LOADER
from etcdpilot.model.inputs import CLUSTER_FILE
from etcdpilot.model.spec.backup_settings import INITIAL_KEEP

Value = dict[str, "Value"] | list["Value"] | str | None
Path = tuple[str | int, ...]
Mark = tuple[int, int]  # line and column, both from 1

MAX_CHARACTERS, MAX_DEPTH = CLUSTER_FILE.largest, CLUSTER_FILE.deepest
TOO_DEEP = f"nested more than {MAX_DEPTH} levels deep"
MAX_NODES = 50_000  # enough for a thousand members; an alias counts as much as its content
TEXT_TAG = "tag:yaml.org,2002:str"
# Scripts append a section `backup` to the file from `init`. That adds to this one.
INITIAL_BACKUP: dict[str, Value] = {"keep": {key: str(n) for key, n in INITIAL_KEEP.items()}}


class NotYaml(Exception):
    """The text is not one valid YAML document. `mark` is the position of the problem."""

    def __init__(self, what: str, mark: Mark) -> None:
        super().__init__(what)
        self.what, self.mark = what, mark


@dataclass(slots=True)
class YamlTree:
    """A document: its value, the position of each key and item, and problems of its form."""

    value: Value = None
    marks: dict[Path, Mark] = field(default_factory=dict)
    problems: list[tuple[Path, Mark, str]] = field(default_factory=list)

    def mark(self, path: Path) -> Mark:
        """The position of a path. If it is not in the file, that of the nearest section around
        it."""
        while path not in self.marks and path:
            path = path[:-1]
        return self.marks.get(path, (1, 1))


def read_tree(text: str) -> YamlTree:
    """Parse one document. Raises NotYaml if it is not valid."""
    if len(text) > MAX_CHARACTERS:
        raise NotYaml(
            f"it is longer than {MAX_CHARACTERS:,} characters, too long for a cluster file",
            (1, 1),
        )
    try:
        return _Walker(yaml.parse(text, LOADER)).document()
    except yaml.YAMLError as error:
        raise _copied_from_a_page(text, error) or _not_yaml(text, error) from error
    except UnicodeEncodeError as error:
        raise NotYaml(
            "the file contains a broken Unicode character", _mark_at(text, error.start)
        ) from error


class _Walker:
    def __init__(self, events: Iterator[Any]) -> None:
        self.events, self.tree = events, YamlTree()
        self.anchors: dict[str, list[Any]] = {}
        self.nodes = 0

    def document(self) -> YamlTree:
        next(self.events)  # the start of the stream
        if isinstance(next(self.events), yaml.StreamEndEvent):
            return self.tree
        first = next(self.events)
        self.tree.marks[()] = _mark(first)
        self.tree.value = self._node(first, self.events, (), 0)
        next(self.events)  # the end of the document
        while isinstance(another := next(self.events), yaml.DocumentStartEvent):
            content = next(self.events)  # nothing, after a last line `---`
            if not isinstance(content, yaml.ScalarEvent) or content.value or content.style:
                raise NotYaml(
                    "a second document begins here, but a cluster file must contain only one",
                    _mark(another),
                )
            next(self.events)  # the end of the document
        return self.tree

    def _node(self, event: Any, events: Iterator[Any], path: Path, depth: int) -> Value:
        self.nodes += 1
        if depth > MAX_DEPTH:
            raise NotYaml(TOO_DEEP, _mark(event))
        if self.nodes > MAX_NODES:
            raise NotYaml(
                f"the file contains more than {MAX_NODES:,} values after its aliases are replaced; use fewer aliases",
                _mark(event),
            )
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event, path, depth)
        if event.anchor:
            events = self._recorded(event, events)
            event = next(events)
        self._refuse_tag(event, path)
        if isinstance(event, yaml.ScalarEvent):
            return _scalar(event)
        if isinstance(event, yaml.SequenceStartEvent):
            return self._sequence(events, path, depth)
        return self._mapping(events, path, depth)

    def _recorded(self, event: Any, events: Iterator[Any]) -> Iterator[Any]:
        """Read the events of an anchored node, and keep them for its aliases."""
        record, open_nodes = [event], int(not isinstance(event, yaml.ScalarEvent))
        while open_nodes:
            record.append(following := next(events))
            open_nodes += isinstance(following, yaml.CollectionStartEvent)
            open_nodes -= isinstance(following, yaml.CollectionEndEvent)
            if len(record) > MAX_NODES or open_nodes > MAX_DEPTH:
                raise NotYaml(
                    "this anchor contains too much, or is nested too deeply", _mark(event)
                )
        name, record[0].anchor = event.anchor, None
        self.anchors[name] = record
        return iter(record)

    def _alias(self, event: Any, path: Path, depth: int) -> Value:
        record = self.anchors.get(event.anchor)
        if record is None:
            raise NotYaml(f"*{event.anchor} is not defined before this place", _mark(event))
        replay = iter(record)
        return self._node(next(replay), replay, path, depth)

    def _sequence(self, events: Iterator[Any], path: Path, depth: int) -> Value:
        items: list[Value] = []
        while not isinstance(event := next(events), yaml.SequenceEndEvent):
            inner = (*path, len(items))
            self.tree.marks[inner] = _mark(event)
            items.append(self._node(event, events, inner, depth + 1))
        return items

    def _mapping(self, events: Iterator[Any], path: Path, depth: int) -> Value:
        values: dict[str, Value] = {}
        merged: dict[str, Value] = {}
        seen: dict[str, Mark] = {}
        while not isinstance(event := next(events), yaml.MappingEndEvent):
            key, mark = self._key(event, events, path, depth), _mark(event)
            if key == "<<":
                merged = self._merged(next(events), events, path, depth) | merged
                continue
            inner = (*path, key)
            if inner == ("backup",) and values.get(key) == INITIAL_BACKUP:
                self.tree.marks[inner] = mark
                appended = self._node(next(events), events, inner, depth + 1) or {}
                values[key] = INITIAL_BACKUP | appended if isinstance(appended, dict) else appended
                continue
            if key in seen:
                line, column = seen[key]
                is_section = isinstance(values.get(key), dict)
                advice = "move its settings there" if is_section else "keep one of them"
                problem = f"the key appears twice (first at {line}:{column}); {advice}"
                self.tree.problems.append((inner, mark, problem))
            else:
                self.tree.marks[inner] = mark
            value = self._node(next(events), events, inner, depth + 1)
            if value is not None and key not in seen:
                values[key] = value
            seen.setdefault(key, mark)
        return values | {key: value for key, value in merged.items() if key not in seen}

    def _merged(
        self, event: Any, events: Iterator[Any], path: Path, depth: int
    ) -> dict[str, Value]:
        """The keys behind `<<`: of a mapping, or of a list of them, in which the first counts."""
        value = self._node(event, events, (*path, "<<"), depth + 1)
        merged: dict[str, Value] = {}
        for each in value if isinstance(value, list) else [value]:
            if not isinstance(each, dict):
                raise NotYaml("<< needs a mapping, such as *defaults", _mark(event))
            merged = each | merged
        return merged

    def _key(self, event: Any, events: Iterator[Any], path: Path, depth: int) -> str:
        key = self._node(event, events, path, depth + 1)
        if not isinstance(key, str):
            raise NotYaml(
                "a key must be one word; it cannot be empty, a list or a mapping", _mark(event)
            )
        return key

    def _refuse_tag(self, event: Any, path: Path) -> None:
        if event.tag not in (None, "!", TEXT_TAG):
            self.tree.problems.append(
                (path, _mark(event), f"the tag {event.tag[:60]} is not supported; remove it")
            )


def _scalar(event: Any) -> str | None:
    text = str(event.value)
    plain = event.style in (None, "") and event.tag is None
    return None if plain and text in ("", "~", "null", "Null", "NULL") else text


def _mark(event: Any) -> Mark:
    return event.start_mark.line + 1, event.start_mark.column + 1


def _copied_from_a_page(text: str, error: yaml.YAMLError) -> NotYaml | None:
    """A character that only looks like a space is noticed in its own line, or in the next."""
    mark, lines = getattr(error, "problem_mark", None), text.splitlines()
    for number in (mark.line - 1, mark.line) if mark else ():
        if 0 <= number < len(lines) and (cause := lookalike(lines[number].partition("#")[0])):
            return NotYaml(cause, (number + 1, 1))
    return None


def _not_yaml(text: str, error: yaml.YAMLError) -> NotYaml:
    """Explain a YAML error. The messages of PyYAML and libyaml differ and change between releases,
    so only the kind of error, its positions and the characters there are used."""
    if not isinstance(error, yaml.MarkedYAMLError) or error.problem_mark is None:
        # A character that YAML does not allow: the place is counted in bytes.
        before = text.encode()[: getattr(error, "position", 0)].decode(errors="ignore")
        return NotYaml(
            "the file contains a control character; is it a text file?", _mark_at(text, len(before))
        )
    place = error.problem_mark
    start = error.context_mark or place  # of the value that was being read
    found, begun = _character(text, place), _character(text, start)
    at_place, at_start = (place.line + 1, place.column + 1), (start.line + 1, start.column + 1)
    scanning = isinstance(error, yaml.scanner.ScannerError)
    if found == "\t":
        return NotYaml("this is a tab; indent YAML with spaces", at_place)
    if scanning and found in ("[", "{") and at_place == at_start:
        # Such a bracket is always valid here, unless it is nested too deeply for libyaml.
        return NotYaml(TOO_DEEP, at_place)
    if scanning and begun in ("'", '"'):
        if _at_end(text, place):
            return NotYaml(f"the quote {begun} that opens here is not closed", at_start)
        return NotYaml(
            "this backslash in double quotes is not valid YAML; use single quotes",
            at_place,
        )
    if not scanning and begun in ("[", "{") and at_place != at_start:
        return NotYaml(
            f"the bracket {begun} that opens here is not closed, or a comma is missing in it",
            at_start,
        )
    if found == ":":
        return NotYaml(
            "a colon is not allowed here; check the indentation, or put the value in quotes",
            at_place,
        )
    if scanning and found and found in "@`%":
        return NotYaml(f"a value cannot begin with {found}; put it in quotes", at_place)
    if scanning and at_start < at_place and start.line < place.line:
        return NotYaml("this line has no colon after its key", at_start)
    if found and found in "]},":
        return NotYaml(f"{found} is not allowed here; check the brackets and commas", at_place)
    return NotYaml(
        "this is not allowed here; check the indentation and quotes, here and in the lines above",
        at_place,
    )


def _character(text: str, mark: yaml.Mark) -> str:
    """The character at a place, or "" at the end of a line."""
    lines = text.splitlines()
    return lines[mark.line][mark.column : mark.column + 1] if mark.line < len(lines) else ""


def _at_end(text: str, mark: yaml.Mark) -> bool:
    lines = text.splitlines()
    return mark.line >= len(lines) or (
        mark.line == len(lines) - 1 and mark.column >= len(lines[-1])
    )


def _mark_at(text: str, offset: int) -> Mark:
    before = text[:offset]
    return before.count("\n") + 1, offset - before.rfind("\n")
