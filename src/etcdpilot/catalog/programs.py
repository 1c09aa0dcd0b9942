"""Fits the advice of an entry to the program that a log comes from."""

import re
from collections.abc import Mapping
from copy import replace

from msgspec import Struct, field

from etcdpilot.catalog.entry import CatalogEntry, parse_advice, read_tables
from etcdpilot.model.advice import Act, Advice, Command, Remedy

CAUSED_ELSEWHERE = ("no-answer", "waiting", "unknown-lines")
NEEDS_ACCESS = re.compile(r"`etcdpilot (?!explain|pki check|backup verify)")


class LoggingProgram(Struct, frozen=True):
    signs: str = ""  # a regular expression
    look: str = ""  # where to look if the log cannot have the cause
    todo: Mapping[str, str] = field(default_factory=dict)  # for these entries or cures
    does: Mapping[str, str] = field(default_factory=dict)  # further acts of those, by entry
    selection: str = "--host HOSTS"
    has_shell: bool = True

    def advice_for(self, entry: CatalogEntry) -> Advice:
        own = (x for names, x in self.todo.items() if {entry.id, entry.cure} & set(names.split()))
        text = next(own, str(entry.todo))
        sentences = re.split(r"(?<=\.) ", text)
        usable = [x for x in sentences if self.has_shell or not NEEDS_ACCESS.search(x)]
        if entry.cure in CAUSED_ELSEWHERE or usable != sentences:
            usable.append(self.look)
        acts = [each.act for each in Remedy(entry.todo).actions]
        acts += (Act[each.upper()] for each in self.does.get(entry.id, "").split())
        return Remedy(parse_advice(" ".join(usable).strip(), *acts)).replacing(self._selecting)

    def _selecting(self, command: Command) -> Command:
        """Name the hosts or the pods, if the command needs more than their API."""
        if command.verb != "repair" and not command.values_of("--host"):
            return command
        return replace(command.without("--host").plus(self.selection), selects=False)


def programs() -> dict[str, LoggingProgram]:
    return {name: LoggingProgram(**keys) for name, keys in read_tables("programs").items()}


def program_of(log: str) -> LoggingProgram:
    return next(
        (each for each in programs().values() if re.search(each.signs, log)), LoggingProgram()
    )
