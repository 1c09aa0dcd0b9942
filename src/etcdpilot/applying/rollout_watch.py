"""Watches the members of a rolling change, because etcd may respond and crash seconds later.

A member has ended if the process that first answered with the change is gone. Its supervisor may
have started another one, so an answer proves nothing.
"""

import os
from contextlib import suppress
from copy import replace

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.rollback import require_others_running, roll_back_all
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.rollout_watch_time import WATCH_VARIABLE, parse_watch
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.rollout import ChangedMember, digest_of
from etcdpilot.model.steps.member_steps import StartLearner
from etcdpilot.model.steps.steps import Step, changes_running_member
from etcdpilot.observing.starts.service_states import why_not_running
from etcdpilot.platforms.platform_interface import Platform
from etcdpilot.platforms.platform_registry import platform_of

LOOK_EVERY = 1.0
NO_PROCESS = "none"


def process_mark(host: HostObservation, platform: Platform) -> str:
    """Return an identifier of the member's present process, which changes when it restarts."""
    return platform.process_mark(host) if host.runs else NO_PROCESS


def has_ended(member: ChangedMember, host: HostObservation, platform: Platform) -> bool:
    """Tell whether the process that first answered with the change has exited since.

    A member that has lost its data does not count. It is left to the plan, which replaces it.
    """
    is_same = process_mark(host, platform) == member.process and host.machine.boot == member.boot
    return host.data.has_member and not (host.runs and is_same)


async def inspect_unless_lost(name: str, context: StepContext) -> HostObservation | None:
    """Inspect a member's host. Return None if it is lost, and already counted as down."""
    try:
        host = await context.driver(name).inspect()
    except HostFailed:
        if (await context.membership()).is_voting(name):
            raise
        return None
    # On a silent node, only the pod of a member that leaves can be inspected.
    return None if host.silent_node else host


async def confirm_none_ended(context: StepContext) -> None:
    """If a changed member has ended, roll all of them back, and raise ClusterFailed."""
    if not context.rollout.failure:
        await record_endings(context)
    if context.rollout.failure and context.changed:
        await roll_back_all(context)


async def record_endings(context: StepContext) -> None:
    """Record which changed members have ended, and whether their new settings may be the cause."""
    started = {name: member for name, member in context.changed.items() if member.process}
    hosts = await gather_all(*(inspect_unless_lost(name, context) for name in started))
    platform = platform_of(context.wanted)
    causes = []
    suspects = {}
    for (name, member), host in zip(started.items(), hosts, strict=True):
        if host is None or not has_ended(member, host, platform):
            continue
        ending = await why_not_running(
            context.wanted.machine(name), context.hosts, has_crashed=True
        )
        cause = ending.sentence.rstrip(".") or "it was started again"
        causes.append(f"{name} exited after the change: {cause}.")
        is_in_cluster_file = member.files or member.binaries or member.is_final
        if is_in_cluster_file and not platform.was_ended_from_outside(host, member.boot):
            suspects[name] = member.settings
    if causes:
        failed = replace(context.rollout, failure="\n".join(causes), suspects=suspects)
        context.record(replace(failed, watch_seconds=context.watch_seconds))


async def note_process(name: str, context: StepContext) -> None:
    """Record the present process of a member, once its supervisor reports that it runs."""
    host = context.just_started.pop(name, None) or await context.driver(name).inspect()
    deadline = context.clock.monotonic() + context.wanted.abilities.report_seconds
    while not host.runs and context.clock.monotonic() < deadline:
        await context.clock.sleep(0.2)
        host = await context.driver(name).inspect()
    member = context.changed_member(name)
    mark = process_mark(host, platform_of(context.wanted))
    context.record_member(name, replace(member, process=mark, boot=host.machine.boot))


def configuration_digest(name: str, context: StepContext) -> str:
    """Return a digest that is equal for members with the same release, options and service."""
    member = context.wanted.machine(name)
    release = context.releases.get(name, context.wanted.version)
    service = replace(member.service, unit="", working_directory="")
    return digest_of(release, member.options, service)


async def watch(names: tuple[str, ...], context: StepContext) -> None:
    """Wait some seconds and check that these changed members keep running, or roll them back.

    This is skipped if a member with the same configuration was watched before.
    """
    digests = {configuration_digest(name, context) for name in names}
    unwatched = digests.difference(context.rollout.watched)
    if not unwatched or not context.watch_seconds:
        return
    context.show_wait(
        f"watching for {context.watch_seconds:.0f} s that etcd keeps running on {listed(names)}"
    )
    deadline = context.clock.monotonic() + context.watch_seconds
    while context.clock.monotonic() < deadline:
        await context.clock.sleep(LOOK_EVERY)
        await confirm_none_ended(context)
        await require_others_running(tuple(context.changed), context)
    watched = (*context.rollout.watched, *sorted(unwatched))
    context.record(replace(context.rollout, watched=watched))


async def forgive_outside_stops(context: StepContext) -> None:
    """Reset the watch of changed members that a person or a reboot has stopped meanwhile.

    Such an exit is not the fault of the change, and must not cause a rollback.
    """
    started = {name: member for name, member in context.changed.items() if member.process}
    if context.rollout.failure:
        return
    for name, member in started.items():
        host = await inspect_unless_lost(name, context)
        if host is None:
            continue
        was_stopped = platform_of(context.wanted).was_ended_from_outside(host, member.boot)
        has_rebooted = host.machine.boot != member.boot
        if has_rebooted and host.runs and not host.service.restarts:
            context.record(replace(context.rollout, watched=()))
            await note_process(name, context)
        elif was_stopped and not host.is_enabled and name in context.to_start:
            context.record(replace(context.rollout, watched=()))
            context.record_member(name, replace(member, process=""))


async def resume_rollout(context: StepContext) -> None:
    """Resume watching the members that an interrupted plan has changed already.

    If one of them has crashed since, all are rolled back, and ClusterFailed is raised.
    """
    await forgive_outside_stops(context)
    await confirm_none_ended(context)
    restarted = tuple(name for name in context.changed if name not in context.to_start)
    for name in restarted:
        if not context.changed[name].process:
            with suppress(HostFailed):  # see `inspect_unless_lost`
                await note_process(name, context)


async def before_stopping(context: StepContext) -> None:
    """Before another member stops, watch the changed ones and confirm that they keep running."""
    started = tuple(name for name, member in context.changed.items() if member.process)
    await watch(started, context)
    await confirm_none_ended(context)


async def after_starting(step: Step, context: StepContext) -> None:
    """Note the new processes, and watch them. After the last start, all are confirmed."""
    is_change = changes_running_member(step) or isinstance(step, StartLearner)
    names = tuple(name for name in step.hosts if is_change or name in context.changed)
    for name in step.hosts:
        context.to_start.remove(name)
    await gather_all(*(note_process(name, context) for name in names))
    await watch(names, context)
    if not context.to_start:
        await confirm_none_ended(context)


def watch_seconds(wanted: ClusterSpec) -> float:
    """Return how long to watch, as the cluster file, the environment or else the platform says."""
    if wanted.watch_seconds is not None:
        return wanted.watch_seconds
    text = os.environ.get(WATCH_VARIABLE)
    if not text:
        return wanted.abilities.watch_seconds
    try:
        return parse_watch(text)
    except ValueError as error:
        raise SpecError(f"${WATCH_VARIABLE} {error}.") from None
