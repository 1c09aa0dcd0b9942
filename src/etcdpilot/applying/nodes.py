"""Stops and starts the control plane on the nodes of kubeadm, and renews their certificates."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.restore_steps import complete
from etcdpilot.applying.rotation import read_again
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.foreign import static_pods
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.model.advice import Command, Remedy, ShellSyntax
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.files import FileToWrite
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


async def change_nodes(step: NodeStep, context: StepContext) -> None:
    match step:
        case StopControlPlane():
            doing = "stopping the control plane"
            await run_on(step.members, doing, static_pods.STOP_CONTROL_PLANE, context)
        case StartControlPlane():
            await start_control_plane(step, context)
        case RenewOnNodes():
            await renew(step, context)


async def run_on(names: tuple[str, ...], doing: str, script: str, context: StepContext) -> None:
    async def on(name: str) -> None:
        host = await context.hosts.ssh(name)
        await host.shell.run(doing, script, patience=static_pods.STOP_SECONDS)

    await gather_all(*map(on, names))


async def start_control_plane(step: StartControlPlane, context: StepContext) -> None:
    """Also after another step has failed: if the old cluster goes on, so must Kubernetes."""
    restore = unfinished(context.state) if step.ends_restore else None
    is_unproven = restore and has_switched(context.state, restore) and not context.is_proven
    if is_unproven or not await has_quorum(context):
        raise ClusterFailed(
            "The control plane was not started, because etcd is not ready for it.",
            remedy="Run the same command again.",
        )
    doing = "starting the control plane"
    await run_on(step.members, doing, static_pods.START_CONTROL_PLANE, context)
    shells = {name: context.driver(name).run_script for name in step.members}
    await wait_for_api_servers(shells, context.clock, context.show_wait)
    if restore is not None and context.is_proven:
        complete(restore, context)


async def has_quorum(context: StepContext) -> bool:
    """An election may be under way."""
    for _ in range(3):
        if (await context.membership()).quorum.holds:
            return True
        await context.clock.sleep(PAUSE_SECONDS)
    return False


async def wait_for_api_servers(
    shells: Mapping[str, RunScript], clock: Clock, show_wait: Callable[[str], None]
) -> None:
    async def problem_of(name: str) -> str:
        doing = "asking kube-apiserver"
        said = await shells[name](doing, static_pods.API_PROBLEM)
        return printable(said.decode(errors="replace").strip())

    names, deadline = tuple(shells), clock.monotonic() + READY_SECONDS
    while True:
        found = zip(names, await gather_all(*map(problem_of, names)), strict=True)
        problems = {name: why for name, why in found if why}
        if not problems:
            return
        names, whys = tuple(problems), [f"{name}: {why}" for name, why in problems.items()]
        if clock.monotonic() > deadline:
            raise HostFailed(
                names[0],
                f"etcd works, but kube-apiserver is not ready on {listed(names)}.",
                why="\n".join(whys),
                remedy=Remedy(
                    "Read its log there, fix the cause, and run the same command again:",
                    Command.shell("tail -n 20 {}", API_LOG),
                ),
            )
        show_wait(f"waiting for kube-apiserver — {'; '.join(whys)}")
        await clock.sleep(PAUSE_SECONDS)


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
