"""Keeps what a repair has read from one member, for as long as its files keep their stamps."""

from dataclasses import dataclass
from pathlib import Path

from etcdpilot.hosts.file_stamps import are_same
from etcdpilot.libs.salvage.results import Salvage
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import ListedFile, StartEvidence
from etcdpilot.model.reports.survivors import Survivor


@dataclass
class EarlierReading:
    evidence: StartEvidence | None = None  # of the diagnosis
    salvage: tuple[Salvage, Survivor] | None = None
    salvaged_files: tuple[ListedFile, ...] = ()

    def forget_changed(self, files: tuple[ListedFile, ...]) -> None:
        """Drop whatever was not read from exactly these files, and expect a salvage of them."""
        seen = self.evidence
        if seen and not (isinstance(seen.data, Known) and are_same(seen.files, files)):
            self.evidence = None
        has_snapshot = self.salvage and Path(self.salvage[1].source.path).exists()
        if not (has_snapshot and are_same(self.salvaged_files, files)):
            self.salvage = None
        self.salvaged_files = files

    def forget_process(self) -> None:
        """Drop the look at a member that ran. Once it has stopped, more counts as damage."""
        if self.evidence and self.evidence.runs is not False:
            self.evidence = None
