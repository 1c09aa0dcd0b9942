"""A member that is a static pod of kubeadm, on a node that is reached with SSH."""

from copy import replace

from etcdpilot.drivers.host_facts import certificates
from etcdpilot.drivers.systemd_driver import SystemdDriver
from etcdpilot.hosts.foreign import static_pods
from etcdpilot.hosts.host_interface import HostQuery
from etcdpilot.hosts.scripts.script_output import Answers, answers
from etcdpilot.model.advice import Command
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.state.installed import POD_LOG
from etcdpilot.model.state.kubeadm_node_state import NodeObservation
from etcdpilot.model.state.observation import HostObservation, ServiceObservation
from etcdpilot.rendering.schedule import timer_unit
from etcdpilot.rendering.static_pod_options import image_release, manifest_options


class KubeadmDriver(SystemdDriver):
    async def _look(self, question: HostQuery) -> HostObservation:
        """Also at the manifests, and at the files that a renewal needs."""
        directory = kubeadm.directory_on(self.wanted, self.member)
        serving, key = f"{directory}/{kubeadm.SERVING}", f"{directory}/{kubeadm.AUTHORITY_KEY}"
        files, texts = (*question.files, serving, key), (*question.texts, serving)
        host = await super()._look(replace(question, files=files, texts=texts))
        arguments = (f"{timer_unit(self.member)}.service", "log" if question.log else "")
        pods = answers(await self.run_script("reading its manifests", static_pods.LOOK, *arguments))
        manifest = static_pods.manifest_text(pods)
        shown = dict(certificates(host.files)).get(serving)
        node = NodeObservation(
            options=options_in(manifest),
            active=tuple(pods["active"]),
            parked=tuple(pods["parked"]),
            api_runs=any(pods["api"]),
            api_expires=shown.not_after if shown else None,
            has_ca_key=host.file(key) is not None,
            release=image_release(manifest),
            copies=tuple(pods["copy"]),
        )
        return replace(
            host,
            files=tuple(each for each in host.files if each.path in question.files),
            certificates=tuple(each for each in host.certificates if each[0] != serving),
            service=self._service(host, pods),
            failed_backup=pods.first("backup"),
            node=node,
        )

    def _service(self, host: HostObservation, pods: Answers) -> ServiceObservation:
        """As if the pod were a unit. While the kubelet sees its manifest, it starts it again."""
        path, kubelet = pods.first("manifest"), pods.first("kubelet")
        is_seen = path == self.member.service.unit
        is_coming = is_seen and kubelet in ("active", "activating")
        if not is_seen:
            why = f"etcd.yaml is in {path}" if path else "etcd.yaml is missing"
        else:
            why = f"the kubelet is {kubelet}"
        return ServiceObservation(
            fragment=path,
            enabled=is_seen,
            active="active" if host.runs else "activating" if is_coming else "inactive",
            result="" if host.runs else why,
            restarts=0,  # the kubelet also counts every boot
            log_tail=tuple(pods.first("log").splitlines()),
        )

    async def way_to_stop(self) -> Command | None:
        return self.wanted.manager.stop

    def member_location(self) -> MemberLocation:
        location = super().member_location()
        return replace(
            location, log=POD_LOG, where=self.member.service.unit, manager_unit="kubelet"
        )

    async def enable(self) -> None:
        """`start` does that."""

    async def start(self) -> None:
        await self._change("putting etcd.yaml back", static_pods.START_ETCD)

    async def restart(self, voters: int = 0) -> None:
        await self._change("stopping etcd, which the kubelet restarts", static_pods.RESTART_ETCD)

    async def stop(self, *, stay_down: bool = False) -> None:
        """It always stays down."""
        await self._change("stopping the pod of etcd", static_pods.STOP_ETCD)

    async def stop_at_once(self) -> None:
        """Leave it to the kubelet, which would restart a process that was killed."""
        await self.stop()

    async def _change(self, doing: str, script: str) -> None:
        host = await self.hosts.ssh(self.name)
        await host.shell.run(doing, script, patience=static_pods.STOP_SECONDS)


def options_in(manifest: str) -> tuple[tuple[str, str], ...]:
    try:
        return tuple(manifest_options(manifest, with_host_paths=True).items())
    except ValueError:
        return ()
