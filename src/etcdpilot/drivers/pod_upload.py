"""Restores a snapshot in a pod whose image has only etcd's binaries.

Without a shell or tar, nothing there writes its input to a file, and etcdutl cannot read a pipe.
But a member saves the database that its leader sends. So the pod runs an empty etcd, and gets the
file as such a database (`rafthttp/http.go`, the same from 3.4 to 3.7). The raft message before it
is outdated, so that etcd never opens the file.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from copy import replace
from pathlib import Path

from etcdpilot.drivers.helper_pods import HelperPods
from etcdpilot.files.atomic_writes import writing
from etcdpilot.files.scratch import scratch_folder
from etcdpilot.kube.api_types import KubeUnreachable, PodStream
from etcdpilot.libs.identifiers import cluster_id, member_id
from etcdpilot.libs.varint import varint
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.reports.progress import metering
from etcdpilot.model.spec.pod_spec import BINARIES, PEER_PORT
from etcdpilot.model.staged_data import NewMemberData
from etcdpilot.model.state.restore_record import can_bump
from etcdpilot.rendering.helper_pod_objects import RECEIVER_TOKEN, RECEIVER_URL, SCRATCH

RECEIVED = f"{SCRATCH}/etcd/member/snap/{1:016x}.snap.db"
PIECE = 1 << 18
LISTEN_SECONDS, STALLED_SECONDS, SAVING_SECONDS = 120.0, 60.0, 600.0
PREPARE_SECONDS = 3600.0  # for 8 GB, after the snapshot was sent
MSG_SNAP = 7
ATTEMPTS = 5
OWN_ID = member_id((RECEIVER_URL,), RECEIVER_TOKEN)


@asynccontextmanager
async def for_etcds_tool(new: NewMemberData) -> AsyncIterator[NewMemberData]:
    """If the tool of its release cannot raise the revision, yield a copy in which that is done."""
    if not new.bump or can_bump(new.release):
        yield new
        return
    from etcdpilot.libs.snapshot.continuation import write_raised  # `status` does not need it

    with scratch_folder() as folder:
        revision = new.source.revision_after(new.bump)
        with writing(raised := folder / "raised.db"):
            await asyncio.to_thread(write_raised, Path(new.source.path), raised, revision)
        yield replace(new, source=replace(new.source, path=str(raised), has_checksum=True), bump=0)


async def restore_in_pod(
    helpers: HelperPods, pod: str, snapshot: Path, flags: tuple[str, ...]
) -> None:
    """`pod` runs a receiver. `flags`: of `snapshot restore`, with the data directory."""
    release, doing = helpers.wanted.version, "restoring the snapshot"
    assert release is not None
    await send(helpers, pod, snapshot, release)
    tool = "etcdutl" if release.line >= (3, 5) else "etcdctl"
    try:
        async with asyncio.timeout(PREPARE_SECONDS):
            words = (f"{BINARIES}/{tool}", "snapshot", "restore", RECEIVED, *flags)
            await helpers.run(pod, words, doing)
    except TimeoutError:
        raise helpers.failed(doing, f"{tool} has not finished in an hour.") from None


async def send(helpers: HelperPods, pod: str, path: Path, release: Version) -> None:
    """The receiver listens a moment after its container has started. It ends an upload that pauses
    for 5 s, and deletes the part that it has."""
    deadline = asyncio.get_running_loop().time() + LISTEN_SECONDS
    failures = 0
    while True:
        try:
            stream = await helpers.api.forward(helpers.namespace, pod, PEER_PORT)
            try:
                return await upload(stream, path, release)
            finally:
                await stream.close()
        except (KubeUnreachable, OSError) as error:
            is_closed = isinstance(error, KubeUnreachable | ConnectionRefusedError)
            if not is_closed or asyncio.get_running_loop().time() > deadline:
                failures += 1
            if failures == ATTEMPTS:
                why = f"{str(error).rstrip('.') or 'It has stalled'}."
                raise helpers.failed("receiving the snapshot", why) from None
        await asyncio.sleep(0.2)


def request_head(size: int, release: Version) -> bytes:
    """All that comes before the content of the file."""
    snapshot = bytes((0x12, 4, 0x10, 1, 0x18, 1))  # its metadata: index 1, term 1
    message = bytes((0x08, MSG_SNAP, 0x10)) + varint(OWN_ID)  # type, to
    message += bytes((0x18, 1, 0x20, 1, 0x4A, len(snapshot))) + snapshot  # from, term, snapshot
    body = len(message).to_bytes(8) + message
    lines = (
        "POST /raft/snapshot HTTP/1.1",
        "Host: 127.0.0.1",
        f"Content-Length: {len(body) + size}",
        f"X-Etcd-Cluster-ID: {cluster_id((OWN_ID,)):x}",
        f"X-Server-Version: {release}",
        "X-Min-Cluster-Version: 3.0.0",
    )
    return "".join(f"{line}\r\n" for line in (*lines, "")).encode() + body


async def upload(stream: PodStream, path: Path, release: Version) -> None:
    """To the peer port of the receiver. Raises OSError unless it has saved the whole file."""
    with path.open("rb") as file, metering("the snapshot") as meter:
        size = path.stat().st_size
        count = meter.begin("sending", size)
        await stream.write(request_head(size, release))
        with suppress(ConnectionError):  # its answer says why
            while piece := await asyncio.to_thread(file.read, PIECE):
                await asyncio.wait_for(stream.write(piece), STALLED_SECONDS)
                count(len(piece))
    answer = b""
    while b"\r\n\r\n" not in answer:
        if not (more := await asyncio.wait_for(stream.read(), SAVING_SECONDS)):
            raise ConnectionResetError("The connection closed early")
        answer += more
    head, _, said = answer.decode(errors="replace").partition("\r\n\r\n")
    if not head.startswith("HTTP/1.1 204"):
        raise OSError(said.strip() or head.splitlines()[0])
