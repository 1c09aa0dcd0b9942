"""Frees space in the database: compacts, defragments, disarms the alarm, and verifies a write."""

import asyncio
import secrets
from copy import replace
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.applying.health import prove
from etcdpilot.applying.members import hand_over_first
from etcdpilot.applying.waits import answers, time_for_data
from etcdpilot.etcd.call_errors import Compacted, EtcdError, Unavailable, UnknownOutcome
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.transport.failures import is_answer_lost
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import AlarmType, MemberStatus
from etcdpilot.model.etcd.space import FULL, NEARLY_FULL, seconds_for
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.reports.database_room import room_remedy, usage_text
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.membership import LAGGING
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.model.steps.space_steps import (
    CompactHistory,
    DefragmentMember,
    DisarmNoSpace,
)
from etcdpilot.model.units import size
from etcdpilot.observing.clock import until
from etcdpilot.observing.keys.key_scan import KeyScan, look_at_contents
from etcdpilot.observing.members.member_pages import quota_in_metrics
from etcdpilot.observing.members.member_status import ask

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

COMPACTING_SECONDS = 300.0
CONFIRMING_SECONDS = 5.0
LEAST_SECONDS = 60.0  # for a defragmentation
PATIENCE = 120.0
NOT_FALLING_SECONDS = 5.0
SAME_FOR = 3  # equal results in a row, a quarter of a second apart, after which compaction counts as finished


async def compact(step: CompactHistory, context: StepContext) -> None:
    """It is not an error if the revision is already compacted, or if the answer is lost: the next
    step waits until the compaction is finished."""
    context.compacted.clear()
    seconds = COMPACTING_SECONDS + await time_for_data(context)
    try:
        await context.connection.client().kv.compact(step.revision, physical=True, timeout=seconds)
    except Compacted:
        pass
    except UnknownOutcome as error:
        if not is_answer_lost(error):
            raise
        return
    names = [each.member for each in context.steps if isinstance(each, DefragmentMember)]
    await asyncio.gather(*(confirm_compaction(name, step.revision, context) for name in names))


async def confirm_compaction(name: str, revision: int, context: StepContext) -> None:
    """Note that this member has finished the compaction, if it says so soon.

    Each member compacts by itself, in the background. It refuses a repetition with `physical` only
    when that work is done.
    """
    member = context.connection.client_of(name)
    try:
        await member.kv.compact(revision, physical=True, timeout=CONFIRMING_SECONDS)
    except Compacted:
        context.compacted.add(name)
    except EtcdError:
        pass  # `settled` watches its size instead


async def defragment(step: DefragmentMember, context: StepContext) -> None:
    """Without an answer, the member continues to defragment. So its size is checked when it answers
    again."""
    await hand_over_first(step.member, context)
    before = await settled(step.member, context)
    require_member(step.member, before, context)
    limit = LEAST_SECONDS + seconds_for(before.db_size)
    try:
        await context.connection.client_of(step.member).maintenance.defragment(timeout=limit)
    except (UnknownOutcome, Unavailable) as error:
        if not is_answer_lost(error):
            raise ClusterFailed(
                f"{step.member} was not defragmented.",
                why=error.why or error.what,
                remedy=Remedy("Find the cause:", Command("doctor"), THEN_AGAIN),
            ) from error
        context.show_wait(
            f"waiting for {step.member}, which does not answer: {error.why or error.what}"
        )
    await answers((step.member,), context)
    await caught_up(step.member, context)
    now = await status_of(step.member, context)
    if now.db_size >= before.db_size > 2 * before.most_in_use:
        raise ClusterFailed(
            f"{step.member} was not defragmented.",
            why=f"Its database has {now.db_size} bytes, {now.db_size_in_use} of them in use, as before.",
            remedy="Check its log, then run this again. Members that are finished are not defragmented again.",
        )


def require_member(name: str, status: MemberStatus, context: StepContext) -> None:
    """ClusterFailed if the endpoint of this member leads to another one, as those of load balancers
    do. The members of our own clusters are asked at their hosts."""
    expected = dict(context.recorded.member_ids).get(name)
    if not context.wanted.has_hosts and expected != as_hex(status.member_id):
        raise ClusterFailed(
            f"{context.connection.endpoints[name]} leads to different members.",
            why="It seems to be a load balancer, but each member must be defragmented by itself.",
            remedy="Pass the client URLs of the members with --endpoints.",
        )


async def settled(name: str, context: StepContext) -> MemberStatus:
    """Wait until the member's compaction frees no more space, and return its status.

    A compaction goes on in the background. While clients write, the size never stays the same, so
    it is enough that it has stopped falling.
    """
    status, clock = await status_of(name, context), context.clock
    if name in context.compacted:
        return status
    began = last_fall = clock.monotonic()
    sizes = [status.most_in_use]
    while sizes[-SAME_FOR:] != [status.most_in_use] * SAME_FOR:
        now = clock.monotonic()
        if now - began > PATIENCE or now - last_fall > NOT_FALLING_SECONDS:
            break
        await clock.sleep(0.25)
        status = await status_of(name, context)
        if status.most_in_use < min(sizes):
            last_fall = clock.monotonic()
            context.show_wait(f"waiting until the used space of {name} stops falling")
        sizes.append(status.most_in_use)
    return status


