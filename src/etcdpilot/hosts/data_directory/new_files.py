"""Makes the files that a member of a new cluster gets, on this machine.

We write them ourselves, because many hosts and images have no etcdutl. A release that is newer than
those we know may need other files, so its own etcdutl writes them.
"""

import asyncio
import subprocess
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.files.environment import ETCD_PREFIXES, child_environment
from etcdpilot.files.scratch import scratch_folder
from etcdpilot.hosts.data_directory.data_download import KEPT
from etcdpilot.libs.salvage.new_member import founders_of, member_database, raft_files
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.libs.snapshot.patches import PatchedFile
from etcdpilot.model.addresses import THIS_MACHINE
from etcdpilot.model.code_names import RESTORE_SNAPSHOT_GONE
from etcdpilot.model.errors import HostFailed, Refused, SpecError
from etcdpilot.model.etcd.releases import NEWEST_KNOWN
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import Source
from etcdpilot.model.staged_data import NewMemberData
from etcdpilot.releases.binaries import provide_now
from etcdpilot.releases.local_binaries import HERE, on_path


@dataclass(frozen=True)
class NewFiles:
    database: PatchedFile
    small: Mapping[str, bytes]  # by name: etcd's, and what the scripts must know


@asynccontextmanager
async def new_files(new: NewMemberData) -> AsyncIterator[NewFiles]:
    """Yield the files. Raise Refused if the snapshot turns out to have changed."""
    try:
        if new.release is None or new.release.line <= NEWEST_KNOWN.line:
            yield own_files(new)
        else:
            with scratch_folder() as folder:
                yield await files_of_etcdutl(new, new.release, folder / "data")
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


async def files_of_etcdutl(new: NewMemberData, release: Version, data: Path) -> NewFiles:
    """Let the etcdutl of this release write a data directory here, and return its files."""
    tool = await asyncio.to_thread(etcdutl_of, release, new.programs)
    words = (str(tool), "snapshot", "restore", new.source.path, f"--data-dir={data}", *new.flags)
    await asyncio.to_thread(run_tool, words)
    small, database = {}, data / "member/snap/db"
    for path in data.rglob("*"):
        if path.is_dir() or path == database or path.suffix == ".tmp":
            continue
        if not KEPT.fullmatch(str(path.relative_to(data))):
            why = f"Its etcdutl writes {path.relative_to(data)}, which no earlier release has."
            raise unknown_release(release, why, "Upgrade etcdpilot.")
        # The scripts allocate the WAL again.
        content = path.read_bytes()
        small[path.name] = content.rstrip(b"\0") if path.suffix == ".wal" else content
    whole = PatchedFile(database, database.stat().st_size)
    return NewFiles(whole, small | notes(new, revisions_of(new)[1]))


def run_tool(words: tuple[str, ...]) -> None:
    environment = child_environment(*ETCD_PREFIXES)
    done = subprocess.run(words, input=b"", capture_output=True, env=environment, check=False)
    if done.returncode:
        why = "\n".join(done.stderr.decode(errors="replace").splitlines()[-3:])
        raise HostFailed(THIS_MACHINE, f"{words[0]} could not restore the snapshot.", why=why)


def etcdutl_of(release: Version, programs: Source) -> Path:
    """Find it where the cluster's programs come from. If they are for other machines, on $PATH."""
    directories = [each.directory for each in on_path() if each.version.line == release.line]
    with suppress(SpecError):
        directories.insert(0, provide_now(programs, release, HERE))
    for directory in directories:
        if (directory / "etcdutl").exists():
            return directory / "etcdutl"
    why = "So the etcdutl of that release must write the data, but this machine has none."
    remedy = f"Put etcd and etcdutl {release} into a directory of $PATH, or upgrade etcdpilot."
    raise unknown_release(release, why, remedy)


def unknown_release(release: Version, why: str, remedy: str) -> Refused:
    what = f"etcdpilot does not know the files of etcd {release}."
    return Refused(what, why=why, remedy=remedy, code="REF-013")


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
