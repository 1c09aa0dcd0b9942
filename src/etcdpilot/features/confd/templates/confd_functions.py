"""The functions of confd and of its fork, each with the Go signature that it has there, so that
wrong calls fail as they do in confd."""

import base64
import hashlib
import re
from collections.abc import Callable, Mapping
from functools import lru_cache, partial

from msgspec.structs import astuple

from etcdpilot.features.confd.confd_settings import FALSE, TRUE
from etcdpilot.features.confd.templates import gojson
from etcdpilot.features.confd.templates.gotime import time_value
from etcdpilot.features.confd.templates.template_keys import KeyTree, base, dir_
from etcdpilot.features.confd.templates.world import TemplateEnvironment
from etcdpilot.libs.gotemplate import values
from etcdpilot.libs.gotemplate.fmt import sprint
from etcdpilot.libs.gotemplate.functions import function, functions
from etcdpilot.libs.gotemplate.string_literals import REPLACEMENT, is_escaped_byte, quote
from etcdpilot.libs.gotemplate.template_errors import FunctionError
from etcdpilot.libs.gotemplate.values import (
    Func,
    GoStruct,
    GoType,
    Kind,
    Mapped,
    Pointer,
    Sequenced,
    Typed,
    Value,
    anything,
    from_bytes,
    joined,
    pointer_to,
    slice_of,
    sorted_keys,
    string_map,
    strings,
    struct_type,
    to_bytes,
    truth,
    wrapped,
)

KV_PAIR = struct_type("memkv.KVPair", (("Key", values.STRING), ("Value", values.STRING)))
KV_PAIRS = GoType("memkv.KVPairs", Kind.SLICE, named=True, elem=KV_PAIR)
_PAIRS = slice_of(KV_PAIR)
_NUMBERS = (
    ("Target", values.STRING),
    ("Port", values.UINT16),
    ("Priority", values.UINT16),
    ("Weight", values.UINT16),
)
SRV = struct_type("net.SRV", _NUMBERS)
_STRINGS = slice_of(values.STRING)

# No honest template counts further; it would fill the memory.
_LONGEST_SEQUENCE = 10_000_000

_LARGEST_TEXT = 1 << 26


def confd_functions(tree: KeyTree, world: TemplateEnvironment) -> dict[str, Func]:
    """Everything that a confd template may call beside Go's own, over these keys and this
    machine."""
    return {**FORK, **_PURE, **_of_tree(tree), **_of_world(world)}


def _of_tree(tree: KeyTree) -> dict[str, Func]:
    def pair(key: str) -> GoStruct:
        return GoStruct(KV_PAIR, (key, _value(tree, key)))

    def pairs(pattern: str) -> Sequenced:
        return Sequenced(KV_PAIRS, [pair(key) for key in tree.matching(pattern)])

    def values(pattern: str) -> Sequenced:
        return strings(sorted((tree.entries[key] for key in tree.matching(pattern)), key=to_bytes))

    return {
        "exists": function("string", lambda key: key in tree.entries),
        "get": function("string", pair),
        "gets": function("string", pairs),
        "getv": function("string, ...string", partial(_value, tree)),
        "getvs": function("string", values),
        "ls": function("string", lambda path: strings(tree.children(path))),
        "lsdir": function("string", lambda path: strings(tree.directories(path))),
    }


def _value(tree: KeyTree, key: str, *default: str) -> str:
    found = tree.entries.get(key)
    if found is not None:
        return found
    if default:
        return default[0]
    raise FunctionError(f"key does not exist: {key}")


def _of_world(world: TemplateEnvironment) -> dict[str, Func]:
    def getenv(name: str, default: str = "", *_: str) -> str:
        return world.environment(name) or default

    def addresses(mark: str, name: str) -> Sequenced:
        return strings(sorted(one for one in world.addresses(name) if mark in one))

    return {
        "getenv": function("string, ...string", getenv),
        "datetime": function("", lambda: time_value(world.now())),
        "fileExists": function("string", world.file_exists),
        "lookupIP": function("string", partial(addresses, "")),
        "lookupIPV4": function("string", partial(addresses, ".")),
        "lookupIPV6": function("string", partial(addresses, ":")),
        "lookupSRV": function("string, string, string", partial(_services, world)),
        "hostname": function("", world.hostname),
        "lookupIfaceIPV4": function("string", lambda name: _first(world, name, ".")),
        "lookupIfaceIPV6": function("string", lambda name: _first(world, name, ":")),
    }


def _first(world: TemplateEnvironment, name: str, mark: str) -> str:
    found = next((one for one in world.interface_addresses(name) if mark in one), None)
    if found is None:
        raise FunctionError(f"interface {name} has no such address")
    return found


def _services(world: TemplateEnvironment, service: str, protocol: str, name: str) -> Sequenced:
    answers = map(astuple, world.services(service, protocol, name))
    records = []
    # confd sorts by a text, with the numbers one after the other.
    for target, *numbers in sorted(answers, key=lambda fields: "".join(map(str, fields))):
        record = GoStruct(SRV, (target, *(Typed(values.UINT16, each) for each in numbers)))
        records.append(Pointer(pointer_to(SRV), record))
    return Sequenced(slice_of(pointer_to(SRV)), records)


