"""Functions of confd's living fork that confd itself does not have; where the two differ, confd's
way stays."""

import hashlib
import re
from collections.abc import Mapping
from functools import lru_cache

from etcdpilot.features.confd.templates import gojson
from etcdpilot.libs.gotemplate.errors import FunctionError
from etcdpilot.libs.gotemplate.fmt import sprint
from etcdpilot.libs.gotemplate.functions import functions
from etcdpilot.libs.gotemplate.kinds import Func
from etcdpilot.libs.gotemplate.string_literals import quote
from etcdpilot.libs.gotemplate.values import (
    Mapped,
    Sequenced,
    Value,
    anything,
    joined,
    sorted_keys,
    string_map,
    strings,
    to_bytes,
    truth,
)

_LARGEST_TEXT = 1 << 26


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
