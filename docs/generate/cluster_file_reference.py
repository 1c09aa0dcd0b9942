"""Writes the reference of the cluster file from its JSON schema."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from docs.generate.markdown import anchor, code, escape, heading_link, table

Schema = dict[str, Any]
KeyRow = tuple[str, str, str, str]  # the key, its type, its default and its meaning

INTRODUCTION = """\
# Cluster file keys

Only `name` and `members` are required. For a cluster that somebody else manages, write `name`, `hosts.kind` and `access`
instead. How to write the file: [The cluster file](../deploy/hosts.md#the-cluster-file). `etcdpilot schema` prints the JSON
schema, with which editors complete and check the file."""
FEWEST_SHARED_KEYS = 3  # fewer are quicker to read again than to look up


def cluster_file_page(schema: Schema) -> str:
    """One table for the top level, and one for every section in it."""
    places = section_places(schema)
    parts = [INTRODUCTION]
    earlier: dict[str, list[KeyRow]] = {}
    for name, path in places.items():
        section = schema["$defs"][name] if name else schema
        title = path or "Top level"
        parts.append(f"## {title}")
        if path and section.get("description"):
            parts.append(escape(section["description"]))
        rows = [
            (code(key), type_text(value), default_text(value), meaning(value, places))
            for key, value in section["properties"].items()
            if not is_only_a_section(value)
        ]
        parts += key_texts(rows, earlier)
        earlier[title] = rows
        if links := section_links(section, places):
            parts.append(f"Sections: {', '.join(links)}.")
    return "\n\n".join(parts) + "\n"


def key_texts(rows: list[KeyRow], earlier: dict[str, list[KeyRow]]) -> Iterator[str]:
    """Explain the keys of a section. Those that an earlier section has explained are only named."""
    references = []
    for title, explained in earlier.items():
        shared = [row for row in rows if row in explained]
        if len(shared) >= FEWEST_SHARED_KEYS:
            keys = ", ".join(key for key, *_ in shared)
            references.append(f"Keys that are explained under {heading_link(title)}: {keys}.")
            rows = [row for row in rows if row not in shared]
    if any(default for _, _, default, _ in rows):
        yield table(("Key", "Type", "Default", "Meaning"), rows)
    elif rows:
        yield table(("Key", "Type", "Meaning"), [(key, kind, text) for key, kind, _, text in rows])
    yield from references


def is_only_a_section(value: Schema) -> bool:
    """Tell whether a row would say no more than a link to the section."""
    return type_text(value) == "section" and not (value.get("description") or default_text(value))


def section_links(section: Schema, places: dict[str, str]) -> list[str]:
    return [
        f"[{code(key)}](#{anchor(places[section_name(value)])})"
        for key, value in section["properties"].items()
        if is_only_a_section(value)
    ]


def section_places(schema: Schema) -> dict[str, str]:
    """The key under which each section is described, such as `hosts.ssh`. Members also have some of
    the sections in `hosts`."""
    places = {"": ""}
    waiting = [("", schema)]
    while waiting:
        path, section = waiting.pop(0)
        inner = []
        for key, value in section["properties"].items():
            name = section_name(value)
            if name and name not in places:
                places[name] = f"{path}.{key}".lstrip(".")
                inner.append((places[name], schema["$defs"][name]))
        waiting[:0] = inner
    return dict(sorted(places.items(), key=lambda place: place[1]))


def meaning(value: Schema, places: dict[str, str]) -> str:
    path = places.get(section_name(value), "")
    link = f"See {heading_link(path)}." if path else ""
    return " ".join(part for part in (escape(value.get("description", "")), link) if part)


def default_text(value: Schema) -> str:
    default = value.get("default", "")
    return (
        code(str(default).lower() if isinstance(default, bool) else str(default))
        if default != ""
        else ""
    )


def section_name(value: Schema) -> str:
    """The section that a key contains. Empty for a plain value."""
    if "$ref" in value:
        return str(value["$ref"]).rpartition("/")[2]
    inner = [value["items"]] if "items" in value else value.get("anyOf", [])
    return next(filter(None, map(section_name, inner)), "")


def type_text(value: Schema) -> str:
    if "anyOf" in value:
        return " or ".join(type_text(each) for each in value["anyOf"])
    if "$ref" in value:
        return "section"
    if "enum" in value:
        return ", ".join(code(str(each)) for each in value["enum"])
    if "const" in value:
        return code(str(value["const"]))
    match value.get("type"):
        case "array":
            inner = type_text(value.get("items", {}))
            if inner.startswith("`"):  # the allowed values
                return f"list of {inner}"
            return f"list of {inner}s"
        case "object":
            return "map"
        case list() as kinds:
            return " or ".join(kind for kind in kinds if kind != "array")
        case kind:
            return str(kind)