def _in_case(change: Callable[[str], str], text: str) -> str:
    """Convert each character separately. In Go, one character never becomes two, and a byte that is
    not UTF-8 becomes U+FFFD."""
    if text.isascii():
        return change(text)
    valid = (REPLACEMENT if is_escaped_byte(one) else one for one in text)
    return "".join(change(one) if len(change(one)) == 1 else one for one in valid)


def _by_length(of: GoType, text_of: Callable[[Value], str]) -> Func:
    def sort(values: Sequenced) -> Sequenced:
        return Sequenced(of, sorted(values.items, key=lambda item: len(to_bytes(text_of(item)))))

    return Func((of,), sort)


def _split(text: str, separator: str) -> Sequenced:
    return strings(text.split(separator) if separator else list(text))


def _map(*values: Value) -> Value:
    if len(values) % 2:
        raise FunctionError("invalid map call")
    keys = values[::2]
    if not all(isinstance(key, str) for key in keys):
        raise FunctionError("map keys must be strings")
    return string_map(dict(zip(keys, values[1::2], strict=True)))


def _parse_bool(text: str) -> bool:
    if text in TRUE or text in FALSE:
        return text in TRUE
    raise FunctionError(f"strconv.ParseBool: parsing {quote(text)}: invalid syntax")


def _atoi(text: str) -> int:
    digits = text[1:] if text[:1] in ("+", "-") else text
    if not (digits.isascii() and digits.isdigit()):
        raise FunctionError(f"strconv.Atoi: parsing {quote(text)}: invalid syntax")
    number = int(digits) if len(digits) < 4000 else 1 << 64
    number = -number if text[0] == "-" else number
    if not -(1 << 63) <= number < 1 << 63:
        raise FunctionError(f"strconv.Atoi: parsing {quote(text)}: value out of range")
    return number


def _reverse(value: Value) -> Value:
    # In place, as in confd: a variable that holds the list is turned round too. What `gets` gives
    # has a type of its own and is left alone.
    if (
        isinstance(value, Sequenced)
        and value.type in (_STRINGS, _PAIRS)
        and isinstance(value.items, list)
    ):
        value.items.reverse()
    return value


def _quotient(left: int, right: int) -> int:
    if not right:
        raise FunctionError("runtime error: integer divide by zero")
    size = abs(left) // abs(right)
    return _int(size if (left < 0) == (right < 0) else -size)


def _int(number: int) -> int:
    return wrapped(values.INT, number)


def _sequence(first: int, last: int) -> Sequenced:
    if last - first >= _LONGEST_SEQUENCE:
        raise FunctionError(f"seq of more than {_LONGEST_SEQUENCE} numbers")
    return Sequenced(slice_of(values.INT), range(first, last + 1))


_PURE: Mapping[str, Func] = {
    **functions(
        {
            "base": ("string", base),
            "dir": ("string", dir_),
            "split": ("string, string", _split),
            "join": ("[]string, string", lambda items, by: joined(by.join(items.items))),
            "json": ("string", lambda text: gojson.parse(text, dict)),
            "jsonArray": ("string", lambda text: gojson.parse(text, list)),
            "map": ("...any", _map),
            "toUpper": ("string", partial(_in_case, str.upper)),
            "toLower": ("string", partial(_in_case, str.lower)),
            "contains": ("string, string", lambda text, part: part in text),
            "replace": ("string, string, string, int", lambda *given: joined(str.replace(*given))),
            "trimSuffix": ("string, string", lambda text, end: text.removesuffix(end)),
            "base64Encode": ("string", lambda text: base64.b64encode(to_bytes(text)).decode()),
            "base64Decode": ("string", lambda text: from_bytes(decode(to_bytes(text)))),
            "parseBool": ("string", _parse_bool),
            "reverse": ("any", _reverse),
            "add": ("int, int", lambda left, right: _int(left + right)),
            "sub": ("int, int", lambda left, right: _int(left - right)),
            "mul": ("int, int", lambda left, right: _int(left * right)),
            "div": ("int, int", _quotient),
            "mod": ("int, int", lambda left, right: left - right * _quotient(left, right)),
            "seq": ("int, int", _sequence),
            "atoi": ("string", _atoi),
        }
    ),
    "sortKVByLength": _by_length(_PAIRS, lambda pair: pair.values[0]),
    "sortByLength": _by_length(_STRINGS, str),
}


# Base64 as Go's standard decoder reads it: line ends are skipped, and what is out of place is
# named by its byte.


_BASE64 = re.compile(rb"(?P<digits>[A-Za-z0-9+/\r\n]*)(?P<pad>=[\r\n]*)?(?P<second>=[\r\n]*)?")


