"""Runs `backup stream` for one cluster, in a process of its own, while its spec asks for it."""

import asyncio
import time
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.clusterfile.resource import revision_of
from etcdpilot.features.operator.agenda import RoundOrder, RoundResult
from etcdpilot.features.operator.file_confinement import confine
from etcdpilot.features.operator.log import log
from etcdpilot.kube import api_factory
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import KubeFailed, KubeObject
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.resources import ResourceName
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import RECORDING
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.operated_clusters import (
    ETCD_CLUSTER,
    cluster_in_force,
    last_valid_spec,
)

LOOK_SECONDS = 10.0
# A recorder that stores nothing begins again, and so reads the Secret of its store again.
DOUBT_SECONDS = 120.0


def wants_recorder(resource: KubeObject) -> bool:
    """Once the cluster is built, and a round has seen to its backups.

    The first backup would otherwise prune the snapshot that the recorder takes at the same time,
    before a segment names it. A pause does not end the recorder, because that changes no member.
    """
    backup, status = last_valid_spec(resource).get("backup"), resource.get("status", {})
    is_asked = isinstance(backup, dict) and backup.get("stream") not in (None, False)
    is_gone = status.get("phase") == "Destroyed" or "deletionTimestamp" in resource["metadata"]
    return is_asked and {"clusterID", "backupListing"} <= status.keys() and not is_gone


def run_recorder(order: RoundOrder) -> RoundResult:
    """Ends when the spec has changed. The supervisor then starts another, if one is wanted."""
    namespace, _, word = order.key.partition("/")
    name = ResourceName(namespace, word, order.context)
    try:
        api = api_factory.open_api(context=order.context)
        resource = api.blocking(api.get(ETCD_CLUSTER, namespace, word))
        if resource is not None and wants_recorder(resource):
            own = Path(order.folder, "clusters", f"{resource['metadata']['uid']}-recorder")
            confine(own, may_start_programs=not api.inside)
            cluster, invalid = cluster_in_force(resource, name, own, order.image)
            backup = cluster.wanted.backup
            if backup is None or backup.stream is None:  # no round has seen this spec yet
                return RoundResult()
            if invalid:  # without settings, the recorder prunes nothing
                wanted = replace(cluster.wanted, backup=replace(backup, stream=None))
                cluster = replace(cluster, wanted=wanted)
            asyncio.run(record_while_wanted(api, name, revision_of(resource), cluster))
            log(f"{order.key}: the recorder stops, and starts again if the spec asks for one")
            return RoundResult(settled=True)
    except EtcdpilotError as error:
        log(f"{order.key}: the recorder has exited: {error.what} {error.why}")
    return RoundResult()


async def record_while_wanted(
    api: KubeApi, name: ResourceName, revision: str, cluster: Cluster
) -> None:
    from etcdpilot.backups.stream.recorder import first_to_end
    from etcdpilot.workflows.backup.stream import record_selected

    recording = record_selected(
        cluster, None, cluster.open, lambda text: log(f"{name.key}: recorder: {text}")
    )
    await first_to_end((recording, until_outdated(api, name, revision, cluster.state)), [])


async def until_outdated(api: KubeApi, name: ResourceName, revision: str, root: Path) -> None:
    """Recording goes on while the API server is down."""
    doubt_at = time.monotonic() + DOUBT_SECONDS
    while True:
        await asyncio.sleep(LOOK_SECONDS)
        with suppress(KubeFailed):
            resource = await api.get(ETCD_CLUSTER, name.namespace, name.name)
            if (
                resource is None
                or revision_of(resource) != revision
                or not wants_recorder(resource)
            ):
                return
            if time.monotonic() > doubt_at:
                doubt_at = time.monotonic() + DOUBT_SECONDS
                noted = StateFolder(root).read(RECORDING)
                if noted.trouble and noted.is_silent(datetime.now(UTC)):
                    return
