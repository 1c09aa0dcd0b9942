"""The texts of `etcdpilot explain`."""

import click

from etcdpilot.console.advice import shown
from etcdpilot.console.text import columns, terminal_width
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.codes.codes import EXPLANATIONS, PROMISES
from etcdpilot.model.errors import SpecError


def find_code(typed: str) -> str:
    """The code that somebody typed, perhaps as `[i2]` or `tls-3`; SpecError if there is none."""
    name = typed.strip("[]").upper()
    kind, dash, number = name.rpartition("-")
    if dash and number.isdigit():
        name = f"{kind}-{int(number):03}"
    if name not in EXPLANATIONS:
        raise SpecError(
            f"There is no code {typed}.",
            remedy=Remedy("To list all codes:", Command("explain")),
        )
    return name


def explanation_document(name: str) -> dict[str, str | list[str]]:
    found = EXPLANATIONS[name]
    texts = {each: shown(getattr(found, each)) for each in ("title", "meaning", "matters", "todo")}
    return {**texts, "details": list(found.details)}


def list_text() -> str:
    rows = [(name, each.title) for name, each in EXPLANATIONS.items()]
    return columns(("code", "meaning"), rows) + f"\n\nFor details: {shown(Command('explain CODE'))}"


def explanation_text(name: str) -> str:
    found = EXPLANATIONS[name]
    kind = "Rule " if name in PROMISES else ""
    parts = [
        click.style(f"{kind}{name}: {found.title}", bold=True),
        shown(found.meaning),
        f"Why it matters: {found.matters}",
    ]
    if found.todo:
        parts.append(f"What to do: {shown(found.todo)}")
    width = min(terminal_width(), 100)
    paragraphs = [click.wrap_text(part, width) for part in parts]
    if found.details:
        items = (click.wrap_text(each, width, "- ", "  ") for each in found.details)
        paragraphs.append("\n".join(items))
    return "\n\n".join(paragraphs)
