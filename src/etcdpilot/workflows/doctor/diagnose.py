"""Diagnoses a cluster: runs the probes of a depth, and has the rules judge what they have seen.

It changes no member. Every command that says how a cluster does gets its verdict from here.
"""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.workflows.doctor.examinations",
    "etcdpilot.workflows.context.external",
]

import asyncio
from collections.abc import Callable
from contextlib import nullcontext
from copy import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import STARTING_SECONDS, hanging_minority
from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.diagnosing.summary.status_view import status_of, with_findings_of
from etcdpilot.model.code_names import MEMBER_DOWN, MEMBER_STOPPED
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.status import Status
from etcdpilot.workflows.context.external import open_endpoints
from etcdpilot.workflows.doctor.examinations import has_met_restart
from etcdpilot.workflows.doctor.look import Look
from etcdpilot.workflows.doctor.probes import collect_evidence
from etcdpilot.workflows.doctor.running_change_probe import running_change

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

# Gets a status that is not healthy, before the diagnosis goes on to the hosts.
type Meanwhile = Callable[[Status], None]


async def diagnose(
    context: ClusterContext,
    depth: Depth,
    earlier: Diagnosis | None = None,
    *,
    effort: Effort | None = None,
    is_for_repair: bool = False,
) -> Diagnosis:
    """Look at a cluster down to this depth, and judge what was seen.

    Slow probes of an `earlier` diagnosis are not repeated while they are recent. `effort` limits
    the comparison of the members' data. If a member restarts meanwhile, it looks once more.
    """

    async def look_once() -> Diagnosis:
        # A probe may point the connection to the members. The next look needs the given endpoints.
        access = context.access
        async with open_endpoints(access) if access else nullcontext(context.connection) as way:
            return await judge(Look(context, way, depth, earlier, effort, is_for_repair))

    diagnosis = await look_once()
    if depth >= Depth.HOSTS and has_met_restart(diagnosis.evidence):
        await asyncio.sleep(STARTING_SECONDS)
        return await look_once()
    return diagnosis


async def judge(look: Look) -> Diagnosis:
    """Collect the evidence and run the rules. Add the change that another command runs."""
    began = datetime.now(UTC)
    evidence = await collect_evidence(look)
    diagnosis = diagnosis_of(evidence, look.inputs)
    state = look.state_of(evidence)
    if state is None or look.context.lock:
        return diagnosis
    is_quiet = look.depth.is_brief and all(each.signs.proves_quorum for each in evidence.members)
    return replace(diagnosis, change=running_change(state, began, is_quiet=is_quiet))


async def diagnose_as_needed(context: ClusterContext, meanwhile: Meanwhile) -> Status:
    """Glance at a cluster, and go on to its hosts if something is wrong or in doubt.

    If that second diagnosis fails, the status says why.
    """
    glance = await diagnose(context, Depth.GLANCE)
    status = status_of(glance)
    if not needs_hosts(glance, status):
        return status
    may_be_electing = glance.quorum.may_be_electing
    if not (status.healthy or may_be_electing):
        meanwhile(status)
    try:
        diagnosis = await diagnose(context, Depth.HOSTS, glance, effort=Effort.NONE)
    except EtcdpilotError as error:  # such as a damaged record that the members do not need
        return replace(status, undiagnosed=error.what)
    has_recovered = diagnosis.quorum.is_complete and not glance.quorum.is_complete
    # A survivor's connections outlast its peers, so only their hosts show that they are down.
    was_unsure = may_be_electing or (glance.quorum.unseen and not glance.quorum.holds)
    if has_recovered or (was_unsure and diagnosis.quorum.voters):
        return status_of(diagnosis)
    return with_findings_of(diagnosis, status)


def needs_hosts(glance: Diagnosis, status: Status) -> bool:
    """Tell whether a glance has found a fault, or has left a doubt.

    A minority that lets every question time out is none: nobody shall wait for it twice.
    """
    if glance.evidence.doubts or glance.evidence.outdated:
        return True
    if status.is_missing:
        return False
    hanging = () if glance.evidence.installed else hanging_minority(glance.evidence)
    for finding in glance.findings:
        is_of_hanging = finding.where in hanging and finding.rule in (MEMBER_DOWN, MEMBER_STOPPED)
        if (finding.severity.is_bad or finding.denies) and not is_of_hanging:
            return True
    if hanging:
        return any(not row.is_fine and row.name not in hanging for row in status.members)
    return not status.healthy
