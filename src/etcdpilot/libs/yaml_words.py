"""Writes values as YAML, without the parser, which is slow to import."""

import json
import re
from collections.abc import Mapping
from typing import Any

Setting = str | int | tuple[str, ...] | Mapping[str, Any]
PLAIN = re.compile(r"[A-Za-z/][A-Za-z0-9._/@+-]*|~/[A-Za-z0-9._/@+-]*|[0-9]+(\.[0-9]+){2,}")
WORDS = frozenset(("true", "false", "null", "yes", "no", "on", "off", "y", "n"))


def plain_or_quoted(text: str) -> str:
    """The text as a YAML value. It is quoted if a YAML reader could take it for something else."""
    plain = PLAIN.fullmatch(text) and text.lower() not in WORDS
    return text if plain else json.dumps(text, ensure_ascii=False)


def written(setting: Setting, style: str | None = None) -> str:
    if isinstance(setting, Mapping):
        return flow(setting)
    if isinstance(setting, tuple):
        return "[" + ", ".join(map(plain_or_quoted, setting)) + "]"
    if isinstance(setting, int):
        return str(setting).lower()  # also true and false
    if style == "'":
        return "'" + setting.replace("'", "''") + "'"
    return json.dumps(setting, ensure_ascii=False) if style == '"' else plain_or_quoted(setting)


def flow(mapping: Mapping[str, Any]) -> str:
    return "{" + ", ".join(f"{key}: {written(setting)}" for key, setting in mapping.items()) + "}"
