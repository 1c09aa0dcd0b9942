"""JSON as Go reads it into a struct: names in any case, unknown ones passed over, a wrong type an
error."""

import json
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from msgspec import Struct

from etcdpilot.features.cfssl.cfssl_errors import CfsslError
from etcdpilot.files.user_files import parse_json
from etcdpilot.libs.saved_text import text_of
from etcdpilot.model.etcd.etcd_values import nanoseconds
from etcdpilot.model.inputs import CFSSL_JSON

_LONGEST = timedelta(days=106751)  # what fits into Go's count of nanoseconds: 292 years


class JsonObject(Struct, frozen=True):
    """One JSON object; `path` says where it stands, for the words of an error, `code` is the one of
    its errors."""

    values: Mapping[str, Any]
    path: str
    code: int

    @classmethod
    def read(cls, text: bytes | str, name: str, code: int) -> JsonObject:
        """Parse a whole document. Raises CfsslError if it is not a JSON object."""
        try:
            document = parse_json(text if isinstance(text, str) else text_of(text), CFSSL_JSON)
        except ValueError as error:
            raise CfsslError(code, f"{name} is not JSON: {error}") from None
        return _object(document, name, code)

    def text(self, key: str) -> str:
        return self._value(key, str, "a text", "")

    def number(self, key: str) -> int:
        value = self._value(key, int, "a whole number", 0)
        if isinstance(value, bool):
            raise self.error(key, "must be a whole number, not a boolean")
        return value

    def flag(self, key: str) -> bool:
        return self._value(key, bool, "true or false", False)

    def texts(self, key: str) -> tuple[str, ...]:
        values = self._value(key, list, "a list of texts", [])
        for value in values:
            if not isinstance(value, str):
                raise self.error(key, f"must be a list of texts, not {json.dumps(value)}")
        return tuple(values)

    def section(self, key: str) -> JsonObject | None:
        found = self._find(key)
        return None if found is None else _object(found, f"{self.path}.{key}", self.code)

    def sections(self, key: str) -> tuple[JsonObject, ...]:
        numbered = enumerate(self._value(key, list, "a list of objects", []))
        return tuple(_object(each, f"{self.path}.{key}[{at}]", self.code) for at, each in numbered)

    def named_sections(self, key: str) -> dict[str, JsonObject]:
        inner = self.section(key)
        named = inner.values.items() if inner else ()
        return {name: _object(each, f"{self.path}.{key}.{name}", self.code) for name, each in named}

    def duration(self, key: str) -> timedelta | None:
        """Go's words for a duration (87600h, 1h30m); None where there is none."""
        text = self.text(key)
        if not text:
            return None
        try:
            return go_duration(text)
        except ValueError as error:
            raise self.error(key, str(error)) from None

    def error(self, key: str, words: str) -> CfsslError:
        return CfsslError(self.code, f"{self.path}.{key} {words}")

    def _find(self, key: str) -> Any:
        if key in self.values:
            return self.values[key]
        return next(
            (value for name, value in self.values.items() if name.lower() == key.lower()), None
        )

    def _value[Value](self, key: str, kind: type[Value], words: str, default: Value) -> Value:
        found = self._find(key)
        if found is None:
            return default
        if not isinstance(found, kind):
            raise self.error(
                key, f"must be {words}, not {json.dumps(found, ensure_ascii=False)[:60]}"
            )
        return found


def go_duration(text: str) -> timedelta:
    """`87600h`, `1h30m`, `1.5h`; ValueError for anything else. Negative ones mean nothing here."""
    try:
        seconds = 0.0 if text == "0" else float(nanoseconds(text) / 10**9)
    except ValueError:
        what = f'is not a duration: "{text}"; write hours, such as 87600h for ten years'
        raise ValueError(what) from None
    if seconds > _LONGEST.total_seconds():
        raise ValueError(f'is too long: "{text}"; at most 292 years are possible')
    return timedelta(seconds=seconds)


def _object(value: object, place: str, code: int) -> JsonObject:
    if not isinstance(value, dict):
        raise CfsslError(
            code, f"{place} must be an object, not {json.dumps(value, ensure_ascii=False)[:60]}"
        )
    return JsonObject(value, place, code)
