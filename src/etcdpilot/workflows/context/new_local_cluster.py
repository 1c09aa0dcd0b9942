"""Writes the cluster file of a new cluster on this machine."""

from collections.abc import Iterator
from pathlib import Path

from etcdpilot.clusterfile.local_cluster_file import (
    LocalClusterOptions,
    begin,
    find_binary,
    find_ports,
)
from etcdpilot.clusterfile.write import LocalMember, local_file
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.releases import NEWEST, is_suitable
from etcdpilot.releases.local_binaries import LocalBinary


def begin_local(
    file: Path, cluster_options: LocalClusterOptions, options: dict[str, str] | None = None
) -> str:
    """Write the cluster file of a new local cluster. Returns a description of its etcd, or nothing
    if another `up` has written the file at the same time."""
    binary, ports = find_binary(cluster_options), find_ports(cluster_options)
    members = [
        LocalMember(
            f"etcd-{place}", ports[2 * place], ports[2 * place + 1], cluster_options.address
        )
        for place in range(cluster_options.members)
    ]
    text = local_file(
        cluster_options.name,
        members,
        version=str(binary.version),
        etcd_dir=str(binary.directory),
        timers=cluster_options.timers,
        tls=cluster_options.tls,
        options=options,
    )
    return str(Remedy(*about_binary(binary))) if begin(file, text) else ""


def about_binary(binary: LocalBinary) -> Iterator[Advice]:
    """Which etcd a new cluster runs; and what to do about one that can lose data."""
    yield f"Using etcd {binary.version} {binary.source_text}"
    if not is_suitable(binary.version):
        yield (
            f"etcd {binary.version} has serious defects or is end-of-life, so use this cluster "
            f"only to try things out. For a cluster with important data, download etcd {NEWEST[0]}, and run "
            + Command("up NEW-NAME --etcd-dir DIR")
            + "."
        )
