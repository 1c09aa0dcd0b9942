"""The functions index, slice, len and call."""

from collections.abc import Sequence
from typing import NoReturn

from etcdpilot.libs.gotemplate import kinds
from etcdpilot.libs.gotemplate.errors import FunctionError
from etcdpilot.libs.gotemplate.kinds import GoType, Kind, assignable
from etcdpilot.libs.gotemplate.values import (
    Boxed,
    Mapped,
    Sequenced,
    Typed,
    Value,
    from_bytes,
    indirect,
    is_nothing,
    kind_of,
    made,
    plain,
    to_bytes,
    type_of,
    unheld,
    wrapped,
    zero,
)


def index(item: Value, *places: Value) -> Value:
    """`index x 1 "k"` is x[1]["k"]; a key that is not there gives the zero value."""
    if is_nothing(item):
        raise FunctionError("index of untyped nil")
    for place in places:
        item = indirect(item)
        if item is None:
            raise FunctionError("index of nil pointer")
        item = _indexed(item, place)
    return item


def _indexed(item: Value, place: Value) -> Value:
    if isinstance(item, Mapped):
        key = prepared(place, item.type.key or kinds.STRING)
        return item.entries.get(key, zero(item.type.elem or kinds.ANY))
    if isinstance(item, Sequenced):
        return _element(item.items, place, "slice")
    if kind_of(item) is Kind.STRING:
        return Typed(kinds.UINT8, _element(to_bytes(plain(item)), place, "string"))
    raise FunctionError(f"can't index item of type {type_of(item).text}")


def _element(items: Sequence[Value], place: Value, of: str) -> Value:
    number = _place(place, len(items))
    if number == len(items):
        raise FunctionError(f"reflect: {of} index out of range")
    return items[number]


def _place(place: Value, capacity: int) -> int:
    """An index as a number. As in Go, the capacity itself is allowed here, and refused later."""
    if is_nothing(place):
        raise FunctionError("cannot index slice/array with nil")
    of = kinds.ANY if type(place) is Boxed else type_of(place)
    if of.kind not in kinds.INTEGERS:
        raise FunctionError(f"cannot index slice/array with type {of.text}")
    number = wrapped(kinds.INT, plain(place))
    if not 0 <= number <= capacity:
        raise FunctionError(f"index out of range: {number}")
    return number


def prepared(value: Value, wanted: GoType) -> Value:
    """Convert a value to the type of a map's keys."""
    if is_nothing(value):
        raise FunctionError(f"value is nil; should be of type {wanted.text}")
    of = type_of(value)
    if assignable(of, wanted):
        return value
    if of.kind in kinds.INTEGERS and wanted.kind in kinds.INTEGERS:
        return made(wanted, wrapped(wanted, plain(value)))
    raise FunctionError(f"value has type {of.text}; should be {wanted.text}")


def slice_(item: Value, *places: Value) -> Value:
    """`slice x 1 2` is x[1:2], `slice x 1 2 3` is x[1:2:3]. A number inside an interface is
    refused, as Go does."""
    item, places = unheld(item), tuple(Boxed(None) if place is None else place for place in places)
    if is_nothing(item):
        raise FunctionError("slice of untyped nil")
    item = indirect(item)
    if len(places) > 3:
        raise FunctionError(f"too many slice indexes: {len(places)}")
    if kind_of(item) is Kind.STRING:
        if len(places) == 3:
            raise FunctionError("cannot 3-index slice a string")
        data = to_bytes(plain(item))
        start, end, _ = _bounds(places, len(data), len(data))
        return made(type_of(item), from_bytes(data[start:end]))
    if not isinstance(item, Sequenced):
        raise FunctionError(f"can't slice item of type {type_of(item).text}")
    everything = [*item.items, *item.spare] if item.spare else item.items
    start, end, capacity = _bounds(places, len(item.items), len(everything))
    return Sequenced(item.type, everything[start:end], item.nil, everything[end:capacity])


def _bounds(places: tuple[Value, ...], length: int, capacity: int) -> tuple[int, int, int]:
    given = [_place(place, capacity) for place in places]
    start, end, limit = (given + [0, length, capacity][len(given) :])[:3]
    if start > end:
        raise FunctionError(f"invalid slice index: {start} > {end}")
    if end > limit:
        raise FunctionError(f"invalid slice index: {end} > {limit}")
    return start, end, limit


def length(item: Value) -> int:
    item = indirect(item)
    if item is None:
        raise FunctionError("len of nil pointer")
    if is_nothing(item):
        raise FunctionError("reflect: call of reflect.Value.Type on zero Value")
    if isinstance(item, Sequenced):
        return len(item.items)
    if isinstance(item, Mapped):
        return len(item.entries)
    if kind_of(item) is Kind.STRING:
        return len(to_bytes(plain(item)))
    raise FunctionError(f"len of type {type_of(item).text}")


def call(name: str, called: Value, *_: Value) -> NoReturn:
    """Fail as Go does, because no data is a function; `name` is how the template writes it."""
    if is_nothing(called):
        raise FunctionError("call of nil")
    raise FunctionError(f"non-function {name} of type {type_of(called).text}")
