"""Reads the directory in which a member's timer saves snapshots. No snapshot is fetched."""

import json
import posixpath
from collections.abc import Collection, Iterable, Iterator, Sequence
from copy import replace

from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.scripts.script_output import Answers, complete_answers, pairs_in
from etcdpilot.hosts.scripts.timer_snapshots import DIGESTS, SURVEY
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.cluster_identity import is_of_cluster
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.member_snapshots import (
    ANOTHER_CLUSTER,
    Checksum,
    MemberSnapshot,
    RunOutcome,
    SnapshotFolder,
    TimerRun,
    time_in,
)
from etcdpilot.model.reports.starts import ListedFile
from etcdpilot.model.sentences import clean
from etcdpilot.observing.starts.data_files import SnapshotHead, head_at


async def listed(run: RunScript, folder: SnapshotFolder, others: Collection[str]) -> SnapshotFolder:
    """Return the folder with its snapshots, the newest date first, and with the timer's last run.

    Those of the `others`, which are members that share the directory, are left out.
    """
    printed = await run("listing snapshots", SURVEY, folder.directory, folder.member)
    try:
        said = complete_answers(printed)
        snapshots = list(snapshots_in(said, folder.host))
    except ValueError:
        what = f"The snapshots in {folder.place} could not be listed."
        raise HostFailed(folder.member, what) from None
    own = [each for each in snapshots if each.name.rpartition("-")[0] not in others]
    own.sort(key=lambda each: each.taken_at, reverse=True)
    return replace(folder, snapshots=tuple(own), last_run=parse_last_run(said.first("last-run")))


def snapshots_in(said: Answers, host: str) -> Iterator[MemberSnapshot]:
    """Yield the files that have the name of a member's snapshot."""
    rows = zip(said["path"], said["size"], said["sum"], said["about"], strict=True)
    for path, size, checksum_line, about in rows:
        name = posixpath.basename(path).removesuffix(".db")
        if taken_at := time_in(name):
            sha256 = checksum_line.partition(" ")[0]
            yield with_about(MemberSnapshot(name, host, path, int(size), sha256, taken_at), about)


def with_about(snapshot: MemberSnapshot, text: str) -> MemberSnapshot:
    """Add what etcd said when the snapshot was taken. Earlier releases did not keep that.

    The revision in the file is that of its newest key, which a compaction may have removed. So the
    member's own, from just before, counts too.
    """
    try:
        about = json.loads(text)
        header = about["member"][0]["Status"]["header"]
        snapshot = replace(snapshot, cluster_id=as_hex(int(header["cluster_id"])))
        revision = max(int(header["revision"]), int(about["snapshot"]["revision"]))
    except ValueError, LookupError, TypeError, OverflowError, RecursionError:
        return snapshot
    return replace(snapshot, revision=revision)


def parse_last_run(line: str) -> TimerRun | None:
    """Parse `20260131T000210Z skipped TEXT`. Return None for anything else."""
    try:
        stamp, outcome, *text = line.split()
        at = time_in(f"run-{stamp}")
        return TimerRun(at, RunOutcome(outcome), clean(" ".join(text))) if at else None
    except ValueError:
        return None


async def identified(
    run: RunScript, snapshot: MemberSnapshot, cluster_ids: Sequence[str]
) -> MemberSnapshot:
    """Read a few pages of the file, unless its revision and its cluster ID are known."""
    if snapshot.revision is not None:
        return snapshot
    head = await head_at(run, ListedFile.regular(snapshot.path, snapshot.size))
    if head is None:
        return snapshot
    cluster_id = snapshot.cluster_id or cluster_id_of(head, cluster_ids)
    return replace(snapshot, cluster_id=cluster_id, revision=head.revision)


def cluster_id_of(head: SnapshotHead, cluster_ids: Iterable[str]) -> str:
    """Return which of these IDs the members in a snapshot have formed, or "" if it cannot tell."""
    fits = {each: is_of_cluster(head.tables, int(each, 16)) for each in cluster_ids}
    other = ANOTHER_CLUSTER if fits and None not in fits.values() else ""
    return next((each for each in fits if fits[each]), other)


async def hashed(run: RunScript, snapshots: Sequence[MemberSnapshot]) -> list[MemberSnapshot]:
    """Let their host hash these files. One that is gone meanwhile is left out."""
    if not snapshots:
        return []
    paths = [each.path for each in snapshots]
    digests = dict(pairs_in(await run("hashing snapshots", DIGESTS, *paths)))
    checked = []
    for each in snapshots:
        if each.path in digests:
            is_intact = digests[each.path] == each.sha256
            checksum = Checksum.MATCHES if is_intact else Checksum.DIFFERS
            checked.append(replace(each, checksum=checksum))
    return checked
