"""Members as systemd services, each on its own machine."""

import posixpath
from collections.abc import Iterator, Sequence

from etcdpilot.libs.systemd_files import ServiceUnit, file_variables
from etcdpilot.model.advice import Act, Command
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import LIBRARIES, MemberSpec
from etcdpilot.model.spec.host_files import FileSpec, Text
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.platforms.cluster_marks import belongs_to, has_adopted_data
from etcdpilot.platforms.on_hosts import HostPlatform
from etcdpilot.platforms.platform_interface import BackupTimer
from etcdpilot.rendering.marker import controller_path
from etcdpilot.rendering.options import Options, split, variable
from etcdpilot.rendering.process_options import environment_options, flag_options, options_in_force
from etcdpilot.rendering.schedule import enabled_timer, member_schedule, on_members, timer_unit
from etcdpilot.rendering.unit import HEADER, env_file, is_unit_of, unit, unit_path
from etcdpilot.rendering.unit_quoting import glob_path

# They are never flags. The cluster file refuses them too.
UNSUPPORTED = ("ETCD_WAL_DIR", "ETCD_CONFIG_FILE", "ETCD_FORCE_NEW_CLUSTER")


def options_in_files(member: MemberSpec, host: HostObservation) -> dict[str, str]:
    """Read the options in the member's unit and environment file."""
    unit_file = host.file(unit_path(member))
    variables = host.file(member.paths.env_file)
    service = ServiceUnit(
        [unit_file.text] if unit_file else [], unit_path(member).rpartition("/")[2]
    )
    environment = file_variables(variables.text) if variables else {}
    return environment_options(environment) | flag_options(tuple(service.command(environment)))


class SystemdHosts(HostPlatform):
    """Has the timers and binaries of any host with systemd, whatever starts its member."""

    def backup_timer(self, member: MemberSpec) -> BackupTimer:
        return BackupTimer(
            name=f"{timer_unit(member)}.timer",
            files=member_schedule(self.wanted, member),
            link=enabled_timer(member),
            snapshots=on_members(self.wanted).directory,
        )

    def installed_paths(self, member: MemberSpec, files: Sequence[FileSpec]) -> tuple[str, ...]:
        return (*super().installed_paths(member, files), controller_path(self.wanted.name))

    def has_reached_etcd(self, host: HostObservation) -> bool:
        """Before that, the process is systemd or the guard."""
        return executable_of(host).rpartition("/")[2].startswith("etcd")

    def is_same_place(self, one: MemberSpec, other: MemberSpec) -> bool:
        same_service = (one.host, one.service.unit) == (other.host, other.service.unit)
        return same_service or super().is_same_place(one, other)

    def removal_refusals(
        self, inputs: PlanningInput, member: MemberSpec, host: HostObservation
    ) -> Iterator[Refusal]:
        # A freed host of an adopted cluster has its first unit again, without marker and data.
        installed = (x for x in host.etcds if x.cluster_id or isinstance(x.marker, Known))
        if any(belongs_to(self.wanted, etcd, inputs.recorded) for etcd in installed):
            yield Refusal(
                f"{member.name} was installed with other paths than those in the cluster file.",
                f"{member.paths.config} on {member.host} is empty, but {self.wanted.name} has a service there.",
                "Restore the previous paths in the cluster file, then run this again.",
                "I24",
            )


