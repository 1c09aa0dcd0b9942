"""What can be done for each member whose host a diagnosis has reached, whoever has set it up."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.drivers.driver_registry"]

from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.diagnosing.cluster_state import standing
from etcdpilot.diagnosing.faults.start_faults import member_for
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.drivers.log_readers import ContainerLog, HostLog, LogReader
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.workflows.change.member_locations import locate_member

if TYPE_CHECKING:
    from etcdpilot.drivers.driver_interface import Driver
    from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
    from etcdpilot.model.state.observation import HostObservation
    from etcdpilot.workflows.context.cluster_context import ClusterContext


class ReachedMember(Struct, frozen=True):
    """Holds the abilities of one member. None means that this is not possible here."""

    place: MemberLocation
    works: bool
    log: LogReader | None  # unless it has no service
    run: RunScript | None  # a shell beside its data; a pod has none
    neighbours: tuple[str, ...]  # the data directories of the etcds on its host
    driver: Driver | None = None  # only where we write its configuration
    host: HostObservation | None = None  # as that driver has seen it
    installed: InstalledMember | None = None  # only where its configuration was found


def reached_members(context: ClusterContext, evidence: ClusterEvidence) -> list[ReachedMember]:
    """List the members of the cluster file whose hosts have answered, or those that were found."""
    members, wanted = [], context.wanted
    for each in evidence.hosts:
        if not isinstance(each.observed, Known):
            continue
        driver, host = driver_of(wanted, each.name, context.hosts), each.observed.value
        place, address = driver.member_location(), wanted.machine(each.name).host
        log = driver.log() if host.service.fragment else None
        run = driver.run_script if wanted.abilities.has_shell else None
        neighbours = tuple(x.paths.data for x in wanted.members if x.host == address)
        members.append(
            ReachedMember(place, works(place, evidence), log, run, neighbours, driver, host)
        )
    for etcd in evidence.installed:
        place, neighbours = locate_member(etcd), tuple(etcd.data_on_host)
        run = None if evidence.pods or etcd.is_hidden else etcd.machine.run
        log = log_of_installed(etcd)
        members.append(
            ReachedMember(place, works(place, evidence), log, run, neighbours, installed=etcd)
        )
    return members


def works(location: MemberLocation, evidence: ClusterEvidence) -> bool:
    """Tell whether the member at this location is known to the cluster, and works."""
    member = member_for(location, evidence)
    return member is not None and bool(standing(member, evidence).works)


def log_of_installed(member: InstalledMember) -> LogReader:
    """Return the log reader of an external member: Kubernetes' API for a pod, else its host."""
    from etcdpilot.observing.pods.pod_settings import PodSettings

    machine, asked = member.machine, locate_member(member)
    if isinstance(machine, PodSettings):
        values = machine.values
        return ContainerLog(values.api, values.namespace, machine.name, machine.container["name"])
    return HostLog(machine.run, asked.log, asked.host)
