"""Writes what `COMMAND --help` shows. `help COMMAND` has all paragraphs, and all options."""

from __future__ import annotations

from inspect import cleandoc

import click

from etcdpilot.console.groups import spelling_of

SCREEN_LINES = 24
SHARED_NAMES = ("own_", "external_")  # see `console.invocation`
SHARED_OPTIONS = (
    *("--diff", "--verbose", "--timeout", "--help"),
    *("--store", "--decrypt-with", "--without-signature", "--lineage", "--cluster"),
)


def short_help(ctx: click.Context) -> str:
    """Leave out all but the first paragraph if the page would not fit a screen."""
    description = cleandoc(ctx.command.help or "")
    page = page_with(description, ctx)
    if len(page.splitlines()) <= SCREEN_LINES:
        return page
    return page_with(description.partition("\n\n")[0], ctx)


def page_with(description: str, ctx: click.Context) -> str:
    own: list[tuple[str, str]] = []
    shared: list[str] = []
    for option in ctx.command.get_params(ctx):
        record = option.get_help_record(ctx) if isinstance(option, click.Option) else None
        if record and is_shared(option):
            shared.append(spelling_of(option))
        elif record:
            own.append((record[0].replace("INTEGER RANGE", "N"), record[1]))
    formatter = ctx.make_formatter()
    ctx.command.format_usage(ctx, formatter)
    formatter.write_paragraph()
    with formatter.indentation():
        formatter.write_text(description)
    if own:
        with formatter.section("Options"):
            formatter.write_dl(own, col_max=22)
    formatter.write_paragraph()
    formatter.write_text(f"Shared options: {' '.join(shared)}")
    program = ctx.find_root().command_path
    formatter.write_text(f"More: {program} help{ctx.command_path.removeprefix(program)}")
    return formatter.getvalue().rstrip("\n")


def is_shared(option: click.Parameter) -> bool:
    return (option.name or "").startswith(SHARED_NAMES) or spelling_of(option) in SHARED_OPTIONS
