"""JSON as Go's `encoding/json` reads it into `interface{}`, with its error texts; and as it writes
it."""

import json
import math
import re
from collections.abc import Callable
from datetime import datetime
from typing import Any, NoReturn

from etcdpilot.features.confd.templates.gotime import format_time
from etcdpilot.libs.gotemplate.string_literals import REPLACEMENT, quote_rune
from etcdpilot.libs.gotemplate.template_errors import FunctionError
from etcdpilot.libs.gotemplate.values import (
    GoStruct,
    Mapped,
    Pointer,
    Sequenced,
    Value,
    anything,
    is_nil,
    plain,
    sorted_keys,
    string_map,
    to_bytes,
    zero,
)

_SPACES = r"[ \t\r\n]*"
_NAMES = {dict: "object", list: "array", str: "string", float: "number", bool: "bool"}


def parse(text: str, wanted: type | None = None) -> Value:
    """A document as Go values; `wanted` is dict or list, and raises FunctionError when it is
    something else."""
    too_large: list[str] = []
    document = _loaded(text, too_large)
    into = (string_map({}) if wanted is dict else anything(())).type
    if wanted is not None and document is not None and not isinstance(document, wanted):
        raise FunctionError(
            f"json: cannot unmarshal {_NAMES[type(document)]} into Go value of type {into.text}"
        )
    if too_large:
        raise FunctionError(
            f"json: cannot unmarshal number {too_large[0]} into Go value of type float64"
        )
    if document is None and wanted is not None:
        return zero(into)
    return _value(document)


def _loaded(text: str, too_large: list[str]) -> Any:
    """The document; the numbers that no float64 holds are noted."""

    def number(digits: str) -> float:
        found = float(digits)
        if math.isinf(found):
            too_large.append(digits)
        return found

    text = to_bytes(text).decode("utf-8", "replace")
    try:
        return json.loads(text, parse_int=number, parse_float=number, parse_constant=_no_constant)
    except RecursionError:
        raise FunctionError("exceeded max depth") from None
    except ValueError:
        _Scanner(text).explain()


def _no_constant(_: str) -> NoReturn:
    raise ValueError


def _value(document: Any) -> Value:
    if isinstance(document, dict):
        return string_map({_text(key): _value(item) for key, item in document.items()})
    if isinstance(document, list):
        return anything([_value(item) for item in document])
    return _text(document) if isinstance(document, str) else document


def _text(text: str) -> str:
    # Half a pair of surrogates, written as \ud800, is a replacement character in Go.
    return re.sub("[\ud800-\udfff]", REPLACEMENT, text)


class _Scanner:
    """Walks over a document that is known to be wrong until it meets what Go would complain of."""

    def __init__(self, text: str) -> None:
        # At the end Go tries a space, which only the middle of a word, a number or an escape does
        # not take.
        self.text, self.place = text + " ", 0

    def explain(self) -> NoReturn:
        self.value()
        self.fail("after top-level value")

    def fail(self, where: str) -> NoReturn:
        if self.place == len(self.text):
            raise FunctionError("unexpected end of JSON input")
        # Go looks at the bytes of the text one by one, and shows the byte as a character.
        byte = self.text[self.place].encode()[0]
        raise FunctionError(f"invalid character {quote_rune(byte)} {where}")

    def take(self, pattern: str) -> str:
        """Skip what matches here, and return it."""
        match = re.compile(pattern).match(self.text, self.place)
        taken = match[0] if match else ""
        self.place += len(taken)
        return taken

    def expect(self, pattern: str, where: str) -> str:
        return self.take(pattern) or self.fail(where)

    def value(self) -> None:
        self.take(_SPACES)
        match self.expect(r'[{["tfn0-]|[0-9]+', "looking for beginning of value"):
            case "{":
                self.items(self.pair, "}", "after object key:value pair")
            case "[":
                self.items(self.value, "]", "after array element")
            case '"':
                self.string()
            case "t" | "f" | "n" as first:
                word = {"t": "true", "f": "false", "n": "null"}[first]
                for letter in word[1:]:
                    self.expect(letter, f"in literal {word} (expecting '{letter}')")
            case beginning:
                self.number(beginning)
        self.take(_SPACES)

    def items(self, item: Callable[[], None], bracket: str, where: str) -> None:
        if self.take(_SPACES + bracket):
            return
        item()
        while self.take(","):
            item()
        self.expect(bracket, where)

    def pair(self) -> None:
        self.take(_SPACES)
        self.expect('"', "looking for beginning of object key string")
        self.string()
        self.take(_SPACES)
        self.expect(":", "after object key")
        self.value()

    def string(self) -> None:
        while (character := self.expect(r"[^\0-\x1f]", "in string literal")) != '"':
            if character == "\\" and self.expect(r'["\\/bfnrtu]', "in string escape code") == "u":
                for _ in range(4):
                    self.expect("[0-9a-fA-F]", "in \\u hexadecimal character escape")

    def number(self, beginning: str) -> None:
        if beginning == "-":
            self.expect("0|[0-9]+", "in numeric literal")
        if self.take(r"\."):
            self.expect("[0-9]+", "after decimal point in numeric literal")
        if self.take("[eE][+-]?"):
            self.expect("[0-9]+", "in exponent of numeric literal")


def dump(value: Value, indent: int | None = None) -> str:
    """As `json.Marshal` writes it: keys in order, and <, > and & escaped."""
    separators = (",", ": ") if indent else (",", ":")
    text = json.dumps(_python(value), ensure_ascii=False, indent=indent, separators=separators)
    for mark in "<>&\u2028\u2029":
        text = text.replace(mark, f"\\u{ord(mark):04x}")
    return text


def _python(value: Value) -> Any:
    if is_nil(value):
        return None
    match value:
        case Mapped():
            return {str(plain(key)): _python(value.entries[key]) for key in sorted_keys(value)}
        case Sequenced():
            return [_python(item) for item in value.items]
        case GoStruct(values=(datetime() as at,)):
            return format_time(at, "2006-01-02T15:04:05.999999999Z07:00")
        case GoStruct():
            return {
                name: _python(item)
                for (name, _), item in zip(value.type.fields, value.values, strict=True)
            }
        case Pointer(target=target):
            return _python(target)
        case float() if value.is_integer() and abs(value) < 1e21:
            return int(value)
        case _:
            return plain(value)
