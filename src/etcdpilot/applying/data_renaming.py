"""Renames and moves data. It is never deleted: the new name contains the time."""

import posixpath
from contextlib import suppress

from etcdpilot.applying.context import StepContext
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.data_directory.copy_scripts import KEEP_COPY
from etcdpilot.hosts.host_interface import COPY_SECONDS
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.next_step import Topic
from etcdpilot.model.state.installed import machine_at
from etcdpilot.model.steps.steps import (
    KEPT_COPY,
    FreeHosts,
    KeepCopy,
    MoveData,
    MoveDataAside,
    RenameData,
)
from etcdpilot.model.units import size
from etcdpilot.state.given_up import note_place
from etcdpilot.state.records import KEPT_DATA, KeptData
from etcdpilot.state.restores import note_kept, note_moving


def time_suffix(context: StepContext) -> str:
    """For the name of renamed data. Two restores can take less than a second."""
    now = context.clock.now()
    return f"aside-{now:%Y%m%dT%H%M%S}.{now.microsecond // 1000:03}Z"


async def renamed(name: str, path: str, suffix: str, context: StepContext) -> str:
    """The new path. Asks twice: if the connection was lost after the data was renamed, only the
    second answer says where it is."""
    driver = context.driver(name)
    with suppress(HostFailed):
        return await driver.set_aside(path, suffix)
    return await driver.set_aside(path, suffix)


async def move_aside(step: MoveDataAside, context: StepContext) -> None:
    from etcdpilot.applying.old_data_records import (
        note_if_returned,
    )  # a first start must not wait for gRPC

    await note_if_returned(step.member, context)
    note_moving(context.state)
    kept = await renamed(step.member, step.path, time_suffix(context), context)
    if kept:
        context.kept_at = kept
        note_kept(context.state, step.member, kept)
        note_place(context.state, step.member, kept, holder_of(step.member, context))


def holder_of(member: str, context: StepContext) -> str:
    """Name a member as the list of kept copies will, once a successor has its name."""
    name, wanted = plain_name(member), context.wanted
    host = wanted.machine(member).host
    is_elsewhere = name in wanted.names and wanted.member(name).host != host
    return f"{name}@{host}" if is_elsewhere and wanted.abilities.has_shell else name


async def keep_copy(step: KeepCopy, context: StepContext) -> None:
    """Copy the files of a member that is down, and note where the copy is.

    Raise Refused if there is no room, unless the user has accepted that.
    """
    script = (f"copying {step.data}", KEEP_COPY, step.data, step.wal)
    if machine := machine_at(step.host, () if context.wanted.has_hosts else context.installed):
        output = await machine.run(*script, seconds=COPY_SECONDS)
    else:
        async with context.driver(step.member).at_data(changes=True) as run:
            output = await run(*script)
    answer = output.decode().strip()
    if answer.startswith(KEPT_COPY):
        context.kept_at = posixpath.join(step.data, answer)
    elif answer:
        refuse_or_skip_copy(step, int(answer) << 10, context)


def refuse_or_skip_copy(step: KeepCopy, lacking_bytes: int, context: StepContext) -> None:
    """Raise Refused because a copy does not fit, or only warn if the user has accepted that."""
    what = f"There is no room for a copy of the data of {step.member} in {step.data}."
    if step.may_skip:
        context.tell(f"{what} It starts without one.")
        return
    all_hosts = (
        "With the hosts of all members in `--host`, their logs may make the copy unnecessary."
    )
    remedy = Remedy(
        None if context.wanted.has_hosts else all_hosts,
        f"Free or add {size(lacking_bytes)} there, and run this again. {mention('backup list')} shows the kept "
        "copies that take space. To start it without a copy:",
        Command("repair --accept-data-loss"),
    )
    why = "It may have writes that the other members lack, and the leader would overwrite them."
    refusal = Refused(what, why=why, remedy=remedy, code="REF-043")
    raise refusal.with_facts(topic=Topic.DATA_LOSS.value)


async def move(step: MoveData, context: StepContext) -> None:
    """Stop the member first, if its data fits on the new disk. A later step starts it again, with
    the new path in its files."""
    service = context.wanted.machine(step.member).service
    host = await context.hosts.ssh(step.member)
    await host.require_space(step.before, step.path)
    await host.stop(service.unit)
    try:
        await host.move_data(step.before, step.path, time_suffix(context), user=service.user)
    except HostFailed as error:
        replace = Remedy(
            "If the data is lost, replace the member:", Command("member replace {}", step.member)
        )
        raise HostFailed(
            step.member, error.what, why=error.why, remedy=error.advice or replace
        ) from error


# Takes a cluster, or a member that left one, off its hosts. Its data is renamed, and where it is
# then is written down.


async def rename_data(step: RenameData, context: StepContext) -> None:
    await gather_all(*(rename_on(name, path, step.suffix, context) for name, path in step.data))


async def rename_on(name: str, path: str, suffix: str, context: StepContext) -> None:
    kept = await renamed(name, path, suffix, context)
    if kept:
        is_mount_point = kept.startswith(f"{path}/")  # only what is in it can be renamed
        before = f"{path}/member" if is_mount_point else path
        data = KeptData(name, context.wanted.machine(name).host, before, kept)
        context.state.write(KEPT_DATA, (*context.state.read(KEPT_DATA), data))


async def free(step: FreeHosts, context: StepContext) -> None:
    await gather_all(*(context.driver(name).remove(files) for name, files in step.files))
