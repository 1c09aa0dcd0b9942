"""Explains pydantic's errors: what is wrong, and what to write instead."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, get_args

from pydantic import BaseModel

from etcdpilot.clusterfile import schema
from etcdpilot.clusterfile.fields import shown
from etcdpilot.clusterfile.file_problems import Path, did_you_mean, path_text
from etcdpilot.clusterfile.written_settings import MAY_BE_SECRET

# Keys that users often write in the wrong place, and where they belong.
ELSEWHERE = {
    "tls.cert": "tls.files.server-cert",
    "paths.tls": "tls.directory",
    "paths.env-file": "service.env-file",
    "members.port": "client-port or peer-port",
    "members.ip": "host or address",
    "members.url": "advertise-peer-urls",
    "members.user": "ssh.user",
    "members.data-dir": "paths.data",
    "members.version": "etcd.version, which all members share",
    "hosts.user": "hosts.ssh.user",
    "hosts.port": "hosts.ssh.port",
    "hosts.identity": "hosts.ssh.identity",
    "hosts.data": "hosts.paths.data",
    "hosts.data-dir": "hosts.paths.data",
    "version": "etcd.version",
    "options": "etcd.options",
    "source": "etcd.source",
    "ssh": "hosts.ssh",
    "paths": "hosts.paths",
    "service": "hosts.service",
    "discovery": "bootstrap.discovery",
    "dns": "bootstrap.dns",
    "nodes": "members",
    "cluster": "name",
}
EXPECTED = {
    "string_type": "one value",
    "list_type": "a list, with `- ` in front of each item",
    "bool_type": "true or false",
    "int_type": "a number",
} | dict.fromkeys(
    ("dict_type", "model_type", "model_attributes_type"), "a mapping of keys to values"
)


def explain_errors(errors: Iterable[Mapping[str, Any]]) -> Iterator[tuple[Path, str]]:
    for error in errors:
        path = tuple(part for part in error["loc"] if part != "[key]")
        yield path, explain_error(error, path)


def explain_error(error: Mapping[str, Any], path: Path) -> str:
    context = error.get("ctx") or {}
    match error["type"]:
        case "missing":
            return f"is missing{described(path)}"
        case "extra_forbidden":
            return unknown_key(path)
        case "value_error" if path[-1:] == ("password-file",):
            return "is not a path; write the password into a file, and name that file here"
        case "value_error":
            return str(context["error"])
        case "literal_error":
            return not_one_of(error, context)
        case kind if kind in EXPECTED and is_secret_text(error, path):
            return f"should be {EXPECTED[kind]}, not one value"
        case kind if kind in EXPECTED:
            return f"should be {EXPECTED[kind]}{not_a(error)}"
        case "too_short":
            return "is empty; it needs at least one item"
        case _:
            return str(error["msg"])


def is_secret_text(error: Mapping[str, Any], path: Path) -> bool:
    """Tell whether the wrong value must not be repeated: the timer sends these errors to people."""
    return isinstance(error["input"], str) and bool(MAY_BE_SECRET.match(path_text(path)))


def described(path: Path) -> str:
    field = keys_at(path[:-1]).get(str(path[-1]))
    text = field and field.description
    return f": {text[0].lower()}{text[1:]}" if text else ""


def unknown_key(path: Path) -> str:
    key, known = str(path[-1]), keys_at(path[:-1])
    parent = next((str(part) for part in reversed(path[:-1]) if not isinstance(part, int)), "")
    if place := ELSEWHERE.get(f"{parent}.{key}" if parent else key):
        return f"is not a key here; use {place}"
    return f"is not a key here.{did_you_mean(key, known) or ' Known: ' + ', '.join(known) + '.'}"


def not_one_of(error: Mapping[str, Any], context: Mapping[str, Any]) -> str:
    choices = re.findall(r"'([^']*)'", context["expected"])
    given, known = error["input"], ", ".join(choices)
    if not isinstance(given, str):
        return f"a list or mapping is not one of {known}."
    return f"{shown(given)} is not one of {known}.{did_you_mean(given, choices)}"


def not_a(error: Mapping[str, Any]) -> str:
    match error["input"]:
        case dict():
            return ", not a mapping"
        case list():
            return ", not a list"
        case None:
            return ", but it is empty"
        case str(text):
            return f", not {shown(text)}"
        case _:
            return ""


def keys_of(model: type[BaseModel] | None) -> dict[str, Any]:
    fields = model.model_fields if model else {}
    return {field.alias or name: field for name, field in fields.items()}


def keys_at(path: Path) -> dict[str, Any]:
    """The fields of the section at a path, by their keys. Empty if it is no section."""
    keys = keys_of(schema.ClusterFile)
    for part in path:
        if isinstance(part, str):
            keys = keys_of(section_in(keys[part].annotation)) if part in keys else {}
    return keys


def section_in(annotation: Any) -> type[BaseModel] | None:
    """The model in an annotation such as `list[Member]` or `Annotated[Source, …] | None`."""
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return annotation
    return next((found for inner in get_args(annotation) if (found := section_in(inner))), None)
