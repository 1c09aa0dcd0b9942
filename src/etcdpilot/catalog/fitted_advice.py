"""Fits the advice of an entry to its message: to the program that a log comes from, and to a wrong
option or value."""

import re
from collections.abc import Mapping
from contextlib import suppress
from copy import replace

from msgspec import Struct, field

from etcdpilot.catalog.lookup import CatalogEntry, Match, parse_advice, read_tables
from etcdpilot.model.advice import Act, Advice, Command, Remedy
from etcdpilot.model.etcd.etcd_option_table import Option, OptionKind
from etcdpilot.model.etcd.etcd_options import BY_NAME, describe_absence, nearest
from etcdpilot.model.etcd.etcd_values import check_value
from etcdpilot.model.etcd.versions import Version

CAUSED_ELSEWHERE = ("no-answer", "waiting", "unknown-lines")
NEEDS_ACCESS = re.compile(r"`etcdpilot (?!explain|pki check|backup verify)")

NEWEST = Version(3, 999, 0)
# A cluster file takes these with a unit, but etcd itself does not.
UNITS = (OptionKind.BYTES, OptionKind.MEGABYTES, OptionKind.MILLISECONDS, OptionKind.SECONDS)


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


def right_value(match: Match) -> str:
    """Return whole sentences, or nothing."""
    options = [BY_NAME[name] for name in match.options]
    if match.entry.id == "unknown-flag":
        return right_name(match.values[0])
    if match.entry.id not in ("invalid-value", "no-value", "yaml-type"):
        choices = (
            each for each in options if each.choices and match.entry.cure == "correct-option"
        )
        return " ".join(f"`{each.name}` takes {form_of(each)}." for each in choices)
    if not options or options[0].name == "config-file":
        return ""
    option = options[0]
    form = form_of(option, in_file=match.entry.id == "yaml-type")
    if match.entry.id == "invalid-value":
        with suppress(ValueError):
            right = check_value(option, match.values[0], NEWEST)
            form += f": write {right}" if right != match.values[0] else ""
    return f"`{option.name}` takes {form}."


def form_of(option: Option, *, in_file: bool = False) -> str:
    if option.choices:
        return "one of " + ", ".join(re.sub(r"[@!]\S+", "", option.choices).split())
    if option.kind in UNITS:
        return f"a plain number of {option.kind.name.lower()}"
    if option.kind is OptionKind.URLS:
        return "URLs of the form http://10.0.0.1:2379, in one text with commas and no spaces"
    if in_file and option.kind is OptionKind.DURATION:
        return "a plain number of nanoseconds"
    if in_file and option.name in ("log-outputs", "cipher-suites"):
        return "a list in brackets"
    is_text = option.kind in (OptionKind.RETENTION, OptionKind.TEXT)
    return str(option.kind.value) + (", in quotes" if in_file and is_text else "")


def right_name(name: str) -> str:
    known, other = BY_NAME.get(name), nearest(name, NEWEST)
    fact = f"It {describe_absence(name, NEWEST)}." if known and (known.since or known.until) else ""
    return f"{fact} Did you mean `{other}`?".strip() if other and other != name else fact