class SystemdServices(SystemdHosts):
    def service_files(self, member: MemberSpec, options: Options) -> tuple[FileSpec, ...]:
        """Only root can read the env file, because it contains the cluster token."""
        environment, flags = split(options, member.service.style)
        text = Text(unit(self.wanted, member, environment, flags))
        service = FileSpec(unit_path(member), 0o644, "root", text)
        if not environment:
            return (service,)
        return (
            FileSpec(member.paths.env_file, 0o600, "root", Text(env_file(environment))),
            service,
        )

    def unit_file(self, member: MemberSpec) -> str:
        return unit_path(member)

    def is_sandboxed(self, member: MemberSpec) -> bool:
        return member.service.sandbox

    def present_data_place(self, member: MemberSpec, host: HostObservation) -> str:
        """From its running process, or else from the files that start it."""
        if host.runs:
            return options_in_force(host).get("data-dir", "").rstrip("/")
        return options_in_files(member, host).get("data-dir", "").rstrip("/")

    def comparable_options(
        self, member: MemberSpec, host: HostObservation, wanted: Options
    ) -> dict[str, str]:
        """Without those from the user's own environment file."""
        running = options_in_force(host)
        if host.process is None or not member.service.users_env_file:
            return running
        own = {*wanted, *flag_options(host.process.arguments)}
        return {option: value for option, value in running.items() if option in own}

    def file_of_the_user(self, member: MemberSpec) -> str:
        return member.service.users_env_file

    def options_of_the_user(self, member: MemberSpec, host: HostObservation) -> dict[str, str]:
        theirs = host.file(self.file_of_the_user(member))
        return environment_options(file_variables(theirs.text)) if theirs else {}

    def outdated_binary(self, host: HostObservation) -> str:
        places = tuple(f"/{each}/etcd-{self.wanted.version}/etcd" for each in LIBRARIES)
        if not executable_of(host).endswith(places):
            # Another one was installed, for example by an interrupted run.
            return f"it still runs {executable_of(host)}"
        if isinstance(host.binary, Unknown):
            return "its etcd binary was changed after it was installed"
        return ""

    def outdated_service(
        self, member: MemberSpec, host: HostObservation, changed: Sequence[FileSpec]
    ) -> str:
        for file in changed:
            if file.path.endswith(".service") and needs_restart(file, member, host):
                return f"{file.path.rsplit('/', 1)[-1]} changed"
        return ""

    def has_service(self, host: HostObservation) -> bool:
        own = (etcd for etcd in host.etcds if etcd.member_id == host.data.member_id)
        return super().has_service(host) or any(e.running or e.unit for e in own)

    def has_our_service(self, member: MemberSpec, host: HostObservation) -> bool:
        there = host.file(unit_path(member))
        return there is not None and is_unit_of(self.wanted.name, there.text)

    def has_foreign_service(
        self, member: MemberSpec, host: HostObservation, recorded: RecordedState
    ) -> bool:
        named = (etcd for etcd in host.etcds if etcd.unit == f"{member.service.unit}.service")
        return not all(belongs_to(self.wanted, etcd, recorded) for etcd in named)

    def started_by_hand(self, host: HostObservation) -> int:
        """After an interruption, its host may already have the files for its service."""
        if not has_adopted_data(self.wanted, host) or host.runs:
            return 0
        own = (etcd for etcd in host.etcds if etcd.member_id == host.data.member_id)
        return next((etcd.pid for etcd in own if etcd.running and not etcd.unit), 0)

    def needs_freeing(self, former: MemberSpec) -> bool:
        in_use = {(member.host, member.paths.config) for member in self.wanted.members}
        return (former.host, former.paths.config) not in in_use

    def occupation(self, inputs: PlanningInput) -> tuple[Refusal, frozenset[str]] | None:
        from etcdpilot.platforms.other_etcds import of_other_etcds, others_in_the_way

        found = list(others_in_the_way(inputs))
        if not found:
            return None
        return of_other_etcds(self.wanted, found), frozenset(each.member.name for each in found)

    def option_refusals(
        self, member: MemberSpec, host: HostObservation, options: Options
    ) -> Iterator[Refusal]:
        yield from environment_refusals(member, host, options)
        data = self.present_data_place(member, host)
        wal = self.present_wal_place(member, host)
        if data and (wal != member.paths.wal or (wal and data != member.paths.data)):
            yield Refusal(
                f"The data of {member.name} cannot be moved.",
                f"It is in {data}, with its WAL in {wal or f'{data}/member/wal'}. A WAL is only moved as a part of "
                "its data directory.",
                "Set paths.data and paths.wal back. To change them, remove the member and add it again.",
                "I7",
                members=(member.name,),
            )

    def present_wal_place(self, member: MemberSpec, host: HostObservation) -> str:
        """Empty if it is in the data directory. As in the cluster file, if nothing shows it."""
        options = options_in_force(host)
        if host.process and options:
            wal = posixpath.join(host.process.directory or "/", options.get("wal-dir") or "/")
            usual = ("/", posixpath.normpath(f"{options.get('data-dir')}/member/wal"))
            return "" if posixpath.normpath(wal) in usual else posixpath.normpath(wal)
        if not self.has_our_service(member, host):
            return member.paths.wal
        return options_in_files(member, host).get("wal-dir", "")

    def stop_refusals(
        self, inputs: PlanningInput, member: MemberSpec, host: HostObservation
    ) -> Iterator[Refusal]:
        from etcdpilot.platforms.other_etcds import renamed_service

        return renamed_service(self.wanted, member, host, inputs.recorded)

    def log_command(self, member: MemberSpec) -> Command:
        return Command.shell("journalctl -u {}", member.service.unit)

    def stop_command(self, member: MemberSpec, host: HostObservation) -> Command:
        return Command.shell("systemctl disable --now {}", member.service.unit).doing(Act.STOP)


def executable_of(host: HostObservation) -> str:
    return host.process.executable if host.process else ""


def needs_restart(unit: FileSpec, member: MemberSpec, host: HostObservation) -> bool:
    """Whether a changed unit would run etcd differently. Options for a first start make no
    difference, and neither does an environment file of the user that sets nothing."""
    there = host.file(unit.path)
    if there is None or not isinstance(unit.content, Text):
        return there is not None
    before, after = without_initial(there.text), without_initial(unit.content.text)
    if path := member.service.users_env_file:
        theirs, line = host.file(path), f"EnvironmentFile=-{glob_path(path)}"
        if (theirs is None or not file_variables(theirs.text)) and line not in before:
            after = [each for each in after if each != line]
    return before != after


def without_initial(unit: str) -> list[str]:
    return [
        line for line in unit.splitlines() if "--initial-" not in line and "--discovery" not in line
    ]


def environment_refusals(
    member: MemberSpec, host: HostObservation, options: Options
) -> Iterator[Refusal]:
    """The user's environment file sets options that only etcdpilot may set. etcd does not start if
    an option is set there and as a flag."""
    path = member.service.users_env_file
    there = host.file(path) if path else None
    if there is None:
        return
    flags = {variable(option) for option in options}
    assigned = file_variables(there.text)
    twice = tuple(name for name in assigned if name in flags)
    unsupported = tuple(name for name in assigned if name in UNSUPPORTED)
    reasons = []
    if twice:
        reasons.append("etcd does not start when the new unit sets the same option as a flag.")
    if unsupported:
        reasons.append(f"etcdpilot does not support {listed(unsupported)}.")
    if reasons:
        # The unit may still read a file that etcdpilot has written for another `style`.
        remove = "" if there.text.startswith(HEADER) else f"Remove these lines from {path}, or: "
        yield Refusal(
            f"{path} on the host of {member.name} sets {listed(twice + unsupported)}, which is not allowed there.",
            " ".join(reasons),
            f"{remove}Remove `env-file` from the cluster file, and run this again.",
            "REF-019",
            members=(member.name,),
        )
