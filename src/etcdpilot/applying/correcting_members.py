"""Corrects members in their own files, watches them start, and takes a failed correction back."""

from copy import replace

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.members import PATIENCE
from etcdpilot.applying.rollout_watch import watch_seconds
from etcdpilot.applying.waits import time_for_data
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.foreign.foreign_member import STARTING, ForeignMember
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.salvage.new_member import empty_wal
from etcdpilot.model.advice import Remedy
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import ServiceEdit
from etcdpilot.model.errors import ClusterFailed, StalePlanError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import MemberLocation, StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.steps.correction_steps import (
    CorrectMembers,
    EmptyMembers,
    RecordCorrections,
    RenewInPlace,
)
from etcdpilot.observing.installed.edited_members import after_edits
from etcdpilot.observing.members.member_status import ask_only
from etcdpilot.observing.starts.failed_starts import damage_in_log
from etcdpilot.state.given_up import note_place

# A member that was down may wait for others, or answer at another URL from now on. Then it is
# enough that its process lasts so long.
STEADY_SECONDS = 4.0


async def change_in_place(
    step: RecordCorrections | RenewInPlace | EmptyMembers | CorrectMembers, context: StepContext
) -> None:
    for correction in step.corrections:
        member = member_of(correction, context)
        match step:
            case RecordCorrections():
                await member.begin(correction)
                context.uncorrected[correction.name] = correction
            case EmptyMembers():
                await member.make_edits(correction)
                await member.set_data_aside(correction)
                kept = member.data_of(correction).aside(correction.stamp)
                note_place(context.state, correction.name, kept, member.installed.name)
            case RenewInPlace():
                await member.make_edits(correction)
                if correction.name not in step.to_restart:
                    await member.finish()
                    context.uncorrected.pop(correction.name)
            case CorrectMembers() if not correction.renews:
                await member.make_edits(correction)
                if correction.rejoins:
                    await give_new_identity(correction, member, context)
    if isinstance(step, CorrectMembers):
        context.show_wait(f"waiting for {listed(step.members)} to start")
        await restart_or_roll_back(step, context)


async def give_new_identity(
    correction: MemberCorrection, member: ForeignMember, context: StepContext
) -> None:
    """Write an empty WAL with its new ID. Then etcd ignores the options of a first start."""
    members = await context.connection.client().cluster.list()
    urls = context.wanted.member(correction.name).advertise_peer_urls
    entry = next((each for each in members.members if each.is_at(urls)), None)
    if entry is None or as_hex(entry.id) == correction.member_id:
        raise StalePlanError(f"The member list has no new entry for {correction.name}.")
    if not entry.name:  # an ID that has run must never come back with an empty log
        wal = empty_wal(entry.id, members.header.cluster_id)
        await member.data_of(correction).begin_anew(entry.id, wal)


def member_of(correction: MemberCorrection, context: StepContext) -> ForeignMember:
    return ForeignMember(next(filter(correction.target.is_for, context.installed)))


async def restart_or_roll_back(step: CorrectMembers, context: StepContext) -> None:
    """Raise ClusterFailed after a rollback. The members that still wait keep their files."""
    corrections = step.corrections
    attempt = restart_and_await_service if step.is_rolling else restart
    failures = await gather_all(*(attempt(each, context) for each in corrections))
    error = None
    damage: dict[str, str] = {}
    for correction, failure in zip(corrections, failures, strict=True):
        member = member_of(correction, context)
        is_wrong = failure and correction.must_work and not correction.rejoins
        if is_wrong and not await shows_next_fault(correction, member):
            error = await roll_back(correction, failure, context)
        elif (
            failure
            and is_only_start(correction)
            and (why := await logged_damage(correction, member))
        ):
            damage[correction.name] = why
        elif failure and (
            step.is_rolling or (member.installed.engine and is_only_start(correction))
        ):
            log = Remedy("Read its log:", member.installed.log.command)
            error = ClusterFailed(f"Could not start {member.installed.where}.", remedy=log)
        elif failure:  # the next round of the repair looks for its next fault
            context.problems.append(f"{correction.name} did not come up")
        await member.finish()
        context.uncorrected.pop(correction.name)
    if damage:  # the next round of the repair may be unable to read that again
        why = "\n".join(f"{name}: {sentence}." for name, sentence in damage.items())
        error = error or ClusterFailed(f"{listed(tuple(damage))} did not start.", why=why)
        error.with_facts(damaged=sorted(damage))
    if error is not None:
        for waiting in context.uncorrected.values():
            await member_of(waiting, context).finish()
        raise error


