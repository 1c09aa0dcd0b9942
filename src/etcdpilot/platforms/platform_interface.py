"""What plans and steps may know about how a member runs, in place of its paths, unit or pod.

What a platform can do at all is in `model/spec/abilities.py`, and its I/O is in `drivers/`.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar

from msgspec import Struct

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import FileSpec
from etcdpilot.model.spec.plan_phrases import Wording
from etcdpilot.model.state.edited_objects import Drift
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import LastRun, RecordedState
from etcdpilot.model.state.rollout import ChangedMember
from etcdpilot.rendering.options import Options
from etcdpilot.rendering.process_options import options_in_force


class BackupTimer(Struct, frozen=True):
    """`link`: a file that exists while it is enabled. `snapshots`: where it writes."""

    name: str
    files: tuple[FileSpec, ...]
    link: str
    snapshots: str


@dataclass(frozen=True)
class Platform(ABC):
    wanted: ClusterSpec
    wording: ClassVar[Wording]

    # What a member consists of.

    @abstractmethod
    def service_files(self, member: MemberSpec, options: Options) -> tuple[FileSpec, ...]:
        """Those that start etcd with these options."""

    @abstractmethod
    def guard_files(self, member: MemberSpec) -> tuple[FileSpec, ...]:
        """Those that keep it from starting without its data."""

    def unit_file(self, member: MemberSpec) -> str:
        """Return the path of its systemd unit, or "" if no unit starts it."""
        return ""

    def backup_timer(self, member: MemberSpec) -> BackupTimer | None:
        """None without the ability `has_timers`."""
        return None

    @abstractmethod
    def installed_paths(self, member: MemberSpec, files: Sequence[FileSpec]) -> tuple[str, ...]:
        """All that etcdpilot may have written for it. `files`: those that it has now."""

    @abstractmethod
    def data_place(self, member: MemberSpec) -> str:
        """Where the cluster file wants its data."""

    def observed_data_place(self, member: MemberSpec, host: HostObservation) -> str:
        """Name the place that `host.data` describes, so that a person can find it."""
        return self.data_place(member)

    def option_patch(self, option: str, value: str) -> Command | None:
        """The command that sets an option of etcd, if the settings are in no cluster file."""
        return None

    def state_place(self) -> str:
        """Name where the platform keeps the only state. Return "" if the users keep it."""
        return ""

    @abstractmethod
    def marker_place(self, member: MemberSpec) -> str: ...

    def as_last_run(self, member: MemberSpec, run: LastRun) -> MemberSpec:
        """The member with the binaries of that run. An image follows from the release, and on a
        host their path never changes. The recorded one may come from etcd's user there, and systemd
        runs a binary with a leading plus sign as root."""
        return member

    def binaries_in(self, text: str) -> str:
        """The binaries that one of its files selects. Empty if it selects none, like a unit: that
        names a symlink, which the installation switches."""
        return ""

    # What differs from the cluster file.

    def present_data_place(self, member: MemberSpec, host: HostObservation) -> str:
        """Where its data is now. Empty if that is unknown, or if data never moves."""
        return ""

    def comparable_options(
        self, member: MemberSpec, host: HostObservation, wanted: Options
    ) -> dict[str, str]:
        """Those of the running member that etcdpilot is responsible for."""
        return options_in_force(host)

    def file_of_the_user(self, member: MemberSpec) -> str:
        """Return the path of its environment file if that is not ours, or empty."""
        return ""

    def options_of_the_user(self, member: MemberSpec, host: HostObservation) -> dict[str, str]:
        """Return the options that its next start reads from that file."""
        return {}

    def has_reached_etcd(self, host: HostObservation) -> bool:
        """False while the process of a member still prepares the start of etcd."""
        return True

    def outdated_binary(self, host: HostObservation) -> str:
        """Why a running member must restart although it reports the wanted release, or empty."""
        return ""

    def outdated_service(
        self, member: MemberSpec, host: HostObservation, changed: Sequence[FileSpec]
    ) -> str:
        """Why it must restart for these files although its options stay, or empty. A local script
        has nothing but the binary and the options."""
        return ""

    def may_restart_changed(self, host: HostObservation) -> bool:
        """Tell whether a plain restart may bring in settings that were written before."""
        return False

    def drift(self, host: HostObservation) -> tuple[Drift, ...]:
        """Return the edits of objects that are made from its files. On a host, there are none."""
        return ()

    def reverts_drift(self, file: FileSpec) -> bool:
        """Tell whether writing this file also puts those objects back."""
        return False

    def way_to_release(self, drift: Drift) -> Advice:
        """Say how to have an edit reverted that is only reported, because it may be old."""
        return ""

    # What has become of its process.

    def is_unready(self, host: HostObservation) -> bool:
        """Whether the platform's own probe has found that it serves no clients."""
        return False

    @abstractmethod
    def ignores_start(self, host: HostObservation) -> bool:
        """Tell whether a start would leave it running as it is."""

    @abstractmethod
    def process_mark(self, host: HostObservation) -> str:
        """Return what tells the process of a running member from its next one."""

    @abstractmethod
    def was_ended_from_outside(self, host: HostObservation, boot: str) -> bool:
        """Tell whether a process that ran during `boot` has ended through no fault of etcd."""

    # Whose a service or a place is.

    def has_service(self, host: HostObservation) -> bool:
        """Whether something runs or can start its data, whoever has installed that."""
        return host.runs or bool(host.service.fragment)

    def has_our_service(self, member: MemberSpec, host: HostObservation) -> bool:
        """Whether the service itself says that it was written for this cluster. Scripts and
        manifests name none."""
        return False

    @abstractmethod
    def has_foreign_service(
        self, member: MemberSpec, host: HostObservation, recorded: RecordedState
    ) -> bool:
        """Whether another cluster uses the service with this member's name."""

    def started_by_hand(self, host: HostObservation) -> int:
        """The process of an adopted member that runs without a service; 0 if there is none."""
        return 0

    @abstractmethod
    def is_same_place(self, one: MemberSpec, other: MemberSpec) -> bool:
        """Whether both would have the same data, or the same service."""

    def needs_freeing(self, former: MemberSpec) -> bool:
        """Whether the files of a former member are removed. Never if a member still needs them.
        A local one keeps its folder, with its log and its renamed data."""
        return False

    # What stands in the way.

    def occupation(self, inputs: PlanningInput) -> tuple[Refusal, frozenset[str]] | None:
        """If other etcds use what members need: one refusal, and those members. Pods share no
        ports and no directories, and beside local members other etcds show only as taken ports."""
        return None

    @abstractmethod
    def start_refusals(
        self, inputs: PlanningInput, member: MemberSpec, host: HostObservation
    ) -> Iterator[Refusal]:
        """It could not start here as the cluster file describes it."""

    def option_refusals(
        self, member: MemberSpec, host: HostObservation, options: Options
    ) -> Iterator[Refusal]:
        """Something that etcdpilot does not write contradicts these options. A local member
        starts without the ETCD_* variables of the user."""
        return iter(())

    def stop_refusals(
        self, inputs: PlanningInput, member: MemberSpec, host: HostObservation
    ) -> Iterator[Refusal]:
        """It seems to be stopped, but runs in a way that `stop` does not reach."""
        return iter(())

    def keeps_placement(self, change: ChangedMember | None, host: HostObservation) -> bool:
        """Tell whether a member is known to ask the same of its machine as before the change."""
        return False

    def volume_refusals(self, name: str, host: HostObservation) -> Iterator[Refusal]:
        """Refuse if the platform would delete the member's volume as soon as it stops."""
        return iter(())

    def removal_refusals(
        self, inputs: PlanningInput, member: MemberSpec, host: HostObservation
    ) -> Iterator[Refusal]:
        """It has no marker, but is installed in a way that `remove` does not reach."""
        return iter(())

    def is_sandboxed(self, member: MemberSpec) -> bool:
        """Whether its service files have the restrictions of systemd."""
        return False

    def place_warnings(self, member: MemberSpec, host: HostObservation) -> Iterator[Advice]:
        """What the cluster file asks for, but no step can give to this member."""
        return iter(())

    # What a person would type where the member runs.

    def local_logs(self) -> tuple[str, ...]:
        """List the members' log files on this machine that no other program rotates."""
        return ()

    @abstractmethod
    def log_command(self, member: MemberSpec) -> Command: ...

    @abstractmethod
    def stop_command(self, member: MemberSpec, host: HostObservation) -> Command:
        """For a member that runs. It stays stopped."""

    @abstractmethod
    def way_to_set_aside(self, member: MemberSpec) -> Remedy:
        """The end of a sentence, and the command."""
