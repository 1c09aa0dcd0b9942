"""What local processes and systemd services have in common: directories and ports."""

from collections.abc import Iterator, Sequence

from etcdpilot.model.advice import Remedy
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.host_files import FileSpec, InstalledFile, Text
from etcdpilot.model.spec.managers import setting_aside
from etcdpilot.model.spec.plan_phrases import FOR_HOSTS
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.platforms.platform_interface import Platform
from etcdpilot.rendering.certificate_files import files_owner, snapshot_pair
from etcdpilot.rendering.guard import guard_path, guard_text
from etcdpilot.rendering.marker import generation_path
from etcdpilot.rendering.schedule import enabled_timer, former_script_path, member_schedule


class HostPlatform(Platform):
    wording = FOR_HOSTS

    def guard_files(self, member: MemberSpec) -> tuple[FileSpec, ...]:
        owner = files_owner(self.wanted, member)
        return (FileSpec(guard_path(member), 0o755, owner, Text(guard_text(self.wanted, member))),)

    def installed_paths(self, member: MemberSpec, files: Sequence[FileSpec]) -> tuple[str, ...]:
        own = (file for file in files if not isinstance(file.content, InstalledFile))
        paths = (file.path for file in (*own, *member_schedule(self.wanted, member)))
        others = (
            enabled_timer(member),
            former_script_path(member),
            member.paths.env_file,
            generation_path(self.wanted, member),
            # It stays on the host when `auth` or the snapshots are turned off.
            *(snapshot_pair(self.wanted, member) if self.wanted.issues_certificates else ()),
        )
        return tuple(dict.fromkeys((*paths, *others)))

    def data_place(self, member: MemberSpec) -> str:
        return member.paths.data

    def marker_place(self, member: MemberSpec) -> str:
        return member.paths.marker

    def ignores_start(self, host: HostObservation) -> bool:
        return host.runs

    def process_mark(self, host: HostObservation) -> str:
        assert host.process is not None
        return str(host.process.pid)

    def was_ended_from_outside(self, host: HostObservation, boot: str) -> bool:
        return host.machine.boot != boot

    def has_foreign_service(
        self, member: MemberSpec, host: HostObservation, recorded: RecordedState
    ) -> bool:
        return False

    def is_same_place(self, one: MemberSpec, other: MemberSpec) -> bool:
        return (one.host, one.paths.data) == (other.host, other.paths.data)

    def start_refusals(
        self, inputs: PlanningInput, member: MemberSpec, host: HostObservation
    ) -> Iterator[Refusal]:
        """Another program listens on one of its ports. While a member starts or stops, its last
        process may still do so."""
        if not host.busy_ports or host.is_up or host.service.is_stopping:
            return
        if self.started_by_hand(host):
            return
        if renamed := tuple(self.stop_refusals(inputs, member, host)):
            yield from renamed
            return
        ports = ", ".join(str(port) for port in host.busy_ports)
        yield Refusal(
            f"Port {ports} of {member.host} is already in use, but {member.name} needs it.",
            "Another program listens there.",
            f"Stop that program, or change client-port or peer-port of {member.name} in the cluster file.",
            "REF-016",
            members=(member.name,),
        )

    def way_to_set_aside(self, member: MemberSpec) -> Remedy:
        command = setting_aside(member.paths.data)
        return Remedy(f"rename the directory on {member.host}:", command)
