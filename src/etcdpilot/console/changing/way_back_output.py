"""Prints the commands that lead back to replaced data."""

from collections.abc import Sequence
from typing import Any

from etcdpilot.console.shown_advice import selection
from etcdpilot.console.text import indented
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.reports.way_back import WayBack, advice_for
from etcdpilot.model.selection import Selection


def way_back_text(ways: Sequence[WayBack]) -> str:
    """Say which command undoes a change."""
    return "\n".join(indented("", advice_for(ways))) if ways else ""


def way_back_document(way: WayBack, cluster: Selection | None = None) -> dict[str, Any]:
    """Return the JSON of one way back: its copy, each of its commands, and its whole text."""
    selected = cluster or selection()
    commands: dict[str, Command | None]
    commands = {"restore": way.restore, "missing_keys": way.missing_keys, "compare": way.compare}
    commands["undo"] = way.undo
    document: dict[str, Any] = {"copy": way.copy.name, "name": way.undo and way.undo.arguments[0]}
    for name, command in commands.items():
        document[name] = command and remedy_fields(Remedy(command), selected)["commands"][0]
    return document | remedy_fields(way.remedy, selected)