def decode(data: bytes) -> bytes:
    """Raises FunctionError with the place of the first byte that cannot be there."""
    parts = _BASE64.match(data)
    assert parts is not None  # each is optional
    end = parts.end("digits")
    in_last_group = len(parts["digits"].translate(None, b"\r\n")) % 4
    if in_last_group and end == len(data):
        raise _bad(end - in_last_group)
    if parts["pad"] and in_last_group == 3:
        end = parts.end("pad")
    elif parts["pad"] and in_last_group == 2:
        end = parts.end()
        if not parts["second"]:
            raise _bad(end if end == len(data) else end - 1)
    if end < len(data):
        raise _bad(end)
    return base64.b64decode(data)


def _bad(place: int) -> FunctionError:
    return FunctionError(f"illegal base64 data at input byte {place}")


# Functions of confd's living fork that confd itself does not have; where the two differ, confd's
# way stays.


def _default(fallback: Value, *given: Value) -> Value:
    return given[0] if given and truth(given[0]) else fallback


def _coalesce(*values: Value) -> Value:
    return next((value for value in values if truth(value)), None)


def _indent(spaces: int, text: str) -> str:
    margin = " " * min(max(spaces, 0), 10_000)
    return margin + text.replace("\n", f"\n{margin}")


@lru_cache(maxsize=256)
def _regex(pattern: str) -> re.Pattern[str]:
    try:
        return re.compile(pattern)
    except re.error as error:
        raise FunctionError(f"error parsing regexp: {error}") from None


def _find(pattern: str, text: str) -> str:
    found = _regex(pattern).search(text)
    return found.group() if found else ""


def _replace_all(pattern: str, text: str, replacement: str) -> str:
    """`$1` and `${name}` stand for groups, as in Go."""
    template = re.sub(
        r"\$\{(\w+)\}|\$(\w+)", lambda ref: f"\\g<{ref.group(1) or ref.group(2)}>", replacement
    )
    try:
        return _regex(pattern).sub(template, text)
    except (re.error, IndexError) as error:
        raise FunctionError(f"error in replacement: {error}") from None


def _repeat(count: int, text: str) -> str:
    if count < 0 or count * len(text) > _LARGEST_TEXT:
        raise FunctionError("strings: illegal Repeat count")
    return text * count


def _words(text: str) -> list[str]:
    apart = re.sub(r"([a-z0-9])([A-Z])|([A-Z]+)([A-Z][a-z])", r"\1\3 \2\4", text)
    return re.split(r"[\s_\-.]+", apart.strip(" _-.")) if text else []


def _dict(*pairs: Value) -> Mapped:
    if len(pairs) % 2:
        raise FunctionError("dict requires an even number of arguments")
    if not all(isinstance(key, str) for key in pairs[::2]):
        raise FunctionError("dict keys must be strings")
    return string_map(dict(zip(pairs[::2], pairs[1::2], strict=True)))


def _pluck(key: str, *maps: Value) -> Sequenced:
    found = [one.entries[key] for one in maps if isinstance(one, Mapped) and key in one.entries]
    return anything(found)


def _append(items: Value, item: Value) -> Sequenced:
    if not isinstance(items, Sequenced):
        raise FunctionError("append: the first argument is not a list")
    return anything([*items.items, item])


FORK: Mapping[str, Func] = functions(
    {
        "default": ("any, ...any", _default),
        "ternary": ("any, any, bool", lambda yes, no, condition: yes if condition else no),
        "coalesce": ("...any", _coalesce),
        "empty": ("any", lambda value: not truth(value)),
        "toJson": ("any", gojson.dump),
        "toPrettyJson": ("any", lambda value: gojson.dump(value, indent=2)),
        "fromJson": ("string", gojson.parse),
        "indent": ("int, string", _indent),
        "nindent": ("int, string", lambda spaces, text: "\n" + _indent(spaces, text)),
        "quote": ("any", lambda value: quote(sprint([value]))),
        "squote": ("any", lambda value: f"'{sprint([value])}'"),
        "regexMatch": ("string, string", lambda pattern, text: bool(_regex(pattern).search(text))),
        "regexFind": ("string, string", _find),
        "regexReplaceAll": ("string, string, string", _replace_all),
        "trimPrefix": ("string, string", lambda text, start: text.removeprefix(start)),
        "repeat": ("int, string", _repeat),
        "nospace": ("string", lambda text: joined("".join(text.split()))),
        "snakecase": ("string", lambda text: "_".join(_words(text)).lower()),
        "kebabcase": ("string", lambda text: "-".join(_words(text)).lower()),
        "camelcase": (
            "string",
            lambda text: "".join(word[:1].upper() + word[1:] for word in _words(text)),
        ),
        "dict": ("...any", _dict),
        "list": ("...any", lambda *items: anything(items)),
        "hasKey": ("map[string]any, string", lambda of, key: key in of.entries),
        "keys": ("map[string]any", lambda of: strings(sorted_keys(of))),
        "values": (
            "map[string]any",
            lambda of: anything([of.entries[key] for key in sorted_keys(of)]),
        ),
        "append": ("any, any", _append),
        "pluck": ("string, ...any", _pluck),
        "sha256sum": ("string", lambda text: hashlib.sha256(to_bytes(text)).hexdigest()),
    }
)
