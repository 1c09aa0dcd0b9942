"""A simulated host: its files, its data directory and its etcd process."""

from __future__ import annotations

import shlex
from copy import replace
from dataclasses import dataclass, field

from etcdpilot.drivers.host_facts import marker
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.state.observation import (
    DataObservation,
    HostObservation,
    Machine,
    Marker,
    Process,
    ServiceObservation,
)
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.rendering.unit import unit_path

MACHINE = Machine("amd64", "Linux", 252, 4, 8 * 2**30, 0.0, False, (), 50 * 2**30)


@dataclass
class SimulatedHost:
    reachable: bool = True  # with SSH
    binary: Version | None = None  # the installed release
    installed: bool = True  # False: somebody else has installed it
    last_run: LastRun | None = None  # the record of the last start
    files: dict[str, FileObservation] = field(default_factory=dict)
    certificates: dict[str, CertificateFacts] = field(default_factory=dict)
    busy_ports: tuple[int, ...] = ()  # of other programs

    data: int | None = None  # the ID of the member that the data belongs to; None without data
    data_cluster: str = ""  # hex ID of its cluster; empty: the present one
    data_path: str = ""  # empty: where the cluster file says
    prepared: str = ""  # the mark of restored data that is not active yet
    other_files: bool = False  # of another program, in the data directory
    ran: Version | None = None  # the release that wrote the data last
    old_entries: bool = False  # its log has entries of 3.5 after its newest raft snapshot

    enabled: bool = False
    starts: bool = True  # False: etcd ends right after its start
    running: bool = False
    environment: tuple[tuple[str, str], ...] = ()  # of the process
    started: float = 0.0
    read: dict[str, FileObservation] = field(default_factory=dict)  # the files when it started

    def start(self, now: float) -> None:
        """Start the process, which reads its files."""
        self.running, self.started = True, now
        self.read, self.environment = dict(self.files), environment_of(self)

    def observation(
        self, member: MemberSpec, cluster_id: str, now: float
    ) -> Known[HostObservation] | Unknown:
        """`cluster_id`: of the present cluster."""
        if not self.reachable:
            return Unknown("it does not answer")
        files = tuple(self.files.values())
        process = None
        if self.running:
            program = f"/usr/local/libexec/etcdpilot/etcd-{self.ran}/etcd"
            process = Process(1, program, (), self.environment, self.started)
        active = "active" if self.running else "inactive"
        unit = unit_path(member) if self.files else ""
        return Known(
            HostObservation(
                machine=replace(MACHINE, clock=now),
                files=files,
                certificates=tuple(self.certificates.items()),
                binary=Known(self.binary) if self.binary else Absent(),
                service=ServiceObservation(unit, self.enabled, active, "success", 0, ()),
                process=process,
                data=self.data_observation(member, cluster_id),
                marker=self.marker(member),
                busy_ports=() if self.running else self.busy_ports,
                installed=self.installed,
            )
        )

    def data_observation(self, member: MemberSpec, cluster_id: str) -> DataObservation:
        """The data may still be in another directory than the cluster file says."""
        if self.data is None or self.data_path not in ("", member.paths.data):
            is_created = self.data is None and bool(self.files)  # by each write
            return DataObservation(
                self.other_files or is_created, False, self.other_files, 0, prepared=self.prepared
            )
        ids = (as_hex(self.data), self.data_cluster or cluster_id)
        return DataObservation(True, True, self.other_files, 0, *ids, self.prepared)

    def marker(self, member: MemberSpec) -> Known[Marker] | Absent | Unknown:
        found = marker(self.files.values(), member.paths.marker)
        if isinstance(found, Known):
            return Known(replace(found.value, last_run=self.last_run))
        return found


def environment_of(host: SimulatedHost) -> tuple[tuple[str, str], ...]:
    """The variables in its environment file."""
    text = next((file.text for file in host.files.values() if file.path.endswith(".env")), "")
    lines = [line.partition("=") for line in text.splitlines() if line.startswith("ETCD_")]
    return tuple((name, "".join(shlex.split(value))) for name, _, value in lines)
