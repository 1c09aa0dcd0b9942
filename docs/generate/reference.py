"""Writes the reference pages from the program itself: commands, cluster file, environment
variables, exit codes, and what the messages mean."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from docs.generate.cluster_file_reference import cluster_file_page
from docs.generate.command_reference import commands_page
from docs.generate.input_limits import INNER_LIMITS, INPUT_LIMITS
from docs.generate.markdown import code, table
from docs.generate.message_reference import codes_page
from docs.generate.python_reference import python_page
from docs.generate.texts import EXIT_CODES, VARIABLES
from etcdpilot.clusterfile.schema_document import json_schema
from etcdpilot.features.lint.command import PATIENCE
from etcdpilot.model.inputs import INPUT_KINDS


def write_reference(folder: Path) -> None:
    """Write every page into `folder`. Pages that are up to date are not written again, so that
    Sphinx does not read them again."""
    folder.mkdir(exist_ok=True)
    for name, write in PAGE_WRITERS.items():
        text = write()
        path = folder / name
        if not path.exists() or path.read_text() != text:
            path.write_text(text)


def environment_page() -> str:
    parts = ["# Environment variables and exit codes", "## Environment variables"]
    parts.append(table(("Variable", "Meaning"), [(code(k), v) for k, v in VARIABLES.items()]))
    parts.append("## Exit codes")
    parts.append(table(("Code", "Meaning"), [(str(k), v) for k, v in EXIT_CODES.items()]))
    return "\n\n".join(parts) + "\n"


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


# The generated pages of docs/reference. The others there are written by hand.
PAGE_WRITERS: dict[str, Callable[[], str]] = {
    "commands.md": commands_page,
    "cluster-file.md": lambda: cluster_file_page(json_schema()),
    "environment.md": environment_page,
    "input-limits.md": input_limits_page,
    "python.md": python_page,
    "codes.md": codes_page,
}
