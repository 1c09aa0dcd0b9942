"""Finds the directives of a unit that keep its member down, and advises how to change them."""

import re
from collections.abc import Collection
from typing import NamedTuple

from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.libs.systemd_failures import ServiceFailure, failures
from etcdpilot.libs.systemd_files import unit_settings
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.facts import Fix
from etcdpilot.model.reports.starts import Crash, StartEvidence

LISTS = ("EnvironmentFile", "ReadWritePaths")  # a further line adds to them; an empty one resets
DROP_IN = "/etc/systemd/system/{}.d/zz-{}.conf"  # systemd reads them in the order of their names


class Directive(NamedTuple):
    path: str
    section: str
    line: re.Match[str]  # with the groups `name` and `value`

    def __str__(self) -> str:
        """Leave out the arguments of commands and all credentials, which may be secret."""
        name, value = self.line["name"], " ".join(self.line["value"].split())
        value = value.partition(" ")[0] if name.startswith("Exec") else value
        return f"`{name}={'…' if 'Credential' in name else value}` in {self.path}"


def directives(examination: StartEvidence, names: Collection[str]) -> list[Directive]:
    """List the lines in force with these names: by name, and the last one first."""
    by_name: dict[str, list[Directive]] = {name: [] for name in names}
    for path, text in examination.unit.files:
        for section, line in unit_settings(text):
            lines = by_name.get(line["name"], [])
            lines.insert(0, Directive(path, section, line))
            if line["value"].strip() in ("", "no", "false", "infinity"):
                lines.clear()
    return [each for lines in by_name.values() for each in lines]


def failure_of(crash: Crash) -> ServiceFailure:
    return (failures() | failures("symptoms"))[crash.failure]


def suspects(crash: Crash, examination: StartEvidence) -> list[Directive]:
    """List the directives that can cause a failure. If the log names the values of some, only
    those count."""
    names = [*failure_of(crash).directives]
    lines = directives(examination, [*names, "TimeoutSec"] if crash.failure == "timeout" else names)
    words = " ".join((crash.line, *examination.unit.unmet))
    named = [x for x in lines if any(y.lstrip("-") in words for y in x.line["value"].split())]
    if crash.failure in ("hidden", "read-only"):
        return [x for x in lines if "/" not in x.line["value"] or x in named]
    return [each for each in named if re.search("[/.]", each.line["value"])] or lines


def set_directive(
    examination: StartEvidence,
    name: str,
    value: str,
    old: Directive | None,
    *,
    is_guess: bool = False,
) -> Fix:
    """Replace the `old` line, or remove it for an empty value. The files of a package stay as
    they are, so they get a drop-in."""
    new = f"{name}={value}\n"
    if old and old.path.startswith("/etc/"):
        path, text = old.path, old.line.string
        after = text[: old.line.start()] + (new if value else "") + text[old.line.end() + 1 :]
    else:
        path = DROP_IN.format(
            examination.unit.properties.get("Id") or examination.location.log.unit, name.lower()
        )
        text = dict(examination.unit.files).get(path, "")
        if old and name in LISTS:
            lines = reversed(directives(examination, [name]))
            values = (value if str(x) == str(old) else x.line["value"] for x in lines)
            new = "".join(f"{name}={each}\n" for each in ("", *filter(None, values)))
        after = f"{text}\n[{old.section if old else 'Service'}]\n{new}".lstrip()
    before = dict(examination.unit.files).get(path)
    return Fix(FileEdit(target_of(examination.location), path, before, after, is_guess))
