"""The tables as values: which field of which type has which number, name and kind."""

import functools
import re

from msgspec import Struct

from etcdpilot.libs.kubernetes.field_tables import KINDS, TYPES

OBJECT_META = "meta.ObjectMeta"


class FieldRule(Struct, frozen=True):
    """`kind` is a word (`string`, `int`, `time` …) or a type; `shape` is "one", "list" or "map"."""

    number: int
    name: str
    kind: str
    shape: str
    pointer: bool
    omit_empty: bool
    inline: bool
    omit_zero: bool

    @property
    def nullable(self) -> bool:
        return self.pointer or self.shape != "one"


Rules = dict[int, FieldRule]

_KIND = re.compile(r"(?P<pointer>\^?)(?P<shape>\[\]|\{\}|)(?P<kind>[\w.]+)(?P<flags>[?0<]*)")


def type_of(api_version: str, kind: str) -> str | None:
    """The table of a kind. None if there is none."""
    return _kinds().get((api_version, kind))


def known_kinds() -> frozenset[str]:
    return frozenset(kind for _, kind in _kinds())


@functools.cache
def rules_of(type_name: str) -> Rules:
    texts = _types()[type_name].split(", ")
    return {rule.number: rule for rule in map(_rule, filter(None, texts))}


def is_type(kind: str) -> bool:
    return kind in _types()


@functools.cache
def _kinds() -> dict[tuple[str, str], str]:
    named = (line.partition(" = ") for line in _logical(KINDS))
    return {(words.split()[0], words.split()[1]): type_name for words, _, type_name in named}


@functools.cache
def _types() -> dict[str, str]:
    return {name: fields for name, _, fields in (line.partition(" = ") for line in _logical(TYPES))}


def _logical(text: str) -> list[str]:
    """A line that begins with spaces continues the previous one."""
    return re.sub(r"\n +", " ", text.strip()).splitlines()


def _rule(text: str) -> FieldRule:
    number, name, rest = text.split()
    found = _KIND.fullmatch(rest)
    assert found is not None, text
    shape = {"[]": "list", "{}": "map", "": "one"}[found["shape"]]
    flags = found["flags"]
    pointer, marks = bool(found["pointer"]), ("?" in flags, "<" in flags, "0" in flags)
    return FieldRule(int(number), name, found["kind"], shape, pointer, *marks)
