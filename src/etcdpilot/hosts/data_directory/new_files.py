"""Makes the files that a member of a new cluster gets, on this machine."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.libs.salvage.new_member import founders_of, member_database, raft_files
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.libs.snapshot.patches import PatchedFile
from etcdpilot.model.code_names import RESTORE_SNAPSHOT_GONE
from etcdpilot.model.errors import Refused
from etcdpilot.model.state.staged_data import NewMemberData


@dataclass(frozen=True)
class NewFiles:
    database: PatchedFile
    small: Mapping[str, bytes]  # by name: etcd's, and what the scripts must know


@asynccontextmanager
async def new_files(new: NewMemberData) -> AsyncIterator[NewFiles]:
    """Yield the files. Raise Refused if the snapshot turns out to have changed."""
    try:
        yield await asyncio.to_thread(own_files, new)
    except (Corrupt, FileNotFoundError) as error:
        raise Refused(
            f"{new.source.name} has changed since it was verified.",
            why=f"{error}.",
            remedy="Run the same command again.",
            code=RESTORE_SNAPSHOT_GONE,
        ) from None


def own_files(new: NewMemberData) -> NewFiles:
    snapshot, founders = Path(new.source.path), founders_of(new.peer_urls, new.token)
    raised, first = revisions_of(new)
    # Older releases give no hash of keys at a compacted revision, so the proof may want one less.
    expected = new.source.keys_hash
    compacted = expected.compact_revision if expected else raised - 1
    database = member_database(snapshot, founders, raised, compacted, new.source.sha256)
    own = next(each for each in founders if each.name == new.name)
    return NewFiles(database, raft_files(own, founders) | notes(new, first))


def revisions_of(new: NewMemberData) -> tuple[int, int]:
    """Return the revision to which the data is raised, or 0, and the one at which it begins."""
    with BoltFile.open(Path(new.source.path)) as database:
        revisions = read_revisions(database)
    raised = revisions.newest_record + new.bump if new.bump else 0
    return raised, raised or revisions.current


def notes(new: NewMemberData, revision: int) -> dict[str, bytes]:
    cluster_id, member_id = new.identity
    texts = {"mark": new.mark, "id": member_id, "written": f"{cluster_id} {revision}"}
    files = {name: text.encode() for name, text in texts.items()}
    return files | {"record": new.record} if new.record else files
