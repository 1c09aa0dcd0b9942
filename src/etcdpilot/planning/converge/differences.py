"""Describes changes of files for users, as a diff without secrets."""

import difflib
import re
from collections.abc import Iterable
from datetime import datetime

from etcdpilot.model.plans.plans import FileChange, PlanningInput
from etcdpilot.model.spec.files import (
    AuthorityBundle,
    FileObservation,
    FileSpec,
    LeafCertificate,
    ProvidedFile,
    Text,
)
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.planning.checks.certificates import due
from etcdpilot.planning.checks.files import attributes_differ
from etcdpilot.rendering.marker import is_marker, without_last_run

# The cluster token is not a secret (docs/secure/security.md).
SECRET = re.compile(
    r"((?:(?<!cluster[_-])token|password|secret|discovery|ctl_user)[\w-]*=\"?).+", re.IGNORECASE
)  # to the end of the line, because a secret may contain spaces
HIDDEN = r"\1…"


def file_changes(inputs: PlanningInput, steps: Iterable[Step]) -> tuple[FileChange, ...]:
    """One for every file that a step writes, compared with its present content."""
    found: dict[tuple[str, str], FileChange] = {}
    for step in steps:
        if isinstance(step, WriteFiles):
            for member, files in step.files:
                host = inputs.observed.reachable.get(member)
                if host is None:
                    continue
                for file in files:
                    change = change_of(member, file, host, inputs.recorded, inputs.now)
                    found.setdefault((member, file.path), change)
    return tuple(found.values())


def change_of(
    member: str, file: FileSpec, host: HostObservation, recorded: RecordedState, now: datetime
) -> FileChange:
    there = host.file(file.path)
    if there is None:
        return FileChange(member, file.path, "new")
    match file.content:
        case Text(text) if text != there.text:
            also = f", was {attributes(there)}" if attributes_differ(file, there) else ""
            before = without_last_run(there.text) if is_marker(text) else there.text
            return FileChange(member, file.path, f"changed{also}", unified(file.path, before, text))
        case LeafCertificate(spec) if why := due(spec, host.certificate(file.path), recorded, now):
            return FileChange(member, file.path, f"replaces the present certificate, because {why}")
        case ProvidedFile(path) as given if not recorded.given.is_installed(given, there):
            return FileChange(member, file.path, f"changed: {path}")
        case AuthorityBundle() if not attributes_differ(file, there):
            return FileChange(member, file.path, "changed: the trusted CAs")
        case _ if attributes_differ(file, there):
            return FileChange(
                member, file.path, f"was {attributes(there)}, becomes {attributes(file)}"
            )
        case _:
            return FileChange(member, file.path, "replaced")


def attributes(file: FileObservation | FileSpec) -> str:
    return f"{file.mode:04o} {file.owner}".rstrip()


def unified(path: str, before: str, after: str) -> str:
    old, new = (SECRET.sub(HIDDEN, text).splitlines() for text in (before, after))
    lines = list(
        difflib.unified_diff(old, new, f"{path} (on the host)", f"{path} (new)", lineterm="", n=1)
    )
    return "\n".join(lines) or "(a secret value changes)"
