"""Writes the reference pages from the program itself: commands, cluster file, environment
variables, exit codes, and what the messages mean."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import click

from docs.generate.input_limits import INNER_LIMITS, INPUT_LIMITS
from docs.generate.markdown import code, escape, table
from docs.generate.python_reference import python_page
from docs.generate.texts import EXIT_CODES, TROUBLESHOOTING, VARIABLES
from etcdpilot.catalog.entry import CatalogEntry, MessageKind, entries
from etcdpilot.cli.main import main
from etcdpilot.clusterfile.schema_document import json_schema
from etcdpilot.console.help_pages import examples_text
from etcdpilot.features.lint.command import PATIENCE
from etcdpilot.model.advice import Advice, Remedy, conditions_of
from etcdpilot.model.codes.codes import FINDINGS, PROMISES, Explanation
from etcdpilot.model.codes.diagnosis_codes import DIAGNOSES
from etcdpilot.model.codes.lint_codes import LINT_FINDINGS
from etcdpilot.model.codes.refusal_codes import REFUSALS
from etcdpilot.model.inputs import INPUT_KINDS

Schema = dict[str, Any]
MESSAGE_KINDS = {
    MessageKind.FAILURE: "A member does not work",
    MessageKind.WARNING: "Warnings",
    MessageKind.CLIENT: "Errors of clients",
}


def write_reference(folder: Path) -> None:
    """Write every page into `folder`. Pages that are up to date are not written again, so that
    Sphinx does not read them again."""
    folder.mkdir(exist_ok=True)
    for name, write in PAGE_WRITERS.items():
        text = write()
        path = folder / name
        if not path.exists() or path.read_text() != text:
            path.write_text(text)


# Commands


def all_commands() -> Iterator[tuple[str, click.Command, click.Context]]:
    """Every command with its full name, in the order of `--help`."""
    yield from commands_below(main, click.Context(main, info_name="etcdpilot"))


def commands_below(
    command: click.Command, context: click.Context
) -> Iterator[tuple[str, click.Command, click.Context]]:
    yield context.command_path, command, context
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            inner = command.get_command(context, name)
            if inner is not None and not inner.hidden:
                yield from commands_below(
                    inner, click.Context(inner, info_name=name, parent=context)
                )


def commands_page() -> str:
    parts = [
        "# Commands",
        "`etcdpilot help COMMAND` prints the same texts, and `--help` a short form.",
    ]
    for name, command, context in all_commands():
        depth = 2 if name.count(" ") < 2 else 3
        title = "Common options" if command is main else name
        parts.append(f"{'#' * depth} {title}")
        parts += command_text(command, context)
    return "\n\n".join(parts) + "\n"


def command_text(command: click.Command, context: click.Context) -> Iterator[str]:
    if not isinstance(command, click.Group):
        usage = " ".join([context.command_path, *command.collect_usage_pieces(context)])
        yield f"```text\n{usage}\n{examples_text(context)}\n```"
    if command is main:
        yield "They can be written before the command or after it."
    else:
        yield paragraphs(command.help or "")
    rows = [
        (code(names), escape(text))
        for option in documented_options(command)
        if (record := option.get_help_record(context))
        for names, text in [record]
    ]
    if rows:
        yield table(("Option", "Meaning"), rows)


COMMON = {name for option in main.params for name in option.opts}


def documented_options(command: click.Command) -> list[click.Option]:
    """The options in the section of a command. Options that every command has are listed only once,
    at the top of the page."""
    return [
        option
        for option in command.params
        if isinstance(option, click.Option)
        and not option.hidden
        and (command is main or not COMMON.intersection(option.opts))
    ]


def paragraphs(help_text: str) -> str:
    """click keeps the line breaks of a paragraph that begins with \\b, and joins the lines of all
    others."""
    texts = []
    for part in re.split(r"\n\s*\n", help_text.replace("\f", "").strip()):
        if part.lstrip().startswith("\b"):
            texts.append(f"```text\n{part.replace(chr(8), '').strip(chr(10))}\n```")
        else:
            texts.append(escape(" ".join(part.split())))
    return "\n\n".join(texts)


# The cluster file


def cluster_file_page(schema: Schema) -> str:
    """One table for the top level, and one for every section in it."""
    places = section_places(schema)
    parts = [
        "# Cluster file keys",
        "Only `name` and `members` are required. For a cluster that somebody else manages, write "
        "`name`, `hosts.kind` and `access` instead. How to write the file: "
        "[The cluster file](../deploy/hosts.md#the-cluster-file). `etcdpilot schema` prints the JSON schema, "
        "with which editors complete and check the file.",
    ]
    for name, path in places.items():
        section = schema["$defs"][name] if name else schema
        parts.append(f"## {path or 'Top level'}")
        if path and section.get("description"):
            parts.append(escape(section["description"]))
        rows = [
            (code(key), type_text(value), default_text(value), meaning(value, places))
            for key, value in section["properties"].items()
        ]
        parts.append(table(("Key", "Type", "Default", "Meaning"), rows))
    return "\n\n".join(parts) + "\n"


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
    link = f"See [{path}](#{path.replace('.', '')})." if path else ""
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
    for each in (value, value.get("items", {}), *value.get("anyOf", ())):
        if "$ref" in each:
            return str(each["$ref"]).rpartition("/")[2]
    return ""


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


# Environment variables and exit codes


def environment_page() -> str:
    parts = ["# Environment variables and exit codes", "## Environment variables"]
    parts.append(table(("Variable", "Meaning"), [(code(k), v) for k, v in VARIABLES.items()]))
    parts.append("## Exit codes")
    parts.append(table(("Code", "Meaning"), [(str(k), v) for k, v in EXIT_CODES.items()]))
    return "\n\n".join(parts) + "\n"


# What messages mean


def input_limits_page() -> str:
    rows = [
        (kind.noun, kind.given_as, kind.largest_text, f"{kind.deepest} levels" * bool(kind.deepest))
        for kind in INPUT_KINDS
    ]
    return INPUT_LIMITS.format(
        files=table(("input", "given as", "size", "nesting"), rows),
        patience=PATIENCE,
        within=table(("what", "limit"), [(what, f"{most:,}") for what, most in INNER_LIMITS]),
    )


def codes_page() -> str:
    parts = [
        "# Codes in messages",
        "Some messages have a code, such as `[I2]` or `TLS-003`. `etcdpilot explain CODE` prints "
        "the same texts.",
        "## Members, data and hosts",
    ]
    parts += [code_text(name, each) for name, each in DIAGNOSES.items()]
    parts.append("## Certificates and DNS")
    parts += [code_text(name, each) for name, each in FINDINGS.items()]
    parts.append("## Files written by hand")
    parts += [code_text(name, each) for name, each in LINT_FINDINGS.items()]
    parts.append("## Changes that were refused")
    parts.append(
        "Each title is a rule. etcdpilot refused a change because it would have broken this rule."
    )
    parts += [code_text(name, each) for name, each in PROMISES.items() if each.todo]
    parts.append("## Other refusals")
    parts.append("With `-o json`, every refusal has a `code`: one of those above, or one of these.")
    parts += [code_text(name, each) for name, each in REFUSALS.items()]
    return "\n\n".join(parts) + "\n"


def todo_text(todo: Advice) -> str:
    acts = (each.act for each in Remedy(todo).actions)
    return escape(" ".join([str(todo), *conditions_of(*acts)]))


def code_text(name: str, found: Explanation) -> str:
    texts = [
        f"### {name}: {escape(found.title)}",
        f"{escape(str(found.meaning))} {escape(found.matters)}",
    ]
    items = ["\n".join(f"- {escape(each)}" for each in found.details)] if found.details else []
    return "\n\n".join([*texts, f"**What to do:** {todo_text(found.todo)}", *items])


def troubleshooting_page() -> str:
    """List the catalogue, with one row for each piece of advice."""
    sections = [TROUBLESHOOTING]
    for kind, title in MESSAGE_KINDS.items():
        by_advice: dict[str, list[str]] = {}
        for entry in entries().values():
            if entry.kind is kind and entry.ranked_phrases:
                by_advice.setdefault(todo_text(entry.todo), []).append(message_line(entry))
        rows = [("<br>".join(lines), todo) for todo, lines in by_advice.items()]
        sections += [f"## {title}", table(("Message", "What to do"), rows)]
    return "\n\n".join(sections) + "\n"


def message_line(entry: CatalogEntry) -> str:
    phrase = re.sub(r"\{…?\}", "…", entry.ranked_phrases[0][1]).strip("$: ")
    return f"{code(phrase)}: {escape(entry.meaning.format('…', '…'))}"


# The generated pages of docs/reference. The others there are written by hand.
PAGE_WRITERS: dict[str, Callable[[], str]] = {
    "commands.md": commands_page,
    "cluster-file.md": lambda: cluster_file_page(json_schema()),
    "environment.md": environment_page,
    "input-limits.md": input_limits_page,
    "python.md": python_page,
    "codes.md": codes_page,
    "troubleshooting.md": troubleshooting_page,
}
