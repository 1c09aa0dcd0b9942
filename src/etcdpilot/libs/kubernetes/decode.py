"""Messages to JSON, by the tables: what `kubectl get -o json` shows of the same bytes, and unknown
fields by number."""

import base64
import json
import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any

from etcdpilot.libs.kubernetes.cbor import SELF_DESCRIBED, from_cbor
from etcdpilot.libs.kubernetes.field_schema import FieldRule, is_type, rules_of
from etcdpilot.libs.kubernetes.wire import BYTES, VARINT, Field, Malformed, fields, numbered, texts
from etcdpilot.libs.varint import signed

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
UNITS = (("h", 3600 * 10**9), ("m", 60 * 10**9))
QUANTITY = re.compile(rb"[+-]?\d*\.?\d*([KMGTPE]i|[numkMGTPE]|[eE][+-]?\d+)?")

Document = dict[str, object]


# Types that are messages in protobuf and one string or number in JSON: times, quantities, a port by
# number or name.


def time(raw: bytes, precision: str = "seconds") -> str | int | None:
    """As `2024-05-06T07:08:09Z`; Go's zero time has no fields, and is null."""
    numbers = _numbers(raw)
    seconds, nanos = numbers.get(1, 0), numbers.get(2, 0)
    if not numbers:
        return None
    try:
        moment = EPOCH + timedelta(seconds=seconds, microseconds=nanos // 1000)
    except OverflowError:
        return seconds
    return moment.isoformat(timespec=precision).replace("+00:00", "Z")


def duration(raw: bytes) -> str:
    """As Go writes it: `1h2m3.5s`."""
    left = _numbers(raw).get(1, 0)
    sign, left = ("-", -left) if left < 0 else ("", left)
    for unit, size in (("ns", 1), ("µs", 1000), ("ms", 10**6)):
        if 0 < left < size * 1000:
            return f"{sign}{Decimal(left) / size:f}{unit}"
    words = ""
    for unit, size in UNITS:
        if words or left >= size:
            words += f"{left // size}{unit}"
        left %= size
    return f"{sign}{words}{Decimal(left) / 10**9:f}s"


def quantity(raw: bytes) -> str:
    """`100m`, `1Gi`: also a string in protobuf."""
    text = texts(raw).get(1, b"0")
    if not QUANTITY.fullmatch(text):
        raise Malformed("a quantity that is not a number")
    return text.decode()


def strings(raw: bytes) -> list[str]:
    """A list as the value of a map, which protobuf has to wrap in a message."""
    items = (field.value for field in fields(raw) if isinstance(field.value, bytes))
    return [each.decode("utf-8", errors="replace") for each in items]


def int_or_string(raw: bytes) -> object:
    """1 says which of the two it is, 2 holds the number, 3 the text."""
    text = texts(raw).get(3, b"")
    numbers = _numbers(raw)
    return text.decode("utf-8", errors="replace") if numbers.get(1) == 1 else numbers.get(2, 0)


def raw_json(raw: bytes) -> object:
    """JSON or CBOR inside a message, such as the fields that a manager owns."""
    text = texts(raw).get(1) or b"null"
    if text.startswith(SELF_DESCRIBED):
        return from_cbor(text)
    try:
        return json.loads(text.decode("utf-8", errors="replace"))
    except ValueError, RecursionError:
        raise Malformed("what should be JSON is not") from None


def _numbers(raw: bytes) -> dict[int, int]:
    return {
        field.number: signed(field.value) for field in fields(raw) if isinstance(field.value, int)
    }


WORDS: dict[str, Callable[[bytes], object]] = {
    "string": lambda raw: raw.decode("utf-8", errors="replace"),
    "bytes": lambda raw: base64.b64encode(raw).decode(),
    "time": time,
    "microtime": lambda raw: time(raw, "microseconds"),
    "duration": duration,
    "quantity": quantity,
    "intorstring": int_or_string,
    "json": raw_json,
    "strings": strings,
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
