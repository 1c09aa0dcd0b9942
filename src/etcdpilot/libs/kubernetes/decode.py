"""Messages to JSON, by the tables: what `kubectl get -o json` shows of the same bytes, and unknown
fields by number."""

import base64
from collections.abc import Callable
from typing import Any

from etcdpilot.libs.kubernetes import words
from etcdpilot.libs.kubernetes.schema import FieldRule, is_type, rules_of
from etcdpilot.libs.kubernetes.wire import BYTES, VARINT, Field, Malformed, fields, numbered
from etcdpilot.libs.varint import signed

Document = dict[str, object]

WORDS: dict[str, Callable[[bytes], object]] = {
    "string": lambda raw: raw.decode("utf-8", errors="replace"),
    "bytes": lambda raw: base64.b64encode(raw).decode(),
    "time": words.time,
    "microtime": lambda raw: words.time(raw, "microseconds"),
    "duration": words.duration,
    "quantity": words.quantity,
    "intorstring": words.int_or_string,
    "json": words.raw_json,
    "strings": words.strings,
}
STRUCTS = ("time", "microtime", "duration", "quantity", "intorstring", "json")
EMPTY: dict[str, object] = {
    "string": "",
    "int": 0,
    "bool": False,
    "quantity": "0",
    "intorstring": 0,
    "duration": "0s",
}


def decode(type_name: str, message: bytes) -> Document:
    """A message of this type. Raises Malformed where the API server refuses the bytes too."""
    rules = rules_of(type_name)
    seen: dict[int, Any] = {}
    unknown = []
    for field in fields(message):
        rule = rules.get(field.number)
        if rule is None or _is_packed(rule, field):
            unknown.append(field)
        elif not _fits(rule, field):
            raise Malformed(f"wire type {field.wire_type} for the field {rule.name}")
        elif rule.shape == "list":
            seen.setdefault(rule.number, []).append(_value(rule.kind, field.value))
        elif rule.shape == "map":
            seen.setdefault(rule.number, {}).update([_entry(rule, field)])
        else:
            seen[rule.number] = _value(rule.kind, field.value)
    found: Document = {}
    for rule in rules.values():
        _put(found, rule, seen)
    return found | numbered(unknown)


def _fits(rule: FieldRule, field: Field) -> bool:
    number = rule.kind in ("int", "bool") and rule.shape != "map"
    return field.wire_type == (VARINT if number else BYTES)


def _is_packed(rule: FieldRule, field: Field) -> bool:
    """Kubernetes reads lists of numbers in this form, but does not write it."""
    return rule.shape == "list" and rule.kind in ("int", "bool") and field.wire_type == BYTES


def _entry(rule: FieldRule, field: Field) -> tuple[str, object]:
    """A map is written as messages of a key (1) and a value (2)."""
    key, value = "", _default(rule.kind)
    for part in fields(_raw(field.value)):
        if part.number == 1 and isinstance(part.value, bytes):
            key = part.value.decode("utf-8", errors="replace")
        elif part.number == 2 and (part.wire_type == VARINT) == (rule.kind in ("int", "bool")):
            value = _value(rule.kind, part.value)
    return key, value


def _value(kind: str, value: int | bytes) -> object:
    if kind == "int":
        return signed(value) if isinstance(value, int) else 0
    if kind == "bool":
        return bool(value)
    if is_type(kind):
        return decode(kind, _raw(value))
    return WORDS[kind](_raw(value))


def _raw(value: int | bytes) -> bytes:
    if isinstance(value, int):
        raise Malformed("a number where a message belongs")
    return value


def _put(found: Document, rule: FieldRule, seen: dict[int, object]) -> None:
    """Add a field to `found` as Go's JSON does: an empty one is left out if it is optional."""
    if rule.number in seen:
        value = seen[rule.number]
        if rule.omit_empty and not rule.pointer and not value and not _is_struct(rule.kind):
            return
    elif rule.omit_empty and (rule.nullable or not _is_struct(rule.kind)):
        return
    else:
        value = None if rule.nullable else _default(rule.kind)
    if rule.omit_zero and not rule.nullable and value == _default(rule.kind):
        return
    if rule.inline and isinstance(value, dict):
        found.update(value)
    elif not (rule.inline and value is None):
        found[rule.name] = value


def _is_struct(kind: str) -> bool:
    """Whether this is a struct in Go. Empty structs are never left out."""
    return is_type(kind) or kind in STRUCTS


def _default(kind: str) -> object:
    return decode(kind, b"") if is_type(kind) else EMPTY.get(kind)
