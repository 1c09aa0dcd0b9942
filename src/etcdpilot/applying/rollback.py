"""Restores the previous files and binaries of members that fail after a change.

The state records them before they are replaced, so the next command can finish a rollback. Only
certificates and keys are kept in memory.
"""

import posixpath
from collections.abc import Iterable
from contextlib import aclosing, suppress
from copy import replace

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.last_runs import last_run, record_configured_releases, record_next_release
from etcdpilot.applying.members import hand_over_first
from etcdpilot.applying.waits import answers, waits_for_answers
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.libs import pem
from etcdpilot.libs.pem_text import PemError, mentions_key
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import PLAN_AGAIN, ClusterFailed, HostFailed, StalePlanError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.host_files import FileToWrite, Text
from etcdpilot.model.state.rollout import CORRECT_OR_RETRY, ChangedMember, PreviousFile
from etcdpilot.model.steps.steps import WriteFiles
from etcdpilot.observing.members.member_status import ask_only
from etcdpilot.rendering.certificate_files import list_path
from etcdpilot.rendering.guard import guard_path


async def keep_files(
    step: WriteFiles, coming: dict[str, list[FileToWrite]], context: StepContext
) -> None:
    """Remember the files that this step will overwrite, so that a rollback can restore them.

    This is done only for members that the plan starts. Certificates that several members get at
    once are a renewal, which is never rolled back.
    """
    for name, specs in step.files:
        text_paths = {spec.path for spec in specs if isinstance(spec.content, Text)}
        member = context.wanted.machine(name)
        has_settings = bool(text_paths - {member.paths.marker, guard_path(member)})
        lasting = (member.paths.marker, list_path(member))  # no rollback shortens the list
        files = [file for file in coming.get(name, ()) if file.path not in lasting]
        if not has_settings:  # a new guard alone is no change of the member
            files = [file for file in files if file.path not in text_paths]
        if len(coming) > 1:
            files = [file for file in files if file.path in text_paths]
        if has_settings and context.recorded.formed:
            context.reconfigured.add(name)
        if files and name in context.to_start:
            await keep_member_files(name, files, text_paths, context)


async def keep_member_files(
    name: str, coming: Iterable[FileToWrite], text_paths: set[str], context: StepContext
) -> None:
    """Read and remember the present contents of the files that one member is about to get.

    If one cannot be read, the member cannot be rolled back.
    """
    member = await before_change(name, context)
    try:
        previous = await gather_all(*(read_previous_file(name, file, context) for file in coming))
    except HostFailed:
        context.record_member(name, replace(member, is_final=True))
        return
    files = {file.path: file for file in member.files}
    for file in filter(None, previous):
        if file.path in text_paths:
            text = file.data.decode(errors="surrogateescape")
            files.setdefault(file.path, PreviousFile(file.path, file.mode, file.owner, text))
        else:
            certificates = context.previous_certificates.setdefault(name, {})
            certificates.setdefault(file.path, file)
    context.record_member(name, replace(member, files=tuple(files.values())))


async def before_change(name: str, context: StepContext) -> ChangedMember:
    """Return the rollback record of a member that is about to change, with its previous release.

    The release is asked of the member, or taken from its last run, unless it is recorded already.
    If the member was changed and started before, the watch of the rollout begins again.
    """
    member = context.changed_member(name)
    if member.process:
        context.record(replace(context.rollout, watched=()))
        member = ChangedMember(member.settings) if member.is_final else replace(member, process="")
    if member.release is not None:
        return member
    observed = await ask_only(context.connection, (name,))
    status = observed.status(name)
    if isinstance(status, Known) and status.value.version:
        return replace(member, release=Version.parse(status.value.version))
    run = await last_run(name, context)
    return replace(member, release=run.release if run else None)


async def read_previous_file(
    name: str, coming: FileToWrite, context: StepContext
) -> FileToWrite | None:
    """Read the file that `coming` will replace. Return None if there is none."""
    previous = await context.driver(name).previous(coming)
    return previous and without_leaked_key(previous)


