"""Reads YAML of others, and changes single values in a YAML text. Comments, order and quotes of
everything else stay."""

import re
from collections.abc import Mapping
from typing import Any

import yaml

from etcdpilot.libs.yaml_words import Setting, plain_or_quoted, written

LOADER: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
COMMA = re.compile(r"(?:\s|#[^\n]*\n)*,")  # the next one that is not in a comment
MOST_LEVELS, MOST_VALUES = 100, 200_000  # an alias counts as much as its content
TOO_DEEP = f"it is nested more than {MOST_LEVELS} levels deep"


def read_document(text: str) -> Any:
    """The value in a YAML text. yaml.YAMLError if it has none, or is made to use up all memory."""
    require_small(text)
    try:
        first, *others = list(yaml.load_all(text, LOADER)) or [None]
    except ValueError as error:  # such as a date that does not exist
        raise yaml.YAMLError(str(error)) from error
    if any(each is not None for each in others):  # a last line `---` begins an empty one
        raise yaml.YAMLError("it contains more than one document")
    return first


def root_of(text: str) -> Any:
    """The node of the first document, or None."""
    return next(yaml.compose_all(text, LOADER), None)


def require_small(text: str) -> None:
    if "[" * (MOST_LEVELS + 1) in text:  # libyaml would read ahead, and fail with its own words
        raise yaml.YAMLError(TOO_DEEP)
    anchors: dict[str | None, int] = {}
    open_nodes: list[tuple[str | None, int]] = []  # anchor, and the number of values before it
    values = 0
    for event in yaml.parse(text, LOADER):
        if isinstance(event, yaml.AliasEvent):
            # An alias within its own anchor has no end.
            is_open = any(event.anchor == anchor for anchor, _ in open_nodes)
            values += MOST_VALUES + 1 if is_open else anchors.get(event.anchor, 0)
        elif isinstance(event, yaml.NodeEvent):
            values += 1
            if isinstance(event, yaml.CollectionStartEvent):
                open_nodes.append((event.anchor, values))
            elif event.anchor:
                anchors[event.anchor] = 1
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, before = open_nodes.pop()
            if anchor:
                anchors[anchor] = values - before + 1
        if len(open_nodes) > MOST_LEVELS:
            raise yaml.YAMLError(TOO_DEEP)
        if values > MOST_VALUES:
            raise yaml.YAMLError(
                f"it has more than {MOST_VALUES:,} values, with those of its aliases"
            )


def with_value(text: str, path: tuple[str, ...], setting: Setting) -> str:
    """The text with this value at `path`, below mappings that are added if they are missing.

    ValueError if something else than a mapping is on the way. yaml.YAMLError if it is not YAML.
    """
    inner = root_of(text)
    for place, key in enumerate(path):
        if not isinstance(inner, yaml.MappingNode):
            raise ValueError(f"{'.'.join(path[:place]) or 'the document'} is not a mapping")
        node, inner = inner, value_of(inner, key)
        if inner is None or inner.value == "":
            break
    for name in reversed(path[place + 1 :]):
        setting = {name: setting}
    return set_key(text, node, key, setting)


def without_value(text: str, path: tuple[str, ...]) -> str:
    """The text without the key at `path`. The same text if the key is not written there."""
    node = root_of(text)
    for key in path[:-1]:
        node = value_of(node, key) if isinstance(node, yaml.MappingNode) else None
    return set_key(text, node, path[-1], None) if isinstance(node, yaml.MappingNode) else text


def value_of(node: Any, key: str | int) -> Any:
    """The node at a key or position, or None."""
    if isinstance(key, int):
        return node.value[key]
    return next((value for found, value in node.value if found.value == key), None)


def set_key(text: str, node: Any, key: str, setting: Setting | None) -> str:
    """The text with another value for one key of the mapping `node`; without it for None.

    ValueError if a mapping in several lines would be replaced.
    """
    old = next(((found, value) for found, value in node.value if found.value == key), None)
    if setting is None:
        return remove_key(text, node, key) if old else text
    if old is None:
        return insert_key(text, node, key, setting)
    start, end = old[1].start_mark.index, old[1].end_mark.index
    if isinstance(old[1], yaml.CollectionNode) and not old[1].flow_style:
        if isinstance(old[1], yaml.MappingNode) or isinstance(setting, Mapping):
            raise ValueError(f"{key} is not written in one line")
        if not isinstance(setting, tuple):
            return f"{text[: old[0].end_mark.index]}: {written(setting)}{text[end_of(old[1]) :]}"
        column = " " * old[1].start_mark.column
        items = f"\n{column}".join(f"- {plain_or_quoted(item)}" for item in setting)
        return text[:start] + items + text[end_of(old[1]) :]
    if start == end:  # there is no value after the colon
        return f"{text[:start]} {written(setting)}{text[end:]}"
    return text[:start] + written(setting, getattr(old[1], "style", None)) + text[end:]


def insert_key(text: str, node: Any, key: str, setting: Setting) -> str:
    end = end_of(node.value[-1][1]) if node.value else node.start_mark.index + 1
    line = f"{key}: {written(setting)}"
    if node.flow_style:
        return text[:end] + (", " if node.value else "") + line + text[end:]
    return insert_line(text, end, " " * node.value[0][0].start_mark.column + line)


def remove_key(text: str, node: Any, key: str) -> str:
    place = next(number for number, (found, _) in enumerate(node.value) if found.value == key)
    parts = [(found.start_mark.index, end_of(value)) for found, value in node.value]
    return cut_flow(text, parts, place) if node.flow_style else cut_lines(text, *parts[place])


def cut_flow(text: str, parts: list[tuple[int, int]], place: int) -> str:
    """Remove an entry of `{…}` or `[…]`, and one comma. Comments around it stay."""
    start, end = parts[place]
    before, after = text[:start], text[end:]
    if behind := COMMA.match(after):
        after = after[: behind.end() - 1] + after[behind.end() :].lstrip(" ")
    elif place:
        previous = parts[place - 1][1]
        comma = COMMA.match(text, previous)
        if comma is None:
            return text  # an alias: its content is elsewhere
        between = text[comma.end() : start]
        before = text[: comma.end() - 1] + (between if between.strip() else "")
    line = before.rfind("\n") + 1
    if not before[line:].strip() and after.startswith(("\n", "\r\n")):
        return before[:line] + after[after.index("\n") + 1 :]
    return before + after


def cut_lines(text: str, start: int, end: int) -> str:
    """Remove the lines from `start` to `end`."""
    begin = text.rfind("\n", 0, start) + 1
    finish = text.find("\n", end)
    return text[:begin] + (text[finish + 1 :] if finish >= 0 else "")


def insert_line(text: str, after: int, line: str) -> str:
    """Insert a line below the one that contains the position `after`."""
    finish = text.find("\n", after)
    if finish < 0:
        return f"{text}\n{line}\n"
    newline = "\r\n" if text[finish - 1 : finish] == "\r" else "\n"
    return text[: finish + 1] + line.replace("\n", newline) + newline + text[finish + 1 :]


def end_of(node: Any) -> int:
    """The position after the last character of a node. For the parser, a block only ends where the
    next node begins."""
    if isinstance(node, yaml.ScalarNode) or node.flow_style or not node.value:
        return int(node.end_mark.index)
    last = node.value[-1]
    return end_of(last[1] if isinstance(node, yaml.MappingNode) else last)
