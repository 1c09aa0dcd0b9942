"""Go's values as Python objects.

`bool`, `int`, `float`, `complex` and `str` stand for Go's bool, int, float64, complex128 and
string; values of other types contain their type. Bytes of a Go string that are not UTF-8 become
surrogate escapes. `None` is the nil that an `interface{}` can hold; `NO_VALUE` is a missing value,
such as that of a missing key. It is printed differently.

No template gets arrays, byte slices, float32, nil pointers or functions as data."""

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import Any

from msgspec import Struct, field

from etcdpilot.libs.gotemplate import kinds
from etcdpilot.libs.gotemplate.kinds import GoType, Kind

Value = Any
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
    return Boxed(value) if of is kinds.ANY and value is not None else value


def unheld(value: Value) -> Value:
    return value.value if type(value) is Boxed else value


def strings(items: Sequence[str]) -> Sequenced:
    return Sequenced(kinds.slice_of(kinds.STRING), items)


def anything(items: Sequence[Value]) -> Sequenced:
    """A `[]interface{}`."""
    return Sequenced(kinds.slice_of(kinds.ANY), items)


def string_map(entries: Mapping[str, Value]) -> Mapped:
    """A `map[string]interface{}`."""
    return Mapped(kinds.map_of(kinds.STRING, kinds.ANY), entries)


_PLAIN: dict[type, GoType] = {
    bool: kinds.BOOL,
    int: kinds.INT,
    float: kinds.FLOAT64,
    complex: kinds.COMPLEX128,
    str: kinds.STRING,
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
