"""Protobuf's wire format: fields by number, without a schema. Source: the public encoding document
of Protocol Buffers."""

import base64
from collections.abc import Iterable, Iterator
from contextlib import suppress

from msgspec import Struct

from etcdpilot.libs.varint import read_varint, signed

VARINT, BYTES = 0, 2
FIXED_SIZES = {1: 8, 5: 4}  # by wire type
DEEPEST = 6


class Malformed(ValueError):
    """The bytes are not a protobuf message."""


class Field(Struct, frozen=True):
    """One encoded field. Numbers are unsigned integers, everything else is bytes."""

    number: int
    wire_type: int
    value: int | bytes


def fields(message: bytes) -> Iterator[Field]:
    """All fields in order. Raises Malformed if the bytes are not a message."""
    at = 0
    while at < len(message):
        tag, at = read_varint(message, at, Malformed)
        number, wire_type = tag >> 3, tag & 7
        if not 0 < number < 1 << 29:
            raise Malformed(f"field number {number}")
        if wire_type in FIXED_SIZES:
            size = FIXED_SIZES[wire_type]
        elif wire_type == BYTES:
            size, at = read_varint(message, at, Malformed)
        elif wire_type == VARINT:
            value, at = read_varint(message, at, Malformed)
            yield Field(number, wire_type, value)
            continue
        else:  # groups have not been written for twenty years, and Kubernetes never wrote them
            raise Malformed(f"wire type {wire_type}")
        raw, at = message[at : at + size], at + size
        if at > len(message):
            raise Malformed("cut short")
        yield Field(number, wire_type, raw if wire_type == BYTES else int.from_bytes(raw, "little"))


def texts(message: bytes) -> dict[int, bytes]:
    """The fields that are bytes, by number. Of a repeated one the last counts, as in Go."""
    return {each.number: each.value for each in fields(message) if isinstance(each.value, bytes)}


def shown(field: Field, depth: int = 0) -> object:
    """A field without a known name: as a number, a text, a message with numbered fields, or
    base64."""
    if isinstance(field.value, int):
        return signed(field.value)
    if _is_text(field.value):
        return field.value.decode()
    if depth < DEEPEST:
        with suppress(Malformed):
            return by_number(field.value, depth)
    return base64.b64encode(field.value).decode()


def by_number(message: bytes, depth: int = 0) -> dict[str, object]:
    """A message with numbered fields: `{"#1": …}`. A repeated field is a list. Raises Malformed."""
    return numbered(fields(message), depth + 1)


def numbered(unknown: Iterable[Field], depth: int = 0) -> dict[str, object]:
    found: dict[str, list[object]] = {}
    for field in unknown:
        found.setdefault(f"#{field.number}", []).append(shown(field, depth))
    return {name: values[0] if len(values) == 1 else values for name, values in found.items()}


def _is_text(raw: bytes) -> bool:
    try:
        return all(each.isprintable() or each in "\n\t\r" for each in raw.decode())
    except UnicodeDecodeError:
        return False
