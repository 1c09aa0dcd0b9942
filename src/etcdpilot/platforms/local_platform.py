"""Members as processes of this machine. Each has a folder with its name, and a script in it."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import Act, Command
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.host_files import FileSpec, Text
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.platforms.on_hosts import HostPlatform
from etcdpilot.rendering.local_script import local_script, programs_in, script_path
from etcdpilot.rendering.options import Options


class LocalProcesses(HostPlatform):
    def service_files(self, member: MemberSpec, options: Options) -> tuple[FileSpec, ...]:
        """All options are flags, because the process is found by its arguments."""
        script = Text(local_script(member, options))
        return (FileSpec(script_path(member), 0o700, member.service.user, script),)

    def as_last_run(self, member: MemberSpec, run: LastRun) -> MemberSpec:
        return replace(member, paths=replace(member.paths, bin=run.programs or member.paths.bin))

    def binaries_in(self, text: str) -> str:
        return programs_in(text)

    def start_refusals(
        self, inputs: PlanningInput, member: MemberSpec, host: HostObservation
    ) -> Iterator[Refusal]:
        """A renamed member has another folder, so it seems to run elsewhere."""
        entry = inputs.entries.get(member.name)
        if entry is None or entry.name in ("", member.name) or host.runs or host.data.has_member:
            yield from super().start_refusals(inputs, member, host)
            return
        yield Refusal(
            f"{entry.name} is called {member.name} in the cluster file, but a local member cannot be renamed.",
            "Its data is in a directory with its name. Nothing was changed.",
            f"Call it {entry.name} again in the cluster file.",
            "REF-012",
        )

    def local_logs(self) -> tuple[str, ...]:
        return tuple(map(log_path, self.wanted.members))

    def log_command(self, member: MemberSpec) -> Command:
        return Command.shell("tail {}", log_path(member))

    def stop_command(self, member: MemberSpec, host: HostObservation) -> Command:
        assert host.process is not None
        return Command.shell("kill {}", host.process.pid).doing(Act.STOP)


def log_path(member: MemberSpec) -> str:
    return f"{member.paths.config}/etcd.log"
