"""Observes all hosts of a cluster and etcd at the same time."""

import asyncio
from collections.abc import Mapping

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.kube.api_types import KubeFailed
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.host_files import FileSpec
from etcdpilot.model.state.observation import EtcdObservation, HostObservation, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.members.inquiry import inquire
from etcdpilot.observing.members.member_status import ask, patience_with
from etcdpilot.observing.members.signs import Hosts, membership
from etcdpilot.observing.members.suspension import note_suspension, stays_suspended

Files = Mapping[str, tuple[FileSpec, ...]]


async def observe(
    wanted: ClusterSpec,
    files: Files,
    hosts: ClusterHosts,
    connection: ClusterConnection,
    recorded: RecordedState,
) -> Observation:
    """Ask etcd and the hosts at the same time, and conclude each member's state from both.

    `files` lists, for each member, the files whose digests are needed. etcd is asked once more if a
    member gave no answer although its pod is ready.
    """
    etcd, host_observations = await asyncio.gather(
        ask(connection, patience_with(recorded)), observe_hosts(wanted, files, hosts)
    )
    if misses_ready_pod(etcd, host_observations):
        etcd = await ask(connection, patience_with(recorded))
    inquiry = await inquire(wanted.roster, connection, etcd, recorded, host_observations)
    members = membership(wanted.roster, etcd, recorded, inquiry)
    return Observation(host_observations, etcd, members)


def misses_ready_pod(etcd: EtcdObservation, host_observations: Hosts) -> bool:
    """Tell whether a member gave no answer although its pod is ready.

    The way to it may only have been slow: forwarded ports share the API server with requests for
    the pods.
    """
    pods = ((name, host.value.pod) for name, host in host_observations if isinstance(host, Known))
    return any(
        pod is not None and pod.is_ready and isinstance(etcd.status(name), Unknown)
        for name, pod in pods
    )


async def observe_hosts(wanted: ClusterSpec, files: Files, hosts: ClusterHosts) -> Hosts:
    """Observe the hosts of all present and former members at the same time."""
    names = [member.name for member in (*wanted.members, *wanted.former)]
    host_observations = await asyncio.gather(
        *(look(wanted, name, files[name], hosts) for name in names)
    )
    return tuple(zip(names, host_observations, strict=True))


async def look(
    wanted: ClusterSpec, name: str, files: tuple[FileSpec, ...], hosts: ClusterHosts
) -> Known[HostObservation] | Unknown:
    """Observe one member's host. If that fails, return Unknown with the reason."""
    member = wanted.machine(name)
    try:
        driver = driver_of(wanted, name, hosts)
        host = await driver.observe(files)
        note_suspension(member, is_suspended=await stays_suspended(member, host, driver))
        if wanted.adopted is None:
            return Known(host)
        from etcdpilot.observing.installed.original_certificates import with_original_certificates

        return Known(await with_original_certificates(wanted, name, host, hosts))
    except HostFailed as error:
        why = " ".join(part for part in (error.what, error.why) if part)
        is_api_failure = isinstance(error, KubeFailed)
        return Unknown(why, error.advice, is_api_failure=is_api_failure, cause=error.why)
    except ValueError as error:  # one bad host must not keep the others from being operated
        return Unknown(f"The answer of {name} ({member.host}) cannot be read: {error}.")
