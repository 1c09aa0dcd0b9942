"""Writes the reference of the commands from their help."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator

import click
from msgspec import Struct

from docs.generate.markdown import code, escape, heading_link, table
from etcdpilot.cli.main import main
from etcdpilot.console.help_pages import examples_text

COMMON = "Common options"
INTRODUCTION = f"""\
# Commands

Options that many commands share are explained once, at the top of this page. The section of each command names those that it
takes. `etcdpilot help COMMAND` prints a command with all its options, and `--help` a short form.

## {COMMON}

They can be written before the command or after it. A command takes all of them, unless its section names fewer.
Before the command, `--verbose` and `--timeout` always work."""

# A command that has another meaning for one of these flags explains it in its own table.
SHARED_FLAGS = {
    "Cluster options": (
        *("--endpoints", "--cacert", "--cert", "--key", "--user"),
        *("--host", "--identity", "--accept-new-host-keys"),
        *("--pods", "--context", "--kubeconfig"),
    ),
    "Change options": ("--dry-run", "--diff", "--details", "--yes", "--yes-i-mean"),
    "Backup options": (
        *("--store", "--cluster", "--lineage"),
        *("--decrypt-with", "--without-signature", "--ignore-hash"),
    ),
    "Recovery options": (
        *("--lost", "--without-auth", "--keep-revisions"),
        *("--wal-dir", "--tools-image"),
    ),
}


class OptionRow(Struct, frozen=True):
    flag: str  # `--file`
    usage: str  # `-f, --file FILE`
    meaning: str


def commands_page() -> str:
    commands = [(name, context) for name, command, context in all_commands() if command is not main]
    uses = Counter(row for _, context in commands for row in option_rows(context))
    common = option_rows(click.Context(main))
    shared = {COMMON: [usual_row(row.flag, uses) for row in common]}
    parts = [INTRODUCTION, options_table(common)]
    for title, flags in SHARED_FLAGS.items():
        shared[title] = [usual_row(flag, uses) for flag in flags]
        parts += [f"## {title}", options_table(shared[title])]
    for name, context in commands:
        depth = 2 if name.count(" ") < 2 else 3
        parts.append(f"{'#' * depth} {name}")
        parts += command_text(context, shared)
    return "\n\n".join(parts) + "\n"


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


def documented_options(command: click.Command) -> list[click.Option]:
    return [each for each in command.params if isinstance(each, click.Option) and not each.hidden]


def option_rows(context: click.Context) -> list[OptionRow]:
    rows = []
    for option in documented_options(context.command):
        usage, meaning = option.get_help_record(context)
        flag = max(option.opts, key=len)
        rows.append(OptionRow(flag, usage.replace("INTEGER RANGE", "N"), meaning))
    return rows


def usual_row(flag: str, uses: Counter[OptionRow]) -> OptionRow:
    """Return the meaning that most commands have for a flag."""
    return max((row for row in uses if row.flag == flag), key=uses.__getitem__)


def options_table(rows: list[OptionRow]) -> str:
    return table(("Option", "Meaning"), [(code(x.usage), escape(x.meaning)) for x in rows])


def command_text(context: click.Context, shared: dict[str, list[OptionRow]]) -> Iterator[str]:
    command = context.command
    yield paragraphs(command.help or "")
    if not isinstance(command, click.Group):
        usage = " ".join([context.command_path, *command.collect_usage_pieces(context)])
        yield f"```text\n{usage}\n{examples_text(context)}\n```"
    rows = option_rows(context)
    if own := [row for row in rows if not any(row in group for group in shared.values())]:
        yield options_table(own)
    if not isinstance(command, click.Group) and (lines := list(shared_lines(rows, shared))):
        yield "\n".join(lines)


def shared_lines(rows: list[OptionRow], shared: dict[str, list[OptionRow]]) -> Iterator[str]:
    """Name the shared options of a command, and the common ones only if it lacks some."""
    for title in SHARED_FLAGS:
        if taken := [code(row.flag) for row in shared[title] if row in rows]:
            yield f"- {heading_link(title)}: {', '.join(taken)}"
    flags = {row.flag for row in rows}
    common = [code(row.flag) for row in shared[COMMON] if row.flag in flags]
    if not common:
        yield f"- {heading_link(COMMON)}: none"
    elif len(common) < len(shared[COMMON]):
        yield f"- {heading_link(COMMON)}: only {', '.join(common)}"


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
