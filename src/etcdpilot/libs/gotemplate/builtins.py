"""The functions that every template has."""

from collections.abc import Mapping, Sequence
from typing import NoReturn
from urllib.parse import quote_plus

from etcdpilot.libs.gotemplate import values
from etcdpilot.libs.gotemplate.fmt import sprint, sprintf, sprintln, verb_of
from etcdpilot.libs.gotemplate.functions import functions
from etcdpilot.libs.gotemplate.string_literals import is_escaped_byte
from etcdpilot.libs.gotemplate.template_errors import FunctionError
from etcdpilot.libs.gotemplate.values import (
    NO_VALUE,
    Boxed,
    Func,
    GoType,
    Kind,
    Mapped,
    Sequenced,
    Typed,
    Value,
    assignable,
    comparable,
    from_bytes,
    indirect,
    is_nil,
    is_nothing,
    kind_of,
    made,
    plain,
    same,
    sort_key,
    to_bytes,
    truth,
    type_of,
    unheld,
    wrapped,
    zero,
)

_HTML = str.maketrans(
    {"\0": "\ufffd", '"': "&#34;", "'": "&#39;", "&": "&amp;", "<": "&lt;", ">": "&gt;"}
)


# eq, lt and le. As in Go, values of different kinds, such as 1 and 1.0, cannot be compared.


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
    if {left, right} == values.INTEGERS:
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
    if left is not right and {left, right} != values.INTEGERS:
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
        key = prepared(place, item.type.key or values.STRING)
        return item.entries.get(key, zero(item.type.elem or values.ANY))
    if isinstance(item, Sequenced):
        return _element(item.items, place, "slice")
    if kind_of(item) is Kind.STRING:
        return Typed(values.UINT8, _element(to_bytes(plain(item)), place, "string"))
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
    of = values.ANY if type(place) is Boxed else type_of(place)
    if of.kind not in values.INTEGERS:
        raise FunctionError(f"cannot index slice/array with type {of.text}")
    number = wrapped(values.INT, plain(place))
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
    if of.kind in values.INTEGERS and wanted.kind in values.INTEGERS:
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


# The functions html, js and urlquery, which escape text. Nothing is escaped unless a template calls
# them.


def html(*values: Value) -> str:
    return _text(values).translate(_HTML)


def js(*values: Value) -> str:
    return "".join(_js(character) for character in _text(values))


def _js(character: str) -> str:
    if character in "\\'\"":
        return "\\" + character
    if character < " " or character in "<>&=":
        return f"\\u00{ord(character):02X}"
    if character < "\x80" or is_escaped_byte(character) or character.isprintable():
        return character
    return f"\\u{ord(character):04X}"


def urlquery(*values: Value) -> str:
    return quote_plus(to_bytes(_text(values)))


def _text(values: Sequence[Value]) -> str:
    return sprint([printable(value) for value in values])


def printable(value: Value) -> Value:
    """The value to print: the target of a pointer, or Go's text for a missing value."""
    return NO_VALUE.value if value is NO_VALUE or value is None else indirect(value)


def _never(*_: Value) -> Value:
    raise AssertionError("and, or and call are carried out by the executor itself")


def _not(value: Value) -> bool:
    return not truth(value)


BUILTINS: Mapping[str, Func] = functions(
    {
        "and": ("value, ...value", _never),
        "or": ("value, ...value", _never),
        "call": ("value, ...value", _never),
        "not": ("value", _not),
        "html": ("...any", html),
        "js": ("...any", js),
        "urlquery": ("...any", urlquery),
        "index": ("value, ...value", index),
        "slice": ("value, ...value", slice_),
        "len": ("value", length),
        "print": ("...any", lambda *values: sprint(values)),
        "printf": ("string, ...any", lambda template, *values: sprintf(template, values)),
        "println": ("...any", lambda *values: sprintln(values)),
        "eq": ("value, ...value", eq),
        "ne": ("value, value", ne),
        "lt": ("value, value", lt),
        "le": ("value, value", le),
        "gt": ("value, value", gt),
        "ge": ("value, value", ge),
    }
)
