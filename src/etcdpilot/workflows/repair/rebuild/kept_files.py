"""Decides whether going back in a data directory returns its member to a cluster with others.

A rebuild of one directory founds a cluster of one, so it cannot undo that. The member gets its old
files back instead. That is safe only with the last files that it had in that cluster: with older
ones, it would have forgotten votes and writes that the others count on.
"""

from dataclasses import dataclass
from pathlib import Path

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.files.atomic_writes import writing
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.salvage.places import find_places
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import NO_WAY_BACK
from etcdpilot.model.errors import Refused
from etcdpilot.model.losses import CopyOrigin, LossReport
from etcdpilot.model.reports.unused_data import split_name
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.rebuild_record import WrittenCluster
from etcdpilot.workflows.backup.source_choice import ChosenSource


@dataclass(frozen=True)
class FilesToPutBack:
    """Names the files that a member gets back, and who it is with them."""

    snap: Path
    wal: Path
    member_id: int
    cluster: WrittenCluster
    mates: tuple[str, ...]


def files_to_put_back(
    copy: BackupInput, mates: tuple[str, ...], chosen: ChosenSource, work: Path
) -> FilesToPutBack | None:
    """Return the files of a kept copy from before the present cluster, in which it had `mates`.

    Return None if it is a snapshot, or if no other cluster has taken its place. Raise Refused if
    the member cannot return with these files. They are checked in the folder `work`.
    """
    from etcdpilot.libs.salvage.pipeline import salvage

    _, path = split_name(copy.name) or ("", copy.name)
    if not (mates and Path(path).is_dir()):
        return None
    places = find_places(Path(path))
    present = {report.cluster_id for report in chosen.read.reports} - {""}
    if not (places.snap and places.wal and places.wal.is_dir() and present):
        return None
    with writing(trial := work / "kept.db"):
        result = salvage(places, trial)
    trial.unlink()
    cluster_id = as_hex(result.cluster_id)
    if cluster_id in present:
        return None
    if not result.is_sound:
        raise no_return(path, mates, "Its files are damaged, so etcd would not start with them.")
    if later := later_copy(path, cluster_id, chosen.loss):
        raise no_return(path, mates, f"The member has gone on in that cluster, with {later}.")
    with BoltFile.open(places.snap / "db") as database:
        cluster = WrittenCluster(cluster_id, read_revisions(database).current)
    return FilesToPutBack(places.snap, places.wal, result.member_id, cluster, mates)


def later_copy(path: str, cluster_id: str, loss: LossReport) -> str:
    """Name a copy of the same cluster that was set aside after the one at `path`, or return ""."""
    kept = [x for x in loss.copies if x.origin is CopyOrigin.KEPT and x.cluster_id == cluster_id]
    last = max(kept, key=lambda copy: copy.time.timestamp() if copy.time else 0, default=None)
    return last.name if last and Path(last.name).name != Path(path).name else ""


def no_return(path: str, mates: tuple[str, ...], why: str) -> Refused:
    """Return the refusal to put a kept copy back, with the way to a cluster of one."""
    return Refused(
        f"With {path}, the member cannot return to its cluster with {listed(mates)}.",
        why=why,
        remedy=Remedy(
            "If that cluster has a quorum, let this member rejoin it. To see how:",
            Command("doctor --endpoints URL", selects=False),
            "To make a cluster of one from that copy, save it, and follow the steps that this prints:",
            Command("recover data {} --out salvaged.db", path, selects=False),
        ),
        code=NO_WAY_BACK,
    )
