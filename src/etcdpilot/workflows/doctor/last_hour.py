"""Adds the members' recent logs to the evidence, and the elections that they show, on every
platform that has logs."""

import asyncio
import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime, timedelta

from etcdpilot.catalog.lookup import recognise
from etcdpilot.diagnosing.cluster_state import quorum_of, standing
from etcdpilot.diagnosing.members.log_findings import is_notable, is_present_error
from etcdpilot.diagnosing.members.membership_rules import GONE
from etcdpilot.diagnosing.members.speed import election_witness
from etcdpilot.drivers.log_readers import LogReader
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.knowledge import known_values
from etcdpilot.model.reports.evidence import ClusterEvidence, Elections
from etcdpilot.model.reports.logs import LogEvent, RecentLog
from etcdpilot.model.reports.member_blocks import MemberBlock
from etcdpilot.observing.starts.recent_logs import events_in, last_hour, present_warnings
from etcdpilot.workflows.doctor.look import Look
from etcdpilot.workflows.doctor.reached_members import ReachedMember, reached_members

FEW_LINES, MANY_LINES = 1000, 30_000
SECONDS = 4.0
PAUSE_SECONDS = 1.0
MOST_LOOKS = 15

ELECTION_LINES, ELECTION_SECONDS = 5000, 3.0
ELECTED = re.compile(
    r"(\d{4}[-/]\d\d[-/]\d\d)[T ]([\d:]{8})[.\d]{0,10}(Z|[+-]\d\d:?\d\d)?"
    r".{0,200}?raft\.node: \w+ "
    r"(?:elected leader|changed leader from \w+ to) \w+ at term (\d{1,20})"
)
ZONES = {"Z": "UTC", "": "(the host's time)"}
HANDOVER = re.compile(r"\[term (\d{1,20})\] (?:starts to transfer leader|received MsgTimeoutNow)")


