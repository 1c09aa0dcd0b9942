"""Reads from the members' logs when leaders were elected, and which of them were handovers."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.diagnosing.members.speed import election_witness
from etcdpilot.drivers.log_readers import LogReader
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.evidence import ClusterEvidence, Elections
from etcdpilot.workflows.doctor.look import Look
from etcdpilot.workflows.doctor.reached_members import reached_members

LINES, SECONDS = 5000, 3.0
ELECTED = re.compile(
    r"(\d{4}[-/]\d\d[-/]\d\d)[T ]([\d:]{8})[.\d]{0,10}(Z|[+-]\d\d:?\d\d)?"
    r".{0,200}?raft\.node: \w+ "
    r"(?:elected leader|changed leader from \w+ to) \w+ at term (\d{1,20})"
)
ZONES = {"Z": "UTC", "": "(the host's time)"}
HANDOVER = re.compile(r"\[term (\d{1,20})\] (?:starts to transfer leader|received MsgTimeoutNow)")


async def in_logs(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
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
        return await asyncio.wait_for(log.tail(LINES), scaled(SECONDS)) if log else ""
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
