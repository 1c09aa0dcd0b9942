"""Writes the reference of the Python client from its signatures and docstrings."""

from __future__ import annotations

import dataclasses
import enum
import inspect
import re
import textwrap
from collections.abc import Iterator
from typing import Any

from msgspec import Struct

import etcdpilot
from docs.generate.markdown import code, escape

# Reached through a client, and named after that way.
PARTS = ("leases", "cluster", "auth", "maintenance")
# Their methods are those of another class.
WITHOUT_ASYNCIO = ("SyncClient",)
FIRST = ("connect", "connect_sync", "Client", "SyncClient")


def python_page() -> str:
    parts = [
        "# Python client",
        "All names are in `etcdpilot`. For examples, see [Use etcd from Python](../use/python.md).",
        "The arguments of a value such as [KeyValue](#keyvalue) are also its attributes. Each error "
        "has the properties of its base class, such as [EtcdError](#etcderror).",
    ]
    for name in (*FIRST, *sorted(set(etcdpilot.__all__) - {*FIRST, "__version__"})):
        parts += section(name, getattr(etcdpilot, name))
        if name == "Client":
            client = etcdpilot.Client("localhost")
            for part in PARTS:
                parts += section(f"Client.{part}", type(getattr(client, part)))
    return "\n\n".join(filter(None, parts)) + "\n"


def section(title: str, thing: Any) -> Iterator[str]:
    yield f"## {title}"
    yield code(signature(title, thing)) if inspect.isfunction(thing) else declaration_of(thing)
    yield text_of(thing)
    if inspect.isclass(thing) and title not in WITHOUT_ASYNCIO:
        for name, member in members_of(thing):
            yield member_item(name, member)


def member_item(name: str, member: Any) -> str:
    """An item of a list: the signature on one line, and the description below it."""
    description = textwrap.indent(text_of(member), "  ")
    return f"- {code(signature(name, member))}\n\n{description}".rstrip()


def declaration_of(kind: type) -> str:
    if issubclass(kind, enum.Enum):
        return ", ".join(code(f"{kind.__name__}.{name}") for name in kind.__members__)
    if issubclass(kind, Exception):
        return code(f"class {kind.__name__}({public_base(kind).__name__})")
    if issubclass(kind, Struct) or dataclasses.is_dataclass(kind):
        fields = (x for x in inspect.signature(kind).parameters.values() if x.name[0] != "_")
        return code(f"{kind.__name__}({', '.join(field_text(kind, each) for each in fields)})")
    return code(signature(kind.__name__, kind.__init__)) if kind.__name__ in FIRST else ""


def public_base(error: type) -> type:
    return next((x for x in error.__mro__[1:] if x.__name__ in etcdpilot.__all__), Exception)


def field_text(kind: type, field: inspect.Parameter) -> str:
    default = "" if field.default is field.empty else f" = {field.default!r}"
    return f"{field.name}: {kind.__annotations__[field.name]}{default}"


def members_of(kind: type) -> Iterator[tuple[str, Any]]:
    """List the methods and properties. Those that errors inherit stand only at their base class."""
    base = public_base(kind) if issubclass(kind, Exception) else object
    for name in sorted(dir(kind)):
        member = inspect.getattr_static(kind, name)
        if member is inspect.getattr_static(base, name, None):
            continue
        function = getattr(member, "fget", None) or getattr(member, "__func__", member)
        is_ours = inspect.isfunction(function) and str(function.__module__).startswith("etcdpilot")
        if is_ours and not name.startswith("_") and name not in ("kv", "with_loss"):
            yield name, member if isinstance(member, property) else function


def signature(name: str, function: Any) -> str:
    if isinstance(function, property):
        return f"{name}: {function.fget.__annotations__['return']}"
    found, words = inspect.signature(function), []
    for each in found.parameters.values():
        if each.name in ("self", "cls") or each.kind is each.VAR_KEYWORD:
            continue
        if each.kind is each.KEYWORD_ONLY and "*" not in words:
            words.append("*")
        star = "*" if each.kind is each.VAR_POSITIONAL else ""
        default = "" if each.default is each.empty else f" = {each.default!r}"
        words.append(f"{star}{each.name}: {each.annotation}{default}")
    start = f"{'async ' if inspect.iscoroutinefunction(function) else ''}{name}("
    end = ")" if function.__name__ == "__init__" else f") -> {found.return_annotation}"
    return start + ", ".join(words) + end


def text_of(thing: Any) -> str:
    parts = re.split(r"\n\s*\n", inspect.cleandoc(thing.__doc__ or ""))
    return "\n\n".join(
        block(inspect.cleandoc(f"\n{part}")) if part.startswith(" ") else escape(part)
        for part in parts
    )


def block(text: str) -> str:
    return f"```text\n{text}\n```"