async def recent_logs(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add the last hour of the members' logs.

    A repair reads none if NOSPACE is the only fault: each refused write has its line, and none
    changes the cure.
    """
    is_only_full = evidence.alarm_types == (AlarmType.NOSPACE,) and quorum_of(evidence).is_complete
    if look.is_for_repair and is_only_full:
        return evidence
    members = reached_members(look.context, evidence)
    return replace(evidence, logs=await read_recent_logs(members, evidence, look))


async def read_recent_logs(
    members: Sequence[ReachedMember], evidence: ClusterEvidence, look: Look
) -> tuple[RecentLog, ...]:
    """Read the last hour of all members' logs at the same time, and return the events in each.

    A member that works, and keeps logging a warning, also gets a block of evidence. A repair
    shows no such blocks.
    """
    clocks = known_values((member.name, member.clock) for member in evidence.members)
    gone = [
        as_hex(member.entry.id)
        for member in evidence.members
        if member.entry and standing(member, evidence) in GONE
    ]

    async def read(member: ReachedMember, log: LogReader) -> RecentLog:
        location, run = member.place, member.run
        clock = clocks.get(location.name, 0)
        with_block = member.works and not look.is_for_repair  # failing ones are examined anyway
        recent = await read_recent(
            location.name, log, clock, deep=look.is_deep, gone=gone, with_block=with_block
        )
        recent = await with_repetitions_confirmed(recent, log, clock, evidence)
        if recent.block is None:
            return recent
        from etcdpilot.observing.starts.failed_starts import block_of_host

        of_host = await block_of_host(run, location) if run else None
        return replace(recent, block=replace(of_host or recent.block, log=recent.block.log))

    reading = asyncio.gather(*(read(member, member.log) for member in members if member.log))
    await asyncio.sleep(0.001)  # the reads begin, and take about as long as loading the catalogue
    recognise("")
    return tuple(await reading)


async def read_recent(
    member: str,
    log: LogReader,
    clock: float,
    *,
    deep: bool,
    gone: Collection[str] = (),
    with_block: bool = True,
) -> RecentLog:
    """Return the events of the last hour in one member's log, and why a part was not read.

    A busy member logs a great deal, so more than its last lines are read only if these show a
    fault, or with `deep`. `clock`: the seconds that its host is ahead. Warnings about the
    member IDs in `gone` give it no block.
    """
    ahead = timedelta(seconds=int(clock))
    recent = RecentLog(member)
    for most in (FEW_LINES, MANY_LINES):
        try:
            text = await asyncio.wait_for(log.recent(most), scaled(SECONDS * (10 if deep else 1)))
        except EtcdpilotError as error:
            return replace(recent, gap=error.what.removesuffix("."))
        except TimeoutError:
            return replace(recent, gap="reading took too long; " + Command("doctor --deep"))
        lines, now = text.removesuffix("\n").split("\n"), datetime.now(UTC)
        warnings = present_warnings(lines, now, ahead, gone) if with_block else None
        block = MemberBlock(member, log=warnings) if warnings else None
        recent = RecentLog(member, events_in(member, lines, now, ahead), block=block)
        if len(last_hour(lines, now + ahead)) < most:
            return recent
        if not (deep or any(map(is_notable, recent.events))):
            break
    gap = f"only the last {most} lines were read"
    return replace(recent, gap=gap if deep else f"{gap}; " + Command("doctor --deep"))


async def with_repetitions_confirmed(
    recent: RecentLog, log: LogReader, clock: float, evidence: ClusterEvidence
) -> RecentLog:
    """Watch the log until each event that would be an error has one more line, or has paused.

    So a fault that somebody has corrected a moment ago is not reported as present.
    """
    awaited = {event for event in recent.events if is_present_error(event, evidence)}
    paused: set[LogEvent] = set()
    for _ in range(MOST_LOOKS):
        if not awaited:
            break
        await asyncio.sleep(PAUSE_SECONDS)
        try:
            text = await asyncio.wait_for(log.recent(FEW_LINES), scaled(SECONDS))
        except EtcdpilotError, TimeoutError:
            break  # the first reading stands
        ahead = timedelta(seconds=int(clock))
        events = events_in(recent.member, text.splitlines(), datetime.now(UTC), ahead)
        repeating = {each.kind: each.last for each in events if each.repeats_now}
        paused |= {event for event in awaited if event.kind not in repeating}
        awaited = {event for event in awaited - paused if repeating[event.kind] <= event.last}
    events = tuple(replace(x, repeats_now=False) if x in paused else x for x in recent.events)
    return replace(recent, events=events)


async def logged_elections(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Search the logs for elections, if a member counts leader changes that no restart explains."""
    if not election_witness(evidence):
        return evidence
    readers = {each.place.name: each.log for each in reached_members(look.context, evidence)}
    voters = (member.name for member in evidence.members if member.is_voter)
    logs = await asyncio.gather(*(tail_of(readers.get(name)) for name in voters))
    return replace(evidence, elections=parse_elections(logs))


async def tail_of(log: LogReader | None) -> str:
    """Return the last lines of a log, or "" if reading fails or takes too long."""
    with suppress(EtcdpilotError, TimeoutError):
        return (
            await asyncio.wait_for(log.tail(ELECTION_LINES), scaled(ELECTION_SECONDS))
            if log
            else ""
        )
    return ""


def parse_elections(logs: Sequence[str]) -> Elections:
    """Find the elections in the members' logs, and tell planned handovers from the others.

    Each log counts from the member's last start on, without the first leader that it found.
    """
    times: dict[int, str] = {}
    for log in logs:
        _, start, run = log.rpartition("newRaft ")
        lines = (line for line in run.split("\n") if "raft.node: " in line)  # the pattern is slow
        elected = ELECTED.findall("\n".join(lines))
        for day, clock, zone, term in elected:
            if not start or term != elected[0][-1]:
                time = f"{day.replace('/', '-')} {clock} {ZONES.get(zone, zone)}"
                times[int(term)] = min(time, times.get(int(term), time))
    planned = set()
    for log in logs:
        planned |= {int(term) + 1 for term in HANDOVER.findall(log)}
    others = tuple(times[term] for term in sorted(times.keys() - planned))
    # A handover is logged by both of its members, so one log may be missing.
    return Elections(others, len(times) - len(others), is_certain=logs.count("") <= 1)
