"""Adds the members' recent logs to the evidence, on every platform that has logs."""

from __future__ import annotations

import asyncio
from copy import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.catalog.lookup import recognise
from etcdpilot.diagnosing.members.log_events import is_notable, is_present_error
from etcdpilot.drivers.log_readers import LogReader
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.knowledge import known_values
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.log_events import LogEvent, RecentLog
from etcdpilot.observing.starts.recent_logs import events_in, last_hour

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

FEW_LINES, MANY_LINES = 1000, 30_000
SECONDS = 4.0
PAUSE_SECONDS = 1.0
MOST_LOOKS = 15


async def read_recent_logs(
    evidence: ClusterEvidence, context: ClusterContext | None, *, deep: bool
) -> tuple[RecentLog, ...]:
    """Read the last hour of all members' logs at the same time, and return the events in each.

    Without `context`, these are the installed members of an external cluster. With it, they are
    those whose host has answered and has their service.
    """
    if context is None:
        from etcdpilot.workflows.doctor.logs import log_of_installed

        readers = [(member.name, log_of_installed(member)) for member in evidence.installed]
    else:
        from etcdpilot.drivers.registry import driver_of

        hosts = known_values((host.name, host.observed) for host in evidence.hosts)
        names = (name for name, host in hosts.items() if host.service.fragment)
        readers = [(name, driver_of(context.wanted, name, context.hosts).log()) for name in names]
    clocks = known_values((member.name, member.clock) for member in evidence.members)

    async def read(name: str, log: LogReader) -> RecentLog:
        clock = clocks.get(name, 0)
        recent = await read_recent(name, log, clock, deep=deep)
        return await with_repetitions_confirmed(recent, log, clock, evidence)

    reading = asyncio.gather(*(read(name, log) for name, log in readers))
    await asyncio.sleep(0.001)  # the reads begin, and take about as long as loading the catalogue
    recognise("")
    return tuple(await reading)


async def read_recent(member: str, log: LogReader, clock: float, *, deep: bool) -> RecentLog:
    """Return the events of the last hour in one member's log, and why a part was not read.

    A busy member logs a great deal, so more than its last lines are read only if these show a
    fault, or with `deep`. `clock`: the seconds that its host is ahead.
    """
    ahead = timedelta(seconds=int(clock))
    events: tuple[LogEvent, ...] = ()
    for most in (FEW_LINES, MANY_LINES):
        try:
            text = await asyncio.wait_for(log.recent(most), scaled(SECONDS * (10 if deep else 1)))
        except EtcdpilotError as error:
            return RecentLog(member, events, error.what.removesuffix("."))
        except TimeoutError:
            return RecentLog(member, events, "reading took too long; " + Command("doctor --deep"))
        lines, now = text.removesuffix("\n").split("\n"), datetime.now(UTC)
        events = events_in(member, lines, now, ahead)
        if len(last_hour(lines, now + ahead)) < most:
            return RecentLog(member, events)
        if not (deep or any(map(is_notable, events))):
            break
    gap = f"only the last {most} lines were read"
    return RecentLog(member, events, gap if deep else f"{gap}; " + Command("doctor --deep"))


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
