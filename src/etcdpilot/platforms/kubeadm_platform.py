"""Members as static pods of kubeadm. etcdpilot writes no file that starts them, and no marker: the
data alone says to which cluster a node belongs, so kubeadm can reset it and join it again."""

from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.host_files import FileSpec
from etcdpilot.model.state.installed import POD_LOG
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.platforms.systemd_platform import SystemdHosts
from etcdpilot.rendering.options import Options


class StaticPods(SystemdHosts):
    def service_files(self, member: MemberSpec, options: Options) -> tuple[FileSpec, ...]:
        return ()

    def comparable_options(
        self, member: MemberSpec, host: HostObservation, wanted: Options
    ) -> dict[str, str]:
        return dict(wanted)

    def may_restart_changed(self, host: HostObservation) -> bool:
        """Assume so, because only kubeadm knows it."""
        return True

    def has_service(self, host: HostObservation) -> bool:
        return True

    def start_refusals(
        self, inputs: PlanningInput, member: MemberSpec, host: HostObservation
    ) -> Iterator[Refusal]:
        """Restored data would be in a place, or for an address, that the pod does not use."""
        options = dict(host.node.options) if host.node else {}
        described = (
            ("data-dir", "paths.data", member.paths.data),
            (
                "initial-advertise-peer-urls",
                "advertise-peer-urls",
                ",".join(member.advertise_peer_urls),
            ),
        )
        for option, key, value in described:
            if (found := options.get(option, value).rstrip("/")) != value:
                yield Refusal(
                    f"The manifest of {member.name} does not match the cluster file.",
                    f"{host.service.fragment} on {member.host} has {found} as {option}, not {value}.",
                    Remedy(
                        f"Write that as {key} of {member.name}. Or describe the cluster again:",
                        Command("adopt {} > cluster.yaml", [x.host for x in self.wanted.members]),
                    ),
                    "REF-012",
                    members=(member.name,),
                )

    def log_command(self, member: MemberSpec) -> Command:
        return POD_LOG.command

    def stop_command(self, member: MemberSpec, host: HostObservation) -> Command:
        return self.wanted.manager.stop
