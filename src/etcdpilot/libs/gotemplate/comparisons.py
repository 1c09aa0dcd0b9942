"""eq, lt and le. As in Go, values of different kinds, such as 1 and 1.0, cannot be compared."""

from etcdpilot.libs.gotemplate import kinds
from etcdpilot.libs.gotemplate.errors import FunctionError
from etcdpilot.libs.gotemplate.fmt import verb_of
from etcdpilot.libs.gotemplate.kinds import Kind
from etcdpilot.libs.gotemplate.values import (
    Value,
    comparable,
    is_nil,
    is_nothing,
    kind_of,
    plain,
    same,
    sort_key,
    type_of,
)


def _basic(value: Value) -> Kind | None:
    """Return the kind of a scalar, and None for all other values."""
    return kind_of(value) if isinstance(plain(value), int | float | complex | str) else None


def eq(first: Value, *others: Value) -> bool:
    """Whether the first is equal to any of the others."""
    if not others:
        raise FunctionError("missing argument for comparison")
    return any(_equal(first, other) for other in others)


def _equal(first: Value, second: Value) -> bool:
    left, right = _basic(first), _basic(second)
    if {left, right} == kinds.INTEGERS:
        return bool(plain(first) == plain(second))
    if left is not right:
        if is_nothing(first) or is_nothing(second):
            return False
        raise _incompatible(first, second)
    return _equal_others(first, second) if left is None else bool(plain(first) == plain(second))


def _equal_others(first: Value, second: Value) -> bool:
    if kind_of(first) is not kind_of(second) and not (is_nothing(first) or is_nothing(second)):
        shown = f"{verb_of(first, 's')}: {type_of(first).text}, {type_of(second).text}: {verb_of(second, 'v')}"
        raise FunctionError(f"non-comparable types {shown}")
    if is_nil(first) or is_nil(second):
        return is_nil(first) == is_nil(second)
    if not comparable(type_of(second)):
        raise FunctionError(f"non-comparable type {verb_of(second, 's')}: {type_of(second).text}")
    return same(first, second)


def lt(first: Value, second: Value) -> bool:
    left, right = _basic(first), _basic(second)
    if left is None or right is None:
        raise FunctionError("invalid type for comparison")
    if left is not right and {left, right} != kinds.INTEGERS:
        raise _incompatible(first, second)
    if left in (Kind.BOOL, Kind.COMPLEX128):
        raise FunctionError("invalid type for comparison")
    return bool(sort_key(first) < sort_key(second))


def le(first: Value, second: Value) -> bool:
    return lt(first, second) or _equal(first, second)


def ne(first: Value, second: Value) -> bool:
    return not eq(first, second)


def gt(first: Value, second: Value) -> bool:
    return not le(first, second)


def ge(first: Value, second: Value) -> bool:
    return not lt(first, second)


def _incompatible(first: Value, second: Value) -> FunctionError:
    return FunctionError(
        f"incompatible types for comparison: {type_of(first).text} and {type_of(second).text}"
    )
