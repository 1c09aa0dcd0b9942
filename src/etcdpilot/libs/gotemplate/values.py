"""Go's types and values as Python objects.

`bool`, `int`, `float`, `complex` and `str` stand for Go's bool, int, float64, complex128 and
string; values of other types contain their type. Bytes of a Go string that are not UTF-8 become
surrogate escapes. `None` is the nil that an `interface{}` can hold; `NO_VALUE` is a missing value,
such as that of a missing key. It is printed differently.

No template gets arrays, byte slices, float32, nil pointers or functions as data.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from enum import Enum, auto
from functools import cache
from typing import Any

from msgspec import Struct, field

Value = Any


# Go's types, as far as templates need them: what `%T` prints, and which values can be assigned.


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


"""One of the things described above."""


class NoValue(Enum):
    """The type of a missing value, which is not nil."""

    NO_VALUE = "<no value>"


NO_VALUE = NoValue.NO_VALUE


class Typed(Struct, frozen=True):
    """A scalar of any type but the five that Python has."""

    type: GoType
    value: bool | int | float | complex | str


class Sequenced(Struct, frozen=True, eq=False):
    """A slice. `spare` is what lies between the slice's length and its capacity."""

    type: GoType
    items: Sequence[Value]
    nil: bool = False
    spare: Sequence[Value] = ()


class Mapped(Struct, frozen=True, eq=False):
    """A map; keys of Python for the five types that it has, `Typed` for others."""

    type: GoType
    entries: Mapping[Any, Value] = field(default_factory=dict)
    nil: bool = False


class GoStruct(Struct, frozen=True):
    """A struct; `values` in the order of its type's fields."""

    type: GoType
    values: tuple[Value, ...]


class Pointer(Struct, frozen=True, eq=False):
    """A pointer, which is never nil."""

    type: GoType
    target: Value


class Boxed(Struct, frozen=True):
    """A value inside an `interface{}`: only while a chain of fields is walked, and for the elements
    of a range.

    Go's messages then speak of `interface {}` and not of the type that is inside.
    """

    value: Value


def held(value: Value, of: GoType | None) -> Value:
    """An element of a container whose elements have this type."""
    return Boxed(value) if of is ANY and value is not None else value


def unheld(value: Value) -> Value:
    return value.value if type(value) is Boxed else value


def strings(items: Sequence[str]) -> Sequenced:
    return Sequenced(slice_of(STRING), items)


def anything(items: Sequence[Value]) -> Sequenced:
    """A `[]interface{}`."""
    return Sequenced(slice_of(ANY), items)


def string_map(entries: Mapping[str, Value]) -> Mapped:
    """A `map[string]interface{}`."""
    return Mapped(map_of(STRING, ANY), entries)


_PLAIN: dict[type, GoType] = {
    bool: BOOL,
    int: INT,
    float: FLOAT64,
    complex: COMPLEX128,
    str: STRING,
}
_ZEROS = {of.kind: python_type() for python_type, of in _PLAIN.items()}


def type_of(value: Value) -> GoType:
    """The type of a value that is neither nil nor nothing."""
    plain = _PLAIN.get(type(value))
    return plain if plain is not None else value.type


def kind_of(value: Value) -> Kind | None:
    """Its kind; None for nil and nothing."""
    return None if is_nothing(value) else type_of(value).kind


def is_nothing(value: Value) -> bool:
    return value is None or value is NO_VALUE


def is_nil(value: Value) -> bool:
    """Nothing, nil, or the nil of a slice or a map."""
    return is_nothing(value) or (isinstance(value, Sequenced | Mapped) and value.nil)


def plain(value: Value) -> Any:
    """The Python scalar in a value of a basic kind."""
    return value.value if type(value) is Typed else value


def made(wanted: GoType, scalar: Any) -> Value:
    """A scalar as a value of a type: itself when Python has the type."""
    return scalar if _PLAIN.get(type(scalar)) is wanted else Typed(wanted, scalar)


def wrapped(of: GoType, number: int) -> int:
    """An integer as it is left in so many bits, as Go's arithmetic and conversions leave it."""
    bits = of.bits
    number &= (1 << bits) - 1
    return number - (1 << bits) if of.kind is Kind.INT and number >> (bits - 1) else number


def zero(wanted: GoType) -> Value:
    """The value that a variable of this type begins with."""
    match wanted.kind:
        case Kind.SLICE:
            return Sequenced(wanted, (), nil=True)
        case Kind.MAP:
            return Mapped(wanted, nil=True)
        case Kind.STRUCT:
            return GoStruct(wanted, tuple(zero(of) for _, of in wanted.fields))
        case Kind.INTERFACE:
            return None
        case Kind.VALUE:
            return NO_VALUE
        case kind:
            return made(wanted, _ZEROS.get(kind, 0))


def truth(value: Value) -> bool:
    """Whether `if` takes the value as true. Zero, empty values and nil are false; a struct is
    always true."""
    match value:
        case None | NoValue.NO_VALUE:
            return False
        case Typed(value=scalar):
            return bool(scalar)
        case Sequenced(items=items):
            return len(items) > 0
        case Mapped(entries=entries):
            return len(entries) > 0
        case _:
            return bool(value)


def indirect(value: Value) -> Value:
    """Return the target of a pointer, and any other value as it is."""
    return value.target if type(value) is Pointer else value


def same(left: Value, right: Value) -> bool:
    """Go's == for two values. If their types differ, it is false."""
    if is_nothing(left) or is_nothing(right):
        return is_nothing(left) and is_nothing(right)
    if type_of(left) != type_of(right):
        return False
    if isinstance(left, GoStruct):
        return all(same(a, b) for a, b in zip(left.values, right.values, strict=True))
    return bool(left == right)


def comparable(of: GoType) -> bool:
    """Whether Go's == is defined on a type."""
    return of.kind not in (Kind.SLICE, Kind.MAP) and all(comparable(part) for _, part in of.fields)


def to_bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")


def from_bytes(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")


def joined(text: str) -> str:
    """Join strings. Bytes that were not UTF-8 in the parts can be UTF-8 together."""
    return text if text.isascii() else from_bytes(to_bytes(text))


def sorted_keys(of: Mapped) -> list[Any]:
    """The keys of a map in the order in which Go prints and ranges over them."""
    return sorted(of.entries, key=sort_key)


def sort_key(scalar: Value) -> Any:
    """Go orders strings by their bytes."""
    bare = plain(scalar)
    return to_bytes(bare) if isinstance(bare, str) else bare