def without_leaked_key(file: FileToWrite) -> FileToWrite:
    """Remove private keys from a file that others can read, so that a rollback exposes none.

    Only its certificates are kept. A file that cannot be parsed stays as it is.
    """
    if file.mode & 0o077 and mentions_key(file.data):
        with suppress(PemError):  # a damaged file must not prevent the rollback of the others
            return replace(file, data=pem.certificates(file.data))
    return file


async def keep_programs(name: str, context: StepContext) -> None:
    """Remember for a rollback where a member's running binaries are, if we installed them."""
    member = context.wanted.machine(name)
    host = await context.driver(name).inspect()
    process = host.process
    if process is not None and member.paths.is_in_library(process.executable):
        changed = await before_change(name, context)
        binaries = changed.binaries or posixpath.dirname(process.executable)
        context.record_member(name, replace(changed, binaries=binaries))


def disable_rollback(context: StepContext, moving: str = "") -> None:
    """Mark the members changed so far as final, so that they are never rolled back.

    Peers or clients rely on their change from now on. The member `moving` is about to get a new
    address or path, so its change is final too.
    """
    context.previous_certificates.clear()
    for name, member in context.rollout.changed.items():
        if member.process:
            context.record_member(name, replace(member, is_final=True))
    if moving in context.to_start:
        if context.changed_member(moving).process:
            context.record(replace(context.rollout, watched=()))
        moved = replace(context.changed_member(moving), is_final=True, process="")
        context.record_member(moving, moved)


async def require_others_running(names: tuple[str, ...], context: StepContext) -> None:
    """Raise StalePlanError if a voter other than `names` has exited during this step.

    It may have had a fatal configuration, and without it, waiting for `names` may be in vain.
    """
    for name in sorted(context.wanted.names - set(names)):
        if not context.before_step.is_voting(name):
            continue
        observed = await ask_only(context.connection, (name,))
        status = observed.status(name)
        if not isinstance(status, Known) and await is_stopped(name, context):
            raise StalePlanError(f"{name} has exited during this step.", remedy=PLAN_AGAIN)


async def is_stopped(name: str, context: StepContext) -> bool:
    """Tell whether a member is known not to run. An unreachable host proves nothing."""
    try:
        host = await context.driver(name).inspect()
    except HostFailed:
        return False
    return not host.runs


async def release_is_final(name: str, member: ChangedMember, context: StepContext) -> bool:
    """Tell whether the cluster version may be too high for the member's previous release.

    The leader raises it within seconds once all members run the new release. So if all have been
    changed, this one is stopped before the last check, and started again only if the answer is yes.
    """
    from etcdpilot.applying.cluster_versions import cluster_version

    wanted = context.wanted
    if not (member.release and wanted.version and member.release.line < wanted.version.line):
        return False
    previous_line = member.release.line

    async def may_have_risen() -> bool:
        """Ask all members. Without any answer, assume so if this one has run the new release."""
        versions = await gather_all(
            *(cluster_version(context.connection, each.name) for each in wanted.members)
        )
        lines = [line for line in versions if line]
        return max(lines) > previous_line if lines else bool(member.process)

    if await may_have_risen():
        return True
    if wanted.names - context.changed.keys():
        return False
    await context.driver(name).stop()
    await context.clock.sleep(1.0)
    is_final = await may_have_risen()
    if is_final:
        await context.driver(name).start()
    return is_final


