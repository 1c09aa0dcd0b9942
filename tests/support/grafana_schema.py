"""Compares a dashboard with Grafana's published schema, which its SDK has as Python classes."""

from __future__ import annotations

import json
import types
from collections.abc import Iterator
from enum import Enum
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard

register_default_plugins()


def schema_problems(document: dict[str, Any]) -> list[str]:
    """Fields that the schema does not have, and values of another type."""
    read = Dashboard.from_json(document)
    written = json.loads(json.dumps(read, cls=JSONEncoder))
    return [*lost(document, written, ""), *mistyped(read, Dashboard, "")]


def lost(before: Any, after: Any, place: str) -> Iterator[str]:
    """What the SDK did not read: it ignores fields that are not in the schema."""
    if isinstance(before, dict) and isinstance(after, dict):
        for name, value in before.items():
            if name in after:
                yield from lost(value, after[name], f"{place}.{name}")
            elif value is not None:
                yield f"{place}.{name} is not in the schema"
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for number, (one, other) in enumerate(zip(before, after, strict=True)):
            yield from lost(one, other, f"{place}[{number}]")
    elif before != after:
        yield f"{place} is {before!r}, and is read as {after!r}"


def mistyped(value: Any, wanted: Any, place: str) -> Iterator[str]:
    """Values of a wrong type. The SDK reads them without an error."""
    if not any(is_of(value, each) for each in choices(wanted)):
        yield f"{place} is {value!r}, not {wanted}"
        return
    if isinstance(value, list):
        (inner,) = next(get_args(each) for each in choices(wanted) if get_origin(each) is list)
        for number, each in enumerate(value):
            yield from mistyped(each, inner, f"{place}[{number}]")
    elif hasattr(value, "to_json"):
        for name, hint in get_type_hints(type(value)).items():
            yield from mistyped(getattr(value, name), hint, f"{place}.{name}")


def choices(wanted: Any) -> tuple[Any, ...]:
    return get_args(wanted) if get_origin(wanted) in (Union, types.UnionType) else (wanted,)


def is_of(value: Any, wanted: Any) -> bool:
    origin = get_origin(wanted)
    if origin is Literal:
        return value in get_args(wanted)
    if wanted in (Any, object):
        return True
    if wanted is float:
        return isinstance(value, int | float) and not isinstance(value, bool)
    kind = origin or wanted
    if issubclass(kind, Enum):
        return value in list(kind) or value in [each.value for each in kind]
    return isinstance(value, kind) and not (kind is int and isinstance(value, bool))
