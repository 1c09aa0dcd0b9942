"""What steps need: the cluster, its hosts, the state directory, and what this run has found out."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from copy import replace
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from etcdpilot.applying.host_lock import HeldLock
from etcdpilot.backups.store_interface import SnapshotStore
from etcdpilot.drivers.driver_interface import Driver
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.etcd.answers import MemberAdded
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.agreement import ComparedVoters
from etcdpilot.model.plans.plans import PlannedStep
from etcdpilot.model.spec.backup_settings import StoreSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.consumers import ConsumerSpec
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.locks import Progress
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import EtcdObservation, HostObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.restore_record import ReplacedCluster, Restore
from etcdpilot.model.state.rollout import ChangedMember, Rollout, settings_digest
from etcdpilot.model.steps.steps import Step
from etcdpilot.observing.clock import Clock
from etcdpilot.observing.members.member_status import ask, patience_with
from etcdpilot.observing.members.signs import membership
from etcdpilot.observing.state_reading import open_connection
from etcdpilot.state.directory import LockedState
from etcdpilot.state.journal import Journal
from etcdpilot.state.records import IDENTITY, ROLLOUT, Identity

if TYPE_CHECKING:
    from etcdpilot.backups.saving import Saved
    from etcdpilot.drivers.member_volume import RejoinVolume

NOW_SECONDS = 0.05


@dataclass
class StepContext:
    """The connection is opened again after a new client certificate was issued."""

    wanted: ClusterSpec
    hosts: ClusterHosts
    state: LockedState
    journal: Journal
    clock: Clock
    connection: ClusterConnection
    recorded: RecordedState
    open_store: Callable[[StoreSpec], SnapshotStore] = field(init=False)
    tell: Callable[[str], None] = field(init=False)  # shows a warning
    show_wait: Callable[[str], None] = field(init=False)  # shows what the present step waits for
    # By member, for a rollback. They include keys, so they are never recorded.
    previous_certificates: dict[str, dict[str, FileToWrite]] = field(default_factory=dict)
    own_units: dict[str, list[FileToWrite]] = field(default_factory=dict)  # before a restore
    kept_at: str = ""  # where the present step has put old data
    snapshot: str = ""  # where the first step that saves one has saved it
    to_start: list[str] = field(default_factory=list)  # by the rest of a rolling plan
    reconfigured: set[str] = field(default_factory=set)  # by this plan
    just_started: dict[str, HostObservation] = field(default_factory=dict)
    watch_seconds: float = 0.0
    before_step: Membership = field(default_factory=Membership)
    lock: HeldLock | None = None
    releases: dict[str, Version] = field(default_factory=dict)  # as members reported in this run
    installed: tuple[InstalledMember, ...] = ()  # of an external cluster
    uncorrected: dict[str, MemberCorrection] = field(default_factory=dict)  # of these, by name
    problems: list[str] = field(default_factory=list)  # that do not stop the present step
    volumes: Mapping[str, RejoinVolume] = field(default_factory=dict)  # of containers or a chart
    added: dict[str, MemberAdded] = field(default_factory=dict)  # those of them with a new ID
    planned: tuple[PlannedStep, ...] = ()
    compacted: set[str] = field(default_factory=set)  # members that have finished a compaction
    save_snapshot: Callable[[], Awaitable[Saved | None]] | None = None  # while a learner fills
    compared: ComparedVoters = field(default_factory=ComparedVoters)  # by the gate, or meanwhile
    is_repair: bool = False  # then a consumer that fails must not hold up the members
    is_proven: bool = False  # this run has checked the restored members
    _last_observation: tuple[float, EtcdObservation] | None = None

    def showing(self, sentence: str) -> Callable[[str], None]:
        """Return a function that shows this sentence, with what is missing in place of `{}`."""
        return lambda missing: self.show_wait(sentence.replace("{}", missing))

    def driver(self, name: str) -> Driver:
        return driver_of(self.wanted, name, self.hosts)

    def consumer(self, title: str) -> ConsumerSpec:
        return next(each for each in self.wanted.known_consumers if each.title == title)

    @property
    def steps(self) -> list[Step]:
        """Return those of the present plan."""
        return [each.step for each in self.planned]

    @property
    def rollout(self) -> Rollout:
        return self.recorded.rollout or Rollout(self.recorded.cluster_id)

    @property
    def changed(self) -> dict[str, ChangedMember]:
        return self.rollout.current(self.wanted)

    def changed_member(self, name: str) -> ChangedMember:
        """Return its record for the present settings, with what it had before any earlier try."""
        settings = settings_digest(self.wanted, name)
        return replace(self.rollout.changed.get(name, ChangedMember(settings)), settings=settings)

    def record(self, rollout: Rollout | None) -> None:
        if rollout != self.recorded.rollout:
            self.state.write(ROLLOUT, rollout)
            self.recorded = replace(self.recorded, rollout=rollout)

    def record_member(self, name: str, member: ChangedMember) -> None:
        rollout = self.rollout
        if not self.changed:  # another change begins
            rollout = replace(rollout, watched=(), failure="", suspects={})
        self.record(replace(rollout, changed=rollout.changed | {name: member}))

    def forget_member(self, name: str) -> None:
        others = dict(self.rollout.changed)
        if others.pop(name, None):
            self.record(replace(self.rollout, changed=others))

    async def membership(self) -> Membership:
        """As etcd reports it, or as the last wait has seen it if nothing was changed since."""
        observed, self._last_observation = self._last_observation, None
        if observed is None or self.clock.monotonic() - observed[0] > NOW_SECONDS:
            answers = await ask(self.connection, patience_with(self.recorded))
            return membership(self.wanted.roster, answers, self.recorded)
        return membership(self.wanted.roster, observed[1], self.recorded)

    async def confirm_lock(self, progress: Progress, *, first_start: bool) -> None:
        if self.lock is not None:
            await self.lock.begin(progress, first_start=first_start)

    def note_observation(self, observed: EtcdObservation) -> None:
        """Remember what a wait has seen, if all members answered."""
        for name, status in observed.answers.items():
            if status.version:
                self.releases[name] = Version.parse(status.version)
        everything = isinstance(observed.members, Known) and all(
            isinstance(status, Known) for _, status in observed.statuses
        )
        self._last_observation = (self.clock.monotonic(), observed) if everything else None

    def note(self, event: str, step: Step, why: str = "") -> None:
        self.journal.write(event, str(step), self.clock.now(), why)

    def remember_formed(self) -> None:
        """Recorded at once: from now on no member starts without its data."""
        self._write_identity(replace(self.recorded, formed=True))

    def remember_removed(self, member_id: str) -> None:
        """Recorded at once: while no member answers, the recorded ones count for the quorum."""
        if self.state.identity() is not None:  # an external cluster has none
            staying = tuple(each for each in self.recorded.member_ids if each[1] != member_id)
            self._write_identity(replace(self.recorded, member_ids=staying))

    def remember_promoted(self, name: str, member_id: str) -> None:
        """Recorded at once, like a removal: the next step may remove the voter that it replaces."""
        if self.state.identity() is not None:
            voters = tuple(sorted({*self.recorded.member_ids, (name, member_id)}))
            self._write_identity(replace(self.recorded, member_ids=voters))

    def switch_to(self, cluster: Restore | ReplacedCluster) -> None:
        """Switch to the identity of the restored cluster, or back to that of the replaced one."""
        self._write_identity(self.recorded.restored_as(cluster))

    def _write_identity(self, recorded: RecordedState) -> None:
        identity = Identity(
            self.wanted.name,
            recorded.token,
            recorded.cluster_id,
            recorded.member_ids,
            recorded.formed,
        )
        self.state.write(IDENTITY, identity)
        self.recorded = recorded

    async def reconnect(self) -> None:
        await self.connection.reopen_as(open_connection(self.wanted, self.state, self.hosts.routes))
