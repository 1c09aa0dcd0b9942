"""The probes of a glance that see a sign of a fault, which only a look at the hosts can judge.

They add a doubt, and no finding. Members answer as usual with each of these faults.
"""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.drivers.pod_claims",
    "etcdpilot.drivers.pod_services",
    "etcdpilot.drivers.driver_registry",
    "etcdpilot.hosts.processes",
    "etcdpilot.kube.api_types",
    "etcdpilot.model.spec.pod_spec",
    "etcdpilot.rendering.pods",
    "etcdpilot.workflows.change.member_locations",
]

import asyncio
from contextlib import suppress
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import members_of, nothing_listens, quorum_of
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.drivers.pod_claims import Claim
from etcdpilot.drivers.pod_services import SharedObjects
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.hosts.processes import any_has_deleted_data
from etcdpilot.kube.api_types import CLAIM, KubeFailed
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
)
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL, DATA_LABEL, ClaimState
from etcdpilot.rendering.pods import pods_of
from etcdpilot.state.journal import unfinished_step
from etcdpilot.state.records import DETACHED, OLDER_DATA
from etcdpilot.workflows.change.member_locations import locate_member, look_for_signs
from etcdpilot.workflows.change.returned_members import HOST_SECONDS
from etcdpilot.workflows.doctor.record_probes import is_being_replaced

if TYPE_CHECKING:
    from etcdpilot.workflows.doctor.look import Look


def doubting(evidence: ClusterEvidence, doubt: str) -> ClusterEvidence:
    return replace(evidence, doubts=(*evidence.doubts, doubt))


async def of_answers(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Note answers that may come from two clusters. Only the members' own lists would show it."""
    reading = [each.signs.answer for each in evidence.members if each.signs.reads]
    if len({answer.leader for answer in reading if answer}) > 1:
        return doubting(evidence, "why the members name different leaders")
    if len(members_of(evidence)) == 1 and look.own is None:
        has_peers = any(len(each.urls("initial-cluster")) > 1 for each in evidence.installed)
        if has_peers or len(look.access.urls) > 1:
            return doubting(evidence, "why the only member is alone")
    return evidence


async def of_records(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Note work that was interrupted, and faults on the hosts that an earlier look has recorded."""
    state = look.state_of(evidence)
    if state is None:
        return evidence
    with suppress(EtcdpilotError, OSError):  # `doctor` reports a damaged record
        is_noted = state.read(OLDER_DATA) or state.read(DETACHED)
        if is_noted and (look.own or evidence.installed) and quorum_of(evidence).holds:
            return doubting(evidence, "whether a fault of the data on a host is still there")
        if look.own is None:
            return evidence
        if is_being_replaced(state) or (members_of(evidence) and unfinished_step(state)):
            return doubting(evidence, "what is left of an interrupted change")
        has_lost_secret = look.own.wanted.abilities.holds_state and state.identity() is None
        if has_lost_secret and not nothing_listens(evidence):
            return doubting(evidence, "why the state of these members is gone")
    return evidence


async def of_open_shells(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Run the quick check of `doctor` on each host that needs no new login for it."""
    context, wanted = look.context, look.context.wanted
    checks = [look_for_signs(x.machine.run, locate_member(x)) for x in evidence.installed]
    if look.own and quorum_of(evidence).is_complete:
        for tunnel in context.hosts.routes.needed:
            driver = driver_of(wanted, tunnel.member, context.hosts)
            checks.append(look_for_signs(driver.run_script, driver.member_location()))
    has_signs = Known(True) in await asyncio.gather(*checks)
    if wanted.abilities.lives_in_its_folder:
        has_signs = has_signs or any_has_deleted_data([x.paths.data for x in wanted.members])
    return doubting(evidence, "the signs of a fault on a host") if has_signs else evidence


async def of_objects(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Note a claim that is missing or being deleted, and a client Service that leads nowhere."""
    wanted = look.context.wanted
    if not (wanted.abilities.provisions_volumes and members_of(evidence)):
        return evidence
    place, shared = pods_of(wanted), SharedObjects(wanted)
    labels = f"{CLUSTER_LABEL}={wanted.name},{DATA_LABEL}={ClaimState.CURRENT.value}"
    with suppress(KubeFailed, TimeoutError):
        async with asyncio.timeout(HOST_SECONDS):
            claims, service = await asyncio.gather(
                kube_of(place).list(CLAIM, place.namespace, labels=labels), shared.client_service()
            )
        has_claims = len(claims) >= quorum_of(evidence).voters
        is_going = any(Claim(each).is_going for each in claims)
        if has_claims and not is_going and shared.leads_to_members(service):
            return evidence
    return doubting(evidence, "the claims of the members, and the Service for their clients")
