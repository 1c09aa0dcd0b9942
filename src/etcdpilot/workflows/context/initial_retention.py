"""Adds a retention to the new cluster file of a cluster that exists already."""

from pathlib import Path

from etcdpilot.clusterfile.write import BACKUP_SECTION
from etcdpilot.libs.yaml_text import read_document
from etcdpilot.state.directory import StateFolder, state_root
from etcdpilot.state.records import LAST_BACKUP


def with_retention(text: str, cluster: str, folder: Path, state: str | None = None) -> str:
    """Add `backup.keep` to a file for `folder`, unless its state directory knows of backups.

    An earlier cluster file may have scheduled those, and the next run would delete them. A file
    that describes the members' own snapshots has its retention already.
    """
    if "backup" in read_document(text):
        return text
    known = StateFolder(Path(state) if state else state_root(folder, cluster))
    if known.read(LAST_BACKUP) or any(known.backups.glob("*")):
        return text
    return f"{text}{BACKUP_SECTION}\n"
