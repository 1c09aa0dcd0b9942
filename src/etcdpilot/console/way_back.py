"""Prints the commands that lead back to writes which were given up."""

from collections.abc import Sequence
from typing import Any

from etcdpilot.console.advice import selection
from etcdpilot.console.text import wrapped
from etcdpilot.model.advice import Command, Remedy, remedy_fields
from etcdpilot.model.reports.way_back import WayBack


def way_back_text(ways: Sequence[WayBack]) -> str:
    return "\n".join(wrapped("! ", each.remedy) for each in ways)


def way_back_document(way: WayBack) -> dict[str, Any]:
    return {
        "copy": way.copy.name,
        "restore": command_document(way.restore),
        "missing_keys": command_document(way.missing_keys),
        "compare": command_document(way.compare),
        **remedy_fields(way.remedy, selection()),
    }


def command_document(command: Command | None) -> Any:
    return command and remedy_fields(Remedy(command), selection())["commands"][0]
