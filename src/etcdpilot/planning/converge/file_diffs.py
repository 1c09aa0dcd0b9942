"""Describes changes of files for users, as a diff without secrets."""

import difflib
import re
from collections.abc import Iterable
from datetime import datetime

from etcdpilot.model.plans.plans import FileChange, PlanningInput
from etcdpilot.model.spec.host_files import (
    AuthorityBundle,
    FileObservation,
    FileSpec,
    LeafCertificate,
    ProvidedFile,
    Text,
)
from etcdpilot.model.spec.revocations import RevocationList
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.planning.checks.certificate_needs import due
from etcdpilot.planning.checks.file_differences import attributes_differ
from etcdpilot.rendering.marker import is_marker, without_last_run

# The cluster token is not a secret (docs/secure/security.md).
SECRET = re.compile(
    r"((?:(?<!cluster[_-])token|password|secret|discovery|ctl_user)[\w-]*=\"?).+", re.IGNORECASE
)  # to the end of the line, because a secret may contain spaces
HIDDEN = r"\1…"


def file_changes(inputs: PlanningInput, steps: Iterable[Step]) -> tuple[FileChange, ...]:
    """Describe for each file that the steps write how it differs from the one on the host."""
    changes: dict[tuple[str, str], FileChange] = {}
    for step in steps:
        if isinstance(step, WriteFiles):
            for member, files in step.files:
                host = inputs.observed.reachable.get(member)
                if host is None:
                    continue
                for file in files:
                    change = describe_file_change(member, file, host, inputs.recorded, inputs.now)
                    changes.setdefault((member, file.path), change)
    return tuple(changes.values())


def describe_file_change(
    member: str, file: FileSpec, host: HostObservation, recorded: RecordedState, now: datetime
) -> FileChange:
    """Describe how one wanted file differs from that on the host: in content, mode or owner."""
    on_host = host.file(file.path)
    if on_host is None:
        return FileChange(member, file.path, "new")
    match file.content:
        case Text(text) if text != on_host.text:
            also = f", was {attributes(on_host)}" if attributes_differ(file, on_host) else ""
            before = without_last_run(on_host.text) if is_marker(text) else on_host.text
            return FileChange(member, file.path, f"changed{also}", unified(file.path, before, text))
        case LeafCertificate(spec) if why := due(spec, host.certificate(file.path), recorded, now):
            return FileChange(member, file.path, f"replaces the present certificate, because {why}")
        case ProvidedFile(path) as given if not recorded.given.is_installed(given, on_host):
            return FileChange(member, file.path, f"changed: {path}")
        case AuthorityBundle() if not attributes_differ(file, on_host):
            return FileChange(member, file.path, "changed: the trusted CAs")
        case RevocationList() if not attributes_differ(file, on_host):
            return FileChange(member, file.path, "changed: the revoked certificates")
        case _ if attributes_differ(file, on_host):
            return FileChange(
                member, file.path, f"was {attributes(on_host)}, becomes {attributes(file)}"
            )
        case _:
            return FileChange(member, file.path, "replaced")


def attributes(file: FileObservation | FileSpec) -> str:
    """Format a file's mode and owner, such as `0600 etcd`."""
    return f"{file.mode:04o} {file.owner}".rstrip()


def unified(path: str, before: str, after: str) -> str:
    """Return a unified diff between two texts of a file, with secrets hidden."""
    old, new = (SECRET.sub(HIDDEN, text).splitlines() for text in (before, after))
    lines = list(
        difflib.unified_diff(old, new, f"{path} (on the host)", f"{path} (new)", lineterm="", n=1)
    )
    return "\n".join(lines) or "(a secret value changes)"
