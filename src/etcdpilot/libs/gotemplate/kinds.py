"""Go's types, as far as templates need them: what `%T` prints, and which values can be assigned."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum, auto
from functools import cache
from typing import Any

from msgspec import Struct, field


class Kind(Enum):
    """Go's `reflect.Kind`, without the sizes of numbers."""

    BOOL = auto()
    INT = auto()
    UINT = auto()
    FLOAT = auto()
    COMPLEX128 = auto()
    STRING = auto()
    SLICE = auto()
    MAP = auto()
    STRUCT = auto()
    POINTER = auto()
    INTERFACE = auto()
    # A parameter that takes anything as it is, also nothing at all: Go's `reflect.Value`.
    VALUE = auto()


INTEGERS = frozenset({Kind.INT, Kind.UINT})
NILLABLE = frozenset({Kind.SLICE, Kind.MAP, Kind.INTERFACE, Kind.VALUE})


class GoType(Struct, frozen=True, eq=False):
    """A type; two are the same when kind and text are.

    `fields` are a struct's, in order. `methods` map a name to what calls it: the receiver, then the
    arguments.
    """

    text: str
    kind: Kind
    named: bool = False
    elem: GoType | None = None
    key: GoType | None = None
    fields: tuple[tuple[str, GoType], ...] = ()
    methods: Mapping[str, Func] = field(default_factory=dict)
    bits: int = 64  # of an integer

    def __eq__(self, other: object) -> bool:
        return self is other or (
            isinstance(other, GoType) and self.text == other.text and self.kind is other.kind
        )

    def __hash__(self) -> int:
        return hash(self.text)


class Func(Struct, frozen=True, eq=False):
    """A function that a template may call. `call` gets values of its parameters' types and may
    raise FunctionError. If it is `variadic`, the last parameter can be repeated."""

    parameters: tuple[GoType, ...]
    call: Callable[..., Any]
    variadic: bool = False


BOOL = GoType("bool", Kind.BOOL)
INT = GoType("int", Kind.INT)
INT64 = GoType("int64", Kind.INT)
UINT8 = GoType("uint8", Kind.UINT, bits=8)
UINT16 = GoType("uint16", Kind.UINT, bits=16)
UINT64 = GoType("uint64", Kind.UINT)
FLOAT64 = GoType("float64", Kind.FLOAT)
COMPLEX128 = GoType("complex128", Kind.COMPLEX128)
STRING = GoType("string", Kind.STRING)
ANY = GoType("interface {}", Kind.INTERFACE)
VALUE = GoType("reflect.Value", Kind.VALUE)

BASIC = (BOOL, INT, INT64, UINT8, UINT16, UINT64, FLOAT64, COMPLEX128, STRING)


@cache
def slice_of(elem: GoType) -> GoType:
    return GoType(f"[]{elem.text}", Kind.SLICE, elem=elem)


@cache
def map_of(key: GoType, elem: GoType) -> GoType:
    return GoType(f"map[{key.text}]{elem.text}", Kind.MAP, key=key, elem=elem)


@cache
def pointer_to(elem: GoType) -> GoType:
    """A pointer; it has every method of what it points at."""
    return GoType(f"*{elem.text}", Kind.POINTER, elem=elem)


def struct_type(
    name: str, fields: tuple[tuple[str, GoType], ...], methods: Mapping[str, Func] | None = None
) -> GoType:
    return GoType(name, Kind.STRUCT, named=True, fields=fields, methods=methods or {})


def assignable(have: GoType, want: GoType) -> bool:
    """Whether a value of the first type can be passed to a parameter of the second."""
    if have is want or want is ANY or have == want:
        return True
    # Go lets a named type stand for an unnamed one of the same make, and the other way round.
    has_same_parts = (have.kind, have.key, have.elem) == (want.kind, want.key, want.elem)
    return have.elem is not None and has_same_parts and not (have.named and want.named)
