"""Finds all files that the cluster file names and this machine lacks, to list them at once."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.files.misplaced_secrets import is_plainly_path
from etcdpilot.files.user_files import folder_of
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import LOCAL_FILES_MISSING
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.findings import Finding
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.local_files import LocalFile, local_files
from etcdpilot.model.units import plural
from etcdpilot.state.schedules import is_gone

if TYPE_CHECKING:
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.workflows.context.cluster import Cluster

SUBJECT = "this machine"
REMEDY = "Bring each file to this machine, with mode 0600 if it has a secret. Or correct its path in the cluster file."


def missing_files(wanted: ClusterSpec) -> tuple[LocalFile, ...]:
    if wanted.is_from_resource:  # its paths are those of the operator's pod
        return ()
    return tuple(file for file in local_files(wanted) if is_gone(file.path))


def missing_files_finding(wanted: ClusterSpec, missing: Sequence[LocalFile]) -> Finding:
    what = f"This machine lacks {plural(len(missing), 'file')} that the cluster file names."
    folder = folder_of(Path(wanted.file.path)) if wanted.file else None
    lines = "\n".join(line_of(file, folder) for file in missing)
    return Finding.warning(LOCAL_FILES_MISSING, SUBJECT, what, lines, REMEDY)


def line_of(file: LocalFile, folder: Path | None) -> str:
    if file.may_be_secret and not is_plainly_path(Path(file.path), folder):
        return f"- the file in `{file.key}`: needed {file.need.value}"
    return f"- {file.path} (`{file.key}`): needed {file.need.value}"


def missing_files_text(wanted: ClusterSpec) -> Advice:
    """Word the list for a command that is not `doctor`. It is empty if nothing is missing."""
    missing = missing_files(wanted)
    if not missing:
        return ""
    finding = missing_files_finding(wanted, missing)
    return Remedy(finding.what, finding.why, finding.remedy)


def with_missing_files(diagnosis: Diagnosis, wanted: ClusterSpec) -> Diagnosis:
    """Add the finding to a finished diagnosis, so that it keeps no repair from succeeding."""
    missing = missing_files(wanted)
    if not missing:
        return diagnosis
    findings = [*diagnosis.findings]
    finding = missing_files_finding(wanted, missing)
    milder = (n for n, each in enumerate(findings) if each.severity.rank >= finding.severity.rank)
    findings.insert(next(milder, len(findings)), finding)
    return replace(diagnosis, findings=tuple(findings))


@contextmanager
def naming_missing_files(wanted: ClusterSpec) -> Iterator[None]:
    """Add the list to an error in the block, which can name only the first of these files."""
    try:
        yield
    except EtcdpilotError as error:
        if text := missing_files_text(wanted):
            error.advice = Remedy(error.advice, text)
        raise


def missing_state_text(chosen: Cluster) -> Advice:
    """Say how the state gets here, for a look that could not ask the hosts whose they are."""
    backup = chosen.wanted.backup
    taking_over = Remedy(
        "Or take it from the newest backup, with the recovery key:",
        Command("state take-over --decrypt-with FILE"),
    )
    return Remedy(
        f"! There is no state of {chosen.wanted.name} in {chosen.places.whole}. If another machine has built the "
        "cluster, import its state:",
        Command("state import FILE"),
        taking_over if backup and backup.recovery_key else "",
        missing_files_text(chosen.wanted),
    )
