"""The types and functions that the templates can use with our engine. main.go defines the same ones
in Go. Both read the data of a template from the same JSON."""

from __future__ import annotations

import base64
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

from etcdpilot.features.confd.templates.confd_functions import confd_functions
from etcdpilot.features.confd.templates.gotime import format_time
from etcdpilot.features.confd.templates.template_keys import KeyTree, glob
from etcdpilot.features.confd.templates.world import TemplateEnvironment
from etcdpilot.libs.gotemplate import FunctionError, function, values
from etcdpilot.libs.gotemplate.fmt import sprint
from etcdpilot.libs.gotemplate.functions import parse_type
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
    from_bytes,
    made,
    struct_type,
    to_bytes,
    wrapped,
    zero,
)

LEVEL = GoType(
    "main.Level", Kind.INT, named=True,
    methods={"String": Func((), lambda level: f"level-{level.value}")},
)  # fmt: skip
LABEL = GoType("main.Label", Kind.STRING, named=True)
LABELS = GoType("main.Labels", Kind.SLICE, named=True, elem=values.STRING)
KVPAIR = struct_type("main.KVPair", (("Key", values.STRING), ("Value", values.STRING)))


def _broken(_: Value) -> str:
    raise FunctionError("broken host")


def _greet(host: GoStruct, word: str, times: int) -> str:
    return word * (times if 0 <= times <= 5 else 1) + host.values[0]


_HOST_METHODS = {
    "Address": Func((), lambda host: f"{host.values[0]}:{host.values[1]}"),
    "Greet": Func((values.STRING, values.INT), _greet),
    "Broken": Func((), _broken),
    "All": Func((values.ANY,), lambda host, *values: sprint(values), variadic=True),
}
HOST = struct_type(
    "main.Host",
    (
        ("Name", values.STRING), ("Port", values.INT), ("Weight", values.FLOAT64),
        ("Up", values.BOOL), ("Tags", parse_type("[]string")),
        ("Meta", parse_type("map[string]any")), ("Any", values.ANY), ("Level", LEVEL),
    ),
    _HOST_METHODS,
)  # fmt: skip
_NAMED = {"Level": LEVEL, "Label": LABEL, "Labels": LABELS, "KVPair": KVPAIR, "Host": HOST}


def type_named(text: str) -> GoType:
    if text in _NAMED:
        return _NAMED[text]
    if text.startswith("[]"):
        return values.slice_of(type_named(text[2:]))
    if text.startswith("*"):
        return GoType(f"*{type_named(text[1:]).text}", Kind.POINTER, elem=type_named(text[1:]))
    if text.startswith("map["):
        key, _, elem = text[4:].partition("]")
        return values.map_of(type_named(key), type_named(elem))
    return parse_type(text)


@dataclass(frozen=True)
class Data:
    """A value and the name of its type: `Data("[]string", ["a"])`. Values of the type `any` are
    `Data` again."""

    type: str
    value: Any = None


def as_json(data: Data) -> dict[str, Any]:
    if data.type == "nil":
        return {"t": data.type}
    return {"t": data.type, "v": _encoded(type_named(data.type), data.value)}


def _encoded(of: GoType | None, value: Any) -> Any:
    if value is None:
        return None
    assert of is not None
    match of.kind:
        case Kind.INTERFACE:
            return as_json(value)
        case Kind.SLICE:
            return [_encoded(of.elem, item) for item in value]
        case Kind.MAP:
            return [[_encoded(of.key, key), _encoded(of.elem, item)] for key, item in value.items()]
        case Kind.POINTER:
            return _encoded(of.elem, value)
        case Kind.STRUCT:
            fields = dict(of.fields)
            return {name: _encoded(fields[name], item) for name, item in value.items()}
        case Kind.STRING:
            return base64.b64encode(to_bytes(value)).decode()
        case Kind.COMPLEX128:
            return [value.real, value.imag]
        case _:
            return value


def from_json(data: dict[str, Any]) -> Value:
    """The value for our engine. main.go builds the same value from the same JSON."""
    if data["t"] == "nil":
        return None
    return _built(type_named(data["t"]), data["v"])


def _built(of: GoType | None, value: Any) -> Value:
    assert of is not None
    if value is None:
        return zero(of)
    match of.kind:
        case Kind.INTERFACE:
            return from_json(value)
        case Kind.SLICE:
            return Sequenced(of, [_built(of.elem, item) for item in value])
        case Kind.MAP:
            return Mapped(of, {_built(of.key, key): _built(of.elem, item) for key, item in value})
        case Kind.POINTER:
            return Pointer(of, _built(of.elem, value))
        case Kind.STRUCT:
            return GoStruct(
                of,
                tuple(
                    _built(part, value[name]) if name in value else zero(part)
                    for name, part in of.fields
                ),
            )
        case Kind.STRING:
            return made(of, from_bytes(base64.b64decode(value)))
        case Kind.COMPLEX128:
            return complex(*value)
        case kind:
            return made(of, float(value) if kind is Kind.FLOAT else value)


def _fail(why: str) -> str:
    raise FunctionError(why)


def _boom() -> str:
    raise FunctionError("boom")


def _match(pattern: str, key: str) -> bool:
    return glob(pattern).pattern.fullmatch(key) is not None


def _moment(unix: int, micros: int, offset: int, layout: str) -> str:
    zone = timezone(timedelta(minutes=offset), "ABC")
    return format_time(
        datetime(1970, 1, 1, tzinfo=UTC).astimezone(zone)
        + timedelta(seconds=unix, microseconds=micros),
        layout,
    )


_CONFD = confd_functions(KeyTree({}), TemplateEnvironment())
_OF_CONFD = [
    "base",
    "dir",
    "split",
    "replace",
    "toUpper",
    "toLower",
    "contains",
    "atoi",
    "trimSuffix",
    "parseBool",
    "json",
    "jsonArray",
]

FUNCTIONS: dict[str, Func] = {
    **{name: _CONFD[name] for name in _OF_CONFD},
    "decode64": _CONFD["base64Decode"],
    "match": function("string, string", _match),
    "moment": function("int, int, int, string", _moment),
    "add": function("int, int", lambda a, b: wrapped(values.INT, a + b)),
    "up": _CONFD["toUpper"],
    "joined": function("[]string, string", lambda items, by: by.join(items.items)),
    "fail": function("string", _fail),
    "boom": function("", _boom),
    "cat": function("string, ...any", lambda first, *rest: first + sprint(rest)),
    "half": function("float64", lambda number: number / 2),
    "tiny": function("uint8", lambda number: number),
    "wide": function("int64", lambda number: number),
    "same": function("any", lambda value: value),
    "nothing": function("", lambda: None),
    "flip": function("bool", lambda flag: not flag),
    "pair": function("string, string", lambda key, value: GoStruct(KVPAIR, (key, value))),
    "level": function("int", lambda number: Typed(LEVEL, number)),
    "count": function(
        "int", lambda number: Sequenced(parse_type("[]int"), list(range(min(number, 9))))
    ),
    "list": function("...any", lambda *items: Sequenced(parse_type("[]any"), items, nil=not items)),
    "rot": function("complex128", lambda number: number * 1j),
}
