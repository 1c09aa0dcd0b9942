"""Prints the commands that lead back to writes which were given up."""

from collections.abc import Sequence
from typing import Any

from etcdpilot.console.advice import selection
from etcdpilot.console.text import wrapped
from etcdpilot.model.advice import Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.reports.way_back import WayBack
from etcdpilot.model.selection import Selection


def way_back_text(ways: Sequence[WayBack]) -> str:
    """Say where given-up writes are kept, and which commands bring them back."""
    return "\n".join(wrapped("! ", each.remedy) for each in ways)


def way_back_document(way: WayBack, cluster: Selection | None = None) -> dict[str, Any]:
    """Return the JSON of one way back: its copy, each of its commands, and its whole text."""
    selected = cluster or selection()
    commands = {"restore": way.restore, "missing_keys": way.missing_keys, "compare": way.compare}
    document: dict[str, Any] = {"copy": way.copy.name}
    for name, command in commands.items():
        document[name] = command and remedy_fields(Remedy(command), selected)["commands"][0]
    return document | remedy_fields(way.remedy, selected)
