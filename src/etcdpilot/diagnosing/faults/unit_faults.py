"""Judges what systemd and the files around a member say about its last start."""

import re
import stat
from collections.abc import Collection
from copy import replace
from typing import NamedTuple

from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.libs.systemd_failures import ServiceFailure, failures
from etcdpilot.libs.systemd_files import unit_settings
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.facts import Fix
from etcdpilot.model.reports.starts import (
    BadFile,
    Crash,
    FileState,
    LogReport,
    StartEvidence,
    StartFault,
)
from etcdpilot.model.sentences import listed

# By the directive or option that names a file: what it is called, and how systemd fails for it.
ROLES = {
    "ExecStart": ("binary", "EXEC"),
    "WorkingDirectory": ("WorkingDirectory", "CHDIR"),
    "EnvironmentFile": ("environment file", "environment"),
    "config-file": ("configuration file", None),
    "unit": ("unit file", None),
}
UNNOTICED = Crash("", StartFault.CERTIFICATE)  # etcd starts with an empty CA, or without options

LISTS = ("EnvironmentFile", "ReadWritePaths")  # a further line adds to them; an empty one resets
DROP_IN = "/etc/systemd/system/{}.d/zz-{}.conf"  # systemd reads them in the order of their names


def last_failure(examination: StartEvidence, log: LogReport) -> Crash | None:
    """Return why its last start has failed, or why systemd refuses the next one."""
    unit, ending = examination.unit, examination.unit.ending
    if not examination.runs and ending and ending.failure in ("masked", "bad-setting"):
        return log.crash if log.crash and log.crash.failure == ending.failure else ending
    has_lacked = log.crash is not None and log.crash.failure == "dependency"
    if any(has_lacked or not each.endswith("(inactive)") for each in unit.unmet):
        sentence = f"it requires {listed(unit.unmet)}"
        return Crash("", StartFault.SERVICE, sentence, failure="dependency")
    unlogged = {
        "ExecStart": examination.location.program,
        "WorkingDirectory": examination.location.directory,
    }
    for file in examination.bad_files:
        if examination.runs is False and unlogged.get(file.role) == file.path:
            return Crash("", StartFault.SERVICE, failure=ROLES[file.role][1] or "")
    if log.crash and not has_lacked:
        return log.crash
    if examination.runs and directives(examination, ["PrivateNetwork"]):
        return Crash(
            "", StartFault.SERVICE, failures("symptoms")["network"].sentence, failure="network"
        )
    if examination.runs and files_at_fault(UNNOTICED, examination):
        return UNNOTICED
    if log.was_stopped or log.awaits_quorum:
        return None
    crash = log.killed or ending
    if crash and crash.failure == "signal" and not suspects(crash, examination):
        return (
            crash if unit.restarts > 1 and not examination.runs else None
        )  # once, it was a person
    return crash


def changed_since(crash: Crash, examination: StartEvidence, log: LogReport) -> str:
    """Name a file that has changed since the failure, and may have cured it."""
    since = log.failed_at or log.written
    if not since or not crash.line or crash is examination.unit.ending or crash.fault.spoils_data:
        return ""
    files = [
        each
        for each in examination.used_files
        if stat.S_ISREG(each.mode) or each.path.endswith(".d")
    ]
    if crash.fault is StartFault.PERMISSION or crash.failure == "CHDIR":
        files = [*examination.used_files, *examination.files]
    return next((each.path for each in files if each.changed > since), "")


def files_at_fault(crash: Crash, examination: StartEvidence) -> list[BadFile]:
    """List the bad files that explain a failure. Others may be unused, or be in a container."""
    has_urls = any(name.endswith("-urls") for name in examination.location.options)
    lacks_options = not has_urls and (examination.location.is_data_guessed or crash is UNNOTICED)

    def explains(file: BadFile) -> bool:
        if file.role in ("EnvironmentFile", "config-file", "unit") and lacks_options:
            return True
        if file.role in ROLES:
            return crash.failure == ROLES[file.role][1] or f"{file.path}:" in crash.line
        if crash is UNNOTICED:
            return file.state not in (FileState.MISSING, FileState.DENIED)
        return crash.fault is (StartFault.PERMISSION if file.barrier else StartFault.CERTIFICATE)

    return [
        *{x.barrier or x.path: x for x in reversed(examination.bad_files) if explains(x)}.values()
    ]


def with_culprits(crash: Crash, examination: StartEvidence) -> Crash:
    """Name the files or the directives that cause a failure."""
    if files := files_at_fault(crash, examination):
        parts = (f"its {ROLES.get(x.role, (x.role,))[0]} {x.path} {x.problem}" for x in files)
        fault = StartFault.SERVICE if files[0].role in ROLES else crash.fault
        return replace(crash, fault=fault, sentence=", and ".join(parts))
    if crash.fault is StartFault.PERMISSION and "mkdir default.etcd" in crash.line:
        sentence = f"it gets no `name` and no `data-dir`: its options are missing from {examination.location.where}"
        todo = "Put its options back. In a drop-in, they must follow a line `[Service]`."
        return Crash(crash.line, StartFault.OPTION, sentence, general_todo=todo)
    for symptom in failures("symptoms").values():
        caused = Crash(crash.line, StartFault.SERVICE, symptom.sentence, failure=symptom.name)
        is_disk = symptom.name == "read-only" and examination.is_read_only
        if re.search(symptom.pattern, crash.line) and not is_disk and suspects(caused, examination):
            crash = caused
            break
    if crash.failure == "timeout" and examination.unit.properties.get("Type") == "forking":
        crash = replace(crash, failure="protocol", sentence=failures()["protocol"].sentence)
    if not crash.failure:
        return crash
    lines = suspects(crash, examination)
    if crash.failure in ("EXEC", "core-dump", "bad-setting"):
        lines = [*lines, *directives(examination, ["ExecStart"])]
    names = "; ".join(str(each) for each in lines[:3] if each.path == lines[0].path)
    return replace(crash, sentence=f"{crash.sentence} ({names})") if names else crash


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
