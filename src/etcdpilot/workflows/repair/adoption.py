"""Writes the cluster file that a repair needs, and finds it again from any directory."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.libs.durable_files import make_directory
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.adoptable import hosts_of
from etcdpilot.state.directory import StateFolder, state_home, state_root
from etcdpilot.workflows.backup.restore_plans import clusters_of
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.members.adopt import AdoptionOptions, describe, logins_of


def hosts_to_adopt(evidence: ClusterEvidence) -> tuple[str, ...]:
    """Return the hosts that were read, and then those of the other members that answer."""
    read = [each.urls("initial-advertise-peer-urls") for each in evidence.installed]
    names = {each.name for each in evidence.installed}
    others = (x.entry for x in evidence.members if x.entry and x.answers and x.name not in names)
    return tuple(hosts_of(evidence.installed, [*read, *(each.peer_urls for each in others)]))


async def adopt(evidence: ClusterEvidence, options: AdoptionOptions, home: Path) -> Path:
    """Write the cluster file below `home`. Nothing is changed on the hosts."""
    adoption = await describe(replace(options, hosts=hosts_to_adopt(evidence)))
    cluster = adoption.cluster
    folder = home / "adopted" / f"{cluster.members[0].login.host}-{cluster.cluster_id}"
    make_directory(folder)
    write_private(folder / "cluster.yaml", adoption.text.encode())
    return folder / "cluster.yaml"


def discard_if_unused(file: Path) -> bool:
    """Delete the cluster file unless a change has begun with it, and tell whether it is gone."""
    if not any(clusters_of(StateFolder(state_root(file.parent, read_file(file)[0].name)))):
        file.unlink()
    return not file.exists()


def earlier_adoption(evidence: ClusterEvidence) -> Path | None:
    """Return the file with which a repair has changed these hosts, unless they were rebuilt."""
    seen = {x.data.value.cluster_id for x in evidence.starts if isinstance(x.data, Known)} - {""}
    statuses = (each.status.value for each in evidence.members if isinstance(each.status, Known))
    seen |= {as_hex(each.cluster_id) for each in statuses}
    for file in sorted(state_home().glob("adopted/*/cluster.yaml")):
        wanted, _ = read_file(file)
        hosts = {each.host for each in logins_of(hosts_to_adopt(evidence))}
        known = set(clusters_of(StateFolder(state_root(file.parent, wanted.name))))
        is_same_cluster = bool(known & seen if seen else known)
        if is_same_cluster and any(each.host in hosts for each in wanted.members):
            return file
    return None
