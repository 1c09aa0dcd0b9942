"""A restore drill in a temporary pod, with the image of the members and the steps of their restore.
It needs no etcd on this machine, and no volume."""

import asyncio
from copy import replace
from pathlib import Path

from etcdpilot.applying.root_password import NAME, with_own_ca
from etcdpilot.drivers.helper_pods import HelperPods
from etcdpilot.drivers.pod_upload import restore_in_pod
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.kube.api_types import ExecOutcome
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.revisions import RevisionFloor
from etcdpilot.model.etcd.space import seconds_for
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.pod_spec import BINARIES
from etcdpilot.model.state.observation import Process
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA, RestoreSource
from etcdpilot.observing.clock import SystemClock, until
from etcdpilot.observing.keys.snapshot_comparison import Comparison, compared
from etcdpilot.observing.restore_source import Terms, verify_source
from etcdpilot.rendering.helper_pod_objects import DRILL, SCRATCH, STAND_IN_FILES, drilling
from etcdpilot.rendering.stand_in_options import PLACE
from etcdpilot.workflows.backup.drill import Drilled

PORT, PEER_URL, DATA = 2479, "http://127.0.0.1:2480", f"{SCRATCH}/drill"
IDENTITY = (
    f"--data-dir={DATA}",
    "--name=drill",
    f"--initial-cluster=drill={PEER_URL}",
    f"--initial-advertise-peer-urls={PEER_URL}",
)


async def drill_in_pod(wanted: ClusterSpec, path: Path, name: str, terms: Terms) -> Drilled:
    """Refused for a damaged snapshot. Only this process has a certificate for the restored etcd."""
    clock = SystemClock()
    begun = clock.monotonic()
    source = await verify_source(path, name, terms, RevisionFloor(raises=False))
    member = replace(wanted.members[0], name=DRILL, zone="")
    helpers = HelperPods(wanted, member)
    etcd, credentials = with_own_ca(process_for(source), wanted.version, clock.now())
    pod_name = helpers.new_name("of")
    async with helpers.running(pod_name, drilling(wanted, pod_name), files=etcd.files) as pod:
        unchecked = () if source.has_checksum else ("--skip-hash-check=true",)
        await restore_in_pod(helpers, pod_name, path, (*IDENTITY, *unchecked))
        words = [word.replace(PLACE, STAND_IN_FILES) for word in etcd.etcd_command]
        running = asyncio.ensure_future(helpers.run(pod_name, words, "running the restored etcd"))
        endpoint = Endpoint(helpers.host_of(pod), PORT, secure=True, name=NAME)
        connection = ClusterConnection({DRILL: endpoint}, credentials)
        try:
            found = await compare_once_it_answers(source, connection, running, begun)
        finally:
            running.cancel()
            await asyncio.gather(running, connection.close(), return_exceptions=True)
    return Drilled(name, str(wanted.version), clock.monotonic() - begun, found)


def process_for(source: RestoreSource) -> Process:
    arguments = (
        *IDENTITY,
        f"--listen-peer-urls={PEER_URL}",
        f"--listen-client-urls=https://0.0.0.0:{PORT}",
        f"--advertise-client-urls=https://127.0.0.1:{PORT}",
        f"--quota-backend-bytes={max(DEFAULT_QUOTA, source.size * 2)}",
    )
    return Process(0, f"{BINARIES}/etcd", arguments, ())


async def compare_once_it_answers(
    source: RestoreSource,
    connection: ClusterConnection,
    etcd: asyncio.Future[ExecOutcome],
    begun: float,
) -> Comparison:
    async def silence() -> str:
        if etcd.done():
            etcd.result()  # it raises with the last line of its log
        await connection.client().kv.get("etcdpilot")
        return ""

    seconds = 120.0 + seconds_for(source.size)
    await until(silence, SystemClock(), seconds, passing=(ClusterFailed,), pause=0.3)
    return await compared(Path(source.path), connection.client(), begun)