async def logged_damage(correction: MemberCorrection, member: ForeignMember) -> str:
    """Return the damage of its data that a member's log gives as the cause of its failed start."""
    asked = MemberLocation(correction.name, {}, correction.data, member.installed.log)
    return await damage_in_log(member.installed.machine.run, asked)


async def shows_next_fault(correction: MemberCorrection, member: ForeignMember) -> bool:
    """Tell whether systemd now starts a member that was down, and etcd refuses an option that the
    correction has not touched. A rollback would hide that again."""
    from etcdpilot.observing.starts.failed_starts import examine

    before = member.installed
    if correction.was_working or after_edits(before, correction.edits).options != before.options:
        return False
    asked = MemberLocation(correction.name, {}, correction.data, before.log)
    log = (await examine(before.machine.run, asked, with_data=False)).log
    crash = log.value.crash if isinstance(log, Known) else None
    return crash is not None and crash.fault is StartFault.OPTION


def is_only_start(correction: MemberCorrection) -> bool:
    return all(isinstance(each, ServiceEdit) for each in correction.edits)


async def roll_back(
    correction: MemberCorrection, failure: str, context: StepContext
) -> ClusterFailed:
    member = member_of(correction, context)
    if risk := rollback_risk(correction, member.installed):
        why = f"It keeps the corrected files: with the old ones, {risk}."
    else:
        await member.restore_files(correction)
        outcome = await restart(correction, context) or "runs"
        why = f"It has its old files again, and {outcome} with them."
    return ClusterFailed(
        f"{correction.name} {failure} after its correction.",
        why=why,
        remedy=Remedy(f"Read its log{correction.target.on_host}:", member.installed.log.command),
    )


def rollback_risk(correction: MemberCorrection, member: InstalledMember) -> str:
    """Say what harm a start with its old files would do. It may never have run with them."""
    # After an interruption, `member` has the corrected files already.
    old = after_edits(member, [replace(x, after=x.before or "") for x in correction.files])
    new = after_edits(member, correction.files)
    if old.founds_cluster:
        return "`force-new-cluster` would make it a cluster of its own"
    if correction.was_working and (old.data, old.wal) != (new.data, new.wal):
        return "it would start with other data"
    return ""


async def restart_and_await_service(correction: MemberCorrection, context: StepContext) -> str:
    """Restart a member that refuses us, and wait until its log says that it serves.

    A log may be too quiet for that, so a member that keeps running counts as back in the end.
    """
    from etcdpilot.observing.starts.failed_starts import examine

    if failure := await restart(correction, context):
        return failure
    member = member_of(correction, context)
    place = MemberLocation(correction.name, {}, correction.data, member.installed.log)
    process, deadline = await member.process(), context.clock.monotonic() + PATIENCE
    while context.clock.monotonic() < deadline:
        start = await examine(member.installed.machine.run, place, with_data=False)
        if start.log_report.is_serving:
            break
        if await member.process() != process:
            return "exits"
        await context.clock.sleep(1)
    return ""


async def restart(correction: MemberCorrection, context: StepContext) -> str:
    """Restart a member and watch it. Return how it fails, or an empty text."""
    member = member_of(correction, context)
    clock = context.clock
    must_answer = correction.was_working or correction.rejoins
    patience = PATIENCE + (await time_for_data(context) if must_answer else 0)
    watch = watch_seconds(context.wanted) if correction.was_working else 0
    await member.restart()
    if correction.rejoins:
        way = {correction.name: Endpoint.parse(correction.url)}
        context.connection.use(context.connection.endpoints | way)
    began = clock.monotonic()
    process = STARTING
    while (seconds := clock.monotonic() - began) < patience + watch:
        before = process
        process = await member.process()
        if not process or before not in (STARTING, process):
            return "exits"
        if process != STARTING and seconds >= watch:
            if not must_answer and seconds > scaled(STEADY_SECONDS):
                return ""
            observed = await ask_only(context.connection, (correction.name,))
            if isinstance(observed.status(correction.name), Known):
                return ""
        await clock.sleep(0.3)
    return "does not answer"
