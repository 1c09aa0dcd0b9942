"""Protobuf's wire format: fields by number, without a schema. Source: the public encoding document
of Protocol Buffers."""

import base64
from collections.abc import Iterator

from etcdpilot.libs.values import dataclass
from etcdpilot.libs.varint import read_varint, signed

VARINT, FIXED64, BYTES = 0, 1, 2
DEEPEST = 6


class Malformed(ValueError):
    """The bytes are not a protobuf message."""


@dataclass(frozen=True, slots=True)
class Field:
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
        value, at = _value(message, at, wire_type)
        yield Field(number, wire_type, value)


def texts(message: bytes) -> dict[int, bytes]:
    """The fields that are bytes, by number. Of a repeated one the last counts, as in Go."""
    return {each.number: each.value for each in fields(message) if isinstance(each.value, bytes)}


def _value(message: bytes, at: int, wire_type: int) -> tuple[int | bytes, int]:
    match wire_type:
        case 0:
            return read_varint(message, at, Malformed)
        case 1 | 5:
            size = 8 if wire_type == FIXED64 else 4
            return int.from_bytes(_taken(message, at, size), "little"), at + size
        case 2:
            size, at = read_varint(message, at, Malformed)
            return _taken(message, at, size), at + size
        case _:  # groups have not been written for twenty years, and Kubernetes never wrote them
            raise Malformed(f"wire type {wire_type}")


def _taken(message: bytes, at: int, size: int) -> bytes:
    if at + size > len(message):
        raise Malformed("cut short")
    return message[at : at + size]


def shown(field: Field, depth: int = 0) -> object:
    """A field without a known name: as a number, a text, a message with numbered fields, or
    base64."""
    if isinstance(field.value, int):
        return signed(field.value)
    return field.value.decode() if _is_text(field.value) else _message(field.value, depth)


def by_number(message: bytes, depth: int = 0) -> dict[str, object]:
    """A message with numbered fields: `{"#1": …}`. A repeated field is a list. Raises Malformed."""
    found: dict[str, list[object]] = {}
    for field in fields(message):
        found.setdefault(f"#{field.number}", []).append(shown(field, depth + 1))
    return {name: values[0] if len(values) == 1 else values for name, values in found.items()}


def _message(raw: bytes, depth: int) -> object:
    if depth < DEEPEST:
        try:
            return by_number(raw, depth)
        except Malformed:
            pass
    return base64.b64encode(raw).decode()


def _is_text(raw: bytes) -> bool:
    try:
        return all(each.isprintable() or each in "\n\t\r" for each in raw.decode())
    except UnicodeDecodeError:
        return False
