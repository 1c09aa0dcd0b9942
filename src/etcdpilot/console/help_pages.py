"""Writes what `COMMAND --help` shows. `help COMMAND` has all paragraphs, and all options."""

import re
from importlib.resources import files
from inspect import cleandoc

import click

from etcdpilot.console.groups import spelling_of

EXAMPLES = files("etcdpilot.console") / "examples.txt"
SCREEN_LINES = 40
SHARED_NAMES = ("own_", "external_")  # see `console.selecting.invocation`
SELECTORS = {
    "own_file": "-f/--file FILE",
    "external_hosts": "{} HOST…",
    "external_endpoints": "{} URL",
    "external_pods": "{} NAME",
}
SHARED_OPTIONS = (
    *("--diff", "--verbose", "--timeout", "--help"),
    *("--store", "--decrypt-with", "--without-signature", "--lineage", "--cluster"),
)


def examples_of(ctx: click.Context) -> list[str]:
    name = ctx.command_path.removeprefix(ctx.find_root().command_path)
    lines = EXAMPLES.read_text("utf-8").splitlines()
    return [line for line in lines if f"{line} ".startswith(f"etcdpilot{name} ")]


def examples_text(ctx: click.Context) -> str:
    examples = examples_of(ctx)
    return "\n  ".join(["\nExamples:", *examples]) if examples else ""


def short_help(ctx: click.Context) -> str:
    """Return the fullest page that fits a screen, or else the brief one."""
    description = cleandoc(ctx.command.help or "")
    summary = description.partition("\n\n")[0]
    brief = page_with(summary, ctx, is_brief=True)
    pages = (page_with(description, ctx), page_with(summary, ctx), brief)
    fitting = (page for page in pages if len(page.splitlines()) <= SCREEN_LINES)
    return next(fitting, brief)


def page_with(description: str, ctx: click.Context, *, is_brief: bool = False) -> str:
    """A brief page has one sentence for each option."""
    own: list[tuple[str, str]] = []
    selectors: list[str] = []
    shared: list[str] = []
    for option in ctx.command.get_params(ctx):
        record = option.get_help_record(ctx) if isinstance(option, click.Option) else None
        if option.name in SELECTORS:
            selectors.append(SELECTORS[option.name].format(spelling_of(option)))
        elif record and is_shared(option):
            shared.append(spelling_of(option))
        elif record:
            text = re.split(r"(?<=\.) ", record[1])[0] if is_brief else record[1]
            own.append((record[0].replace("INTEGER RANGE", "N"), text))
    formatter = ctx.make_formatter()
    ctx.command.format_usage(ctx, formatter)
    formatter.write_paragraph()
    with formatter.indentation():
        formatter.write_text(description)
    formatter.write(examples_text(ctx) + "\n")
    if own:
        with formatter.section("Options"):
            formatter.write_dl(own, col_max=22)
    formatter.write_paragraph()
    if selectors:
        formatter.write_text(f"Cluster options: {' | '.join(selectors)}")
    formatter.write_text(f"Shared options: {' '.join(shared)}")
    program = ctx.find_root().command_path
    formatter.write_text(f"All options: {program} help{ctx.command_path.removeprefix(program)}")
    return formatter.getvalue().rstrip("\n")


def is_shared(option: click.Parameter) -> bool:
    return (option.name or "").startswith(SHARED_NAMES) or spelling_of(option) in SHARED_OPTIONS
