"""Reads from the members' logs when leaders were elected, and which of them were handovers."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.workflows.doctor.logs"]

import asyncio
import re
from collections.abc import Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.diagnosing.members.speed import election_witness
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.evidence import ClusterEvidence, Elections
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.doctor.logs import installed_reader, reader_of
from etcdpilot.workflows.doctor.look import Look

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
    return replace(evidence, elections=await read_elections(evidence, look.own))


async def read_elections(evidence: ClusterEvidence, context: ClusterContext | None) -> Elections:
    """Read the end of each voter's log, and return the leader elections that they show."""

    async def log_of(name: str) -> str:
        """Return the last lines of this member's log, or "" if reading fails or takes too long."""
        with suppress(EtcdpilotError, TimeoutError):
            log = (
                reader_of(context, name) if context else installed_reader(evidence.installed, name)
            )
            return await asyncio.wait_for(log.tail(LINES), scaled(SECONDS))
        return ""

    logs = await asyncio.gather(*(log_of(each.name) for each in evidence.members if each.is_voter))
    return parse_elections(logs)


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