async def restore_previous(name: str, context: StepContext) -> str:
    """Put a member's previous files and binaries back, without a restart. Return "" on success.

    Otherwise return the obstacle: its change is final, nothing was kept, or the cluster version may
    be too high for the previous release.
    """
    member = context.changed_member(name)
    files = list(context.previous_certificates.get(name, {}).values())
    for file in member.files:
        data = file.text.encode(errors="surrogateescape")
        files.append(FileToWrite(file.path, file.mode, file.owner, data))
    if member.is_final or not (files or member.binaries):
        return "it has no previous configuration that would still work"
    if await release_is_final(name, member, context):
        return f"the cluster version may have risen, and then etcd {member.release} cannot start"
    await context.driver(name).configure(files)
    if member.binaries:
        release = Version.parse(member.binaries.rpartition("/etcd-")[2])
        await record_next_release(name, release, "", context)
        host = await context.hosts.host(name)
        await host.point_to(member.binaries, context.wanted.machine(name).paths.bin)
    await record_configured_releases((name,), context)
    return ""


async def roll_back_all(context: StepContext) -> None:
    """Roll the changed members back one at a time, failed ones first, and raise ClusterFailed."""
    outcomes = []
    while context.changed:
        name = await most_urgent(context)
        context.show_wait(
            f"a changed member has exited; restoring the previous configuration of {name}"
        )
        try:
            outcomes.append(await roll_back_one(name, context))
        except (ClusterFailed, HostFailed) as error:
            outcomes.append(f"The rollback of {name} failed: {error.what} {error.why}")
        context.forget_member(name)
    remedy = Remedy("If that was not due to the change, run the same command again.")
    raise ClusterFailed(
        "The change was stopped, because a member exited after it.",
        why="\n".join((context.rollout.failure, *outcomes)),
        remedy=CORRECT_OR_RETRY if context.rollout.suspects else remedy,
    )


async def most_urgent(context: StepContext) -> str:
    """Choose the changed member to roll back next: one that is down, then one that has crashed.

    If there is neither, it is the first of the changed members.
    """
    stopped = [name for name in context.changed if await is_stopped(name, context)]
    ended = [name for name in context.changed if name in context.rollout.suspects]
    return (*stopped, *ended, *context.changed)[0]


async def roll_back_one(name: str, context: StepContext) -> str:
    """Put one member's previous files back, restart it, and return a sentence on the outcome.

    A working member is not restarted if it has not run with the change yet, or if another voter is
    down and the quorum needs this one.
    """
    if obstacle := await restore_previous(name, context):
        return f"{name} was not rolled back: {obstacle}."
    membership = await context.membership()
    if membership.is_voting(name):
        if not context.changed[name].process and name in context.to_start:
            return f"{name} has its previous files again."
        if membership.quorum.tolerance < 1 and not membership.quorum.is_complete:
            return f"{name} has its previous files again, but the quorum does not allow a restart."
        await hand_over_first(name, context)
    await context.driver(name).restart()
    others = [other for other in context.changed if other != name]
    async with aclosing(waits_for_answers((name,), context)) as waiting:
        async for _ in waiting:
            if any([await is_stopped(other, context) for other in others]):
                return f"{name} was rolled back."  # it may need the other for a quorum
    return f"{name} was rolled back, and answers again."


async def roll_back(name: str, failed: ClusterFailed, context: StepContext) -> None:
    """Restore the previous configuration of a member that does not start, and restart it.

    Always raises ClusterFailed, which says how the rollback went. If the member was not changed, or
    cannot be rolled back, that is `failed` itself.
    """
    if name not in context.changed or await restore_previous(name, context):
        raise failed
    context.show_wait(
        f"{name} does not start with the new configuration; restoring the previous one"
    )
    await context.driver(name).restart()
    context.forget_member(name)
    try:
        await answers((name,), context)
    except ClusterFailed as again:
        raise ClusterFailed(
            f"{name} did not start with the new configuration. The previous one was restored, but "
            f"{name} does not start with it either.",
            why=f"{failed.why}\nWith the previous configuration: {again.why}",
            remedy=failed.advice,
        ) from failed
    raise ClusterFailed(
        f"{name} did not start with the new configuration. The previous one was restored, and {name} answers again.",
        why=failed.why,
        remedy=Remedy(
            "No other member was changed after it. Correct the cluster file, then check what would be done:",
            Command("plan"),
        ),
    ) from failed
