"""Stops and starts the control plane on the nodes of kubeadm, and renews their certificates."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial

from etcdpilot.applying.cluster_switch import complete
from etcdpilot.applying.context import StepContext
from etcdpilot.applying.rotating import read_again
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.foreign import static_pods
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy, ShellSyntax
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.locks import printable
from etcdpilot.model.steps.adoption_steps import (
    NodeStep,
    RenewOnNodes,
    StartControlPlane,
    StopControlPlane,
)
from etcdpilot.observing.certificates.node_certificates import newest_credentials
from etcdpilot.observing.clock import Clock
from etcdpilot.pki.authority import load_authority, prolonged
from etcdpilot.state.restores import has_switched, unfinished

READY_SECONDS, PAUSE_SECONDS = 300.0, 1.0
API_LOG = ShellSyntax("/var/log/pods/kube-system_kube-apiserver-*/kube-apiserver/*.log")


@dataclass(frozen=True)
class ControlPlanes:
    """Holds kubeadm's control planes, which must not run while their etcd gets new data."""

    shells: Mapping[str, RunScript] = field(default_factory=dict)  # by member; most have none

    @classmethod
    def beside(cls, members: Iterable[tuple[str, InstalledMember]]) -> ControlPlanes:
        """Return those on the nodes of these named members, which somebody else runs."""
        shells = {}
        for name, member in members:
            if isinstance(member.manager, Kubeadm) and member.manager.is_stacked:
                shells[name] = ForeignMember(member).run
        return cls(shells)

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(self.shells)

    async def stop(self) -> None:
        """Stop all, after checking that all can be stopped."""
        await self.run("reading its manifests", static_pods.CAN_STOP)
        await self.run("stopping the control plane", static_pods.STOP_CONTROL_PLANE)

    async def start(self) -> None:
        await self.run("starting the control plane", static_pods.START_CONTROL_PLANE)

    async def run(self, doing: str, script: str) -> list[bytes]:
        return await gather_all(*(shell(doing, script) for shell in self.shells.values()))

    async def wait(self, clock: Clock, show_wait: Callable[[str], None] = lambda _: None) -> str:
        """Wait until the API server on each node is ready, or raise HostFailed.

        One that cannot be asked only has to run. Return a sentence that names those, or "".
        """
        deadline = clock.monotonic() + READY_SECONDS
        while problems := await self.problems():
            if set(problems.values()) == {static_pods.NO_CLIENT}:
                what = f"Not checked: whether kube-apiserver is ready on {listed(tuple(problems))}"
                return f"{what}: {static_pods.NO_CLIENT}."
            names, whys = tuple(problems), [f"{name}: {why}" for name, why in problems.items()]
            if clock.monotonic() > deadline:
                raise HostFailed(
                    names[0],
                    f"etcd works, but kube-apiserver is not ready on {listed(names)}.",
                    why="\n".join(whys),
                    remedy=Remedy(
                        "Read its log there, and fix the cause:",
                        Command.shell("tail -n 20 {}", API_LOG),
                        THEN_AGAIN,
                    ),
                )
            show_wait(f"waiting for kube-apiserver — {'; '.join(whys)}")
            await clock.sleep(PAUSE_SECONDS)
        return ""

    async def problems(self) -> dict[str, str]:
        """Say for each API server that is not ready why."""
        outputs = await self.run("asking kube-apiserver", static_pods.API_PROBLEM)
        whys = (printable(each.decode(errors="replace").strip()) for each in outputs)
        return {name: why for name, why in zip(self.shells, whys, strict=True) if why}


async def change_nodes(step: NodeStep, context: StepContext) -> None:
    match step:
        case StopControlPlane():
            await control_planes_of(step.members, context).stop()
        case StartControlPlane():
            await start_control_plane(step, context)
        case RenewOnNodes():
            await renew(step, context)


def control_planes_of(names: tuple[str, ...], context: StepContext) -> ControlPlanes:
    """Return those beside these members of the cluster file."""

    async def run_on(name: str, doing: str, script: str) -> bytes:
        host = await context.hosts.ssh(name)
        return await host.shell.run(doing, script, patience=static_pods.STOP_SECONDS)

    return ControlPlanes({name: partial(run_on, name) for name in names})


async def start_control_plane(step: StartControlPlane, context: StepContext) -> None:
    """Also after another step has failed: if the old cluster goes on, so must Kubernetes."""
    restore = unfinished(context.state) if step.ends_restore else None
    is_unproven = restore and has_switched(context.state, restore) and not context.is_proven
    if is_unproven or not await has_quorum(context):
        raise ClusterFailed(
            "The control plane was not started, because etcd is not ready for it.",
            remedy="Run the same command again.",
        )
    control_planes = control_planes_of(step.members, context)
    await control_planes.start()
    if unchecked := await control_planes.wait(context.clock, context.show_wait):
        context.problems.append(unchecked)
    if restore is not None and context.is_proven:
        complete(restore, context)


async def has_quorum(context: StepContext) -> bool:
    """An election may be under way."""
    for _ in range(3):
        if (await context.membership()).quorum.holds:
            return True
        await context.clock.sleep(PAUSE_SECONDS)
    return False


async def renew(step: RenewOnNodes, context: StepContext) -> None:
    """Then etcdpilot takes a new copy of the certificate with which it connects."""
    is_online = (await context.membership()).quorum.holds
    await gather_all(*(renew_on(name, files, is_online, context) for name, files in step.files))
    if found := await newest_credentials(context.wanted, step.hosts, context.hosts):
        context.state.write_operator(*found)
        await read_again(context)


async def renew_on(
    name: str, files: tuple[str, ...], is_online: bool, context: StepContext
) -> None:
    directory = kubeadm.directory_on(context.wanted, context.wanted.machine(name))
    if kubeadm.AUTHORITY in files:
        await renew_authority(name, directory, context)
    names = (
        ["all"] if kubeadm.ALL in files else [kubeadm.NAMES[x] for x in files if x in kubeadm.NAMES]
    )
    await (await context.hosts.ssh(name)).shell.run(
        "renewing certificates with kubeadm",
        static_pods.RENEW,
        *(directory, "online" if is_online else "offline", *names),
        patience=static_pods.RENEW_SECONDS,
    )


async def renew_authority(name: str, directory: str, context: StepContext) -> None:
    """kubeadm has no command for that. The key is only in memory here."""
    driver, path = context.driver(name), f"{directory}/{kubeadm.AUTHORITY}"
    before = await driver.read(path)
    authority = load_authority(before, await driver.read(f"{directory}/{kubeadm.AUTHORITY_KEY}"))
    after = prolonged(authority, context.clock.now()).certificate_pem
    kept = FileToWrite(f"{path}.before-etcdpilot", 0o644, "root", authority.certificate_pem)
    await driver.configure([kept, FileToWrite(path, 0o644, "root", after)])