async def status_of(name: str, context: StepContext) -> MemberStatus:
    return await context.connection.client_of(name).maintenance.status()


async def caught_up(name: str, context: StepContext) -> None:
    """Wait until it has received the writes that it missed."""

    async def behind() -> str:
        observed = await ask(context.connection)
        context.note_observation(observed)  # the next step need not ask again
        statuses = observed.answers
        applied = {other: status.raft_applied_index for other, status in statuses.items()}
        if name in applied and max(applied.values()) - applied[name] <= LAGGING:
            return ""
        return f"waiting until {name} has caught up"

    def too_late(_: str) -> ClusterFailed:
        return ClusterFailed(
            f"{name} does not catch up.",
            why=f"It is more than {LAGGING} entries behind after more than {PATIENCE:.0f} s.",
            remedy="The remaining members were not changed. To see the state: " + Command("status"),
        )

    more = partial(time_for_data, context)
    await until(behind, context.clock, PATIENCE, late=too_late, more=more, show=context.show_wait)


async def disarm(step: DisarmNoSpace, context: StepContext) -> None:
    """Also for members that are gone. ClusterFailed if a database still uses its whole quota."""
    observed = await ask(context.connection)
    if fullest := await explain_fullest(FULL, observed, context.connection, context.wanted):
        name, why, remedy = fullest
        raise ClusterFailed(
            f"The database of {name} is still as large as its quota.", why=why, remedy=remedy
        )
    await context.connection.client().maintenance.disarm(alarm=AlarmType.NOSPACE)


async def disarm_corrupt(context: StepContext) -> None:
    await context.connection.client().maintenance.disarm(alarm=AlarmType.CORRUPT)


async def explain_fullest(
    share: float, observed: EtcdObservation, connection: ClusterConnection, wanted: ClusterSpec
) -> tuple[str, str, Remedy] | None:
    """Name the fullest member if its file takes this share of its quota, or else return None.

    Also say what fills its database, which was just defragmented, and what would free enough. That
    reads all keys.
    """
    statuses = (await with_quotas(observed, wanted, connection)).answers.items()
    full = [(name, x) for name, x in statuses if 0 < share * (x.db_size_quota or 0) <= x.db_size]
    if not full:
        return None
    name, status = max(full, key=lambda each: each[1].db_size / (each[1].db_size_quota or 1))
    contents = await look_at_contents(connection.client(), KeyScan(only_sizes=True))
    whole, quota = status.db_size, status.db_size_quota or 0
    if isinstance(contents, Known):
        usage = usage_text(contents.value, whole)
    else:
        usage = f"Its keys could not be measured: {contents.why}."
    why = f"It takes {size(whole)} of {size(quota)}. {usage}"
    return name, why, room_remedy(contents, whole, quota, wanted)


async def with_quotas(
    observed: EtcdObservation, wanted: ClusterSpec, connection: ClusterConnection
) -> EtcdObservation:
    """With `db_size_quota` in every status, whatever the release."""

    async def of(name: str, status: Known[MemberStatus] | Unknown) -> Known[MemberStatus] | Unknown:
        if isinstance(status, Unknown):
            return status
        quota = await quota_of(name, status.value, wanted, connection)
        return Known(replace(status.value, db_size_quota=quota))

    statuses = await asyncio.gather(*(of(*each) for each in observed.statuses))
    names = (name for name, _ in observed.statuses)
    return replace(observed, statuses=tuple(zip(names, statuses, strict=True)))


async def quota_of(
    name: str, status: MemberStatus, wanted: ClusterSpec, connection: ClusterConnection
) -> int:
    """Bytes, less than 1 for none. From 3.6 on it is part of the status. Before that, the member's
    metrics say it, as for `doctor`, or else the cluster file."""
    quota = status.db_size_quota or await quota_in_metrics(connection, name)
    if quota or not wanted.has_hosts:
        return quota
    return wanted.machine(name).quota or DEFAULT_QUOTA


async def require_no_new_alarm(context: StepContext) -> None:
    """Beside large values, even the small test write can take the rest of the quota."""
    observed = await ask(context.connection)
    if not any(alarm.type is AlarmType.NOSPACE for alarm in observed.alarms):
        return
    if fullest := await explain_fullest(NEARLY_FULL, observed, context.connection, context.wanted):
        name, why, remedy = fullest
        what = f"The database of {name} is still nearly full, and a write has raised the alarm NOSPACE."
        raise ClusterFailed(what, why=why, remedy=remedy)


async def prove_write(context: StepContext) -> None:
    membership = await context.membership()
    waiting = context.wanted.names - membership.names  # etcd may list old ones with these names
    if context.installed:  # a host of --host may have been removed, and rejoin later
        waiting |= context.connection.endpoints.keys() - membership.names
    absent = context.wanted.former_names | waiting
    found = await prove(context.connection, nonce=secrets.token_hex(8), former=absent)
    failed = [proof for proof in found.proofs if not proof.holds and proof.where not in waiting]
    if failed:
        await require_no_new_alarm(context)
        raise ClusterFailed(
            "The cluster is not healthy yet.",
            remedy=Remedy(
                *(f"{proof.title}: " + proof.why for proof in failed),
                "Fix this, then run this again.",
                "" if membership.quorum.is_complete else USE_REPAIR,
            ),
        )
