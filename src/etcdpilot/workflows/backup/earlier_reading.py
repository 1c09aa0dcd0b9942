"""Keeps what a repair has read from one member, for as long as its files keep their stamps."""

from dataclasses import dataclass
from pathlib import Path

from etcdpilot.hosts.data_directory.data_mirror import DataMirror
from etcdpilot.hosts.scripts.file_stamps import are_same
from etcdpilot.libs.salvage.results import Salvage
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import Salvaged
from etcdpilot.model.reports.starts import ListedFile, StartEvidence


@dataclass
class EarlierReading:
    """Caches what a repair has read from one member's data, while its files are unchanged."""

    mirror: DataMirror  # its files on this machine
    evidence: StartEvidence | None = None  # of the diagnosis
    salvage: tuple[Salvage, Salvaged] | None = None
    salvaged_files: tuple[ListedFile, ...] = ()
    snapshot: Path | None = None  # the last one that its process gave

    def forget_changed(self, files: tuple[ListedFile, ...]) -> None:
        """Drop the cached results unless they were read from exactly these files.

        The next salvage is then taken to be of these files.
        """
        evidence = self.evidence
        if evidence and not (isinstance(evidence.data, Known) and are_same(evidence.files, files)):
            self.evidence = None
        has_snapshot = self.salvage and Path(self.salvage[1].source.path).exists()
        if not (has_snapshot and are_same(self.salvaged_files, files)):
            self.salvage = None
        self.salvaged_files = files

    def forget_process(self) -> None:
        """Drop the evidence if it was gathered while the member may have run.

        Once it has stopped, more counts as damage.
        """
        if self.evidence and self.evidence.runs is not False:
            self.evidence = None
