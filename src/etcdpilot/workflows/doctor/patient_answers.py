"""The probes that read the members' pages, hashes and keys, and wait for slow members."""

from __future__ import annotations

import secrets
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import standing
from etcdpilot.diagnosing.database.data_rules import different_data, different_revisions
from etcdpilot.etcd.cluster_connection import ClientConfig, ClusterConnection
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
)
from etcdpilot.model.spec.cluster_spec import Roster
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.client_path_probes import (
    admission_of,
    gateway_users_by_keys,
    try_names,
)
from etcdpilot.observing.members.external_endpoints import require_permission
from etcdpilot.observing.members.member_evidence import look_at_members
from etcdpilot.observing.members.signs import known_members, with_own_signs, with_reported_signs
from etcdpilot.observing.state_reading import remember_identity
from etcdpilot.workflows.doctor.quick_probes import with_answers

if TYPE_CHECKING:
    from etcdpilot.observing.members.digests import OfferPage
    from etcdpilot.workflows.doctor.look import Look


async def with_pages(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Ask every member for its status, its pages and its hash."""
    context, effort = look.context, look.effort or effort_of(look)
    offer = look.scan.offer if look.is_deep and effort is Effort.COMPLETE else None
    if look.own:
        roster = context.wanted.roster
        answers = await ask_members(look.connection, roster, effort=effort, offer=offer)
        answers = with_recorded_members(answers, roster, remember_identity(context.identity))
    else:
        answers = await ask_members(look.connection, effort=effort, offer=offer)
        answers = with_known_names(answers, look.access)
        if any(member.no_answer is NoAnswer.PERMISSION_DENIED for member in answers.members):
            await require_permission(look.connection)
    before = look.earlier.evidence.members if look.earlier else ()
    ends = {member.name: member.certificate_end for member in before}
    members = (replace(each, certificate_end=ends.get(each.name)) for each in answers.members)
    return with_answers(evidence, replace(answers, members=tuple(members)))


def effort_of(look: Look) -> Effort:
    """Compare the members' data briefly, unless a recent diagnosis has found no difference."""
    return Effort.BRIEF if look.recent is None or any(different_data(look.recent)) else Effort.NONE


async def ask_members(
    connection: ClusterConnection,
    roster: Roster | None = None,
    *,
    effort: Effort = Effort.BRIEF,
    offer: OfferPage | None = None,
) -> ClusterEvidence:
    """Ask every member for its status, metrics and hash, and return the answers as evidence.

    They are asked twice if their revisions differ, because etcd does not read its revision and its
    log index at one moment. `effort` limits the hashing of their data.
    """
    evidence = await look_at_members(connection, roster, effort=effort, offer=offer)
    if any(different_revisions(evidence)):
        return await look_at_members(connection, roster, effort=effort, offer=offer)
    return evidence


def with_recorded_members(
    evidence: ClusterEvidence, roster: Roster, recorded: RecordedState
) -> ClusterEvidence:
    """Give the members their entries from our records, if they run but give no member list.

    That happens without a quorum. In all other cases the evidence is returned as it is.
    """
    if isinstance(evidence.entries, Known):
        return evidence
    if not any(standing(member, evidence).runs_in_vain for member in evidence.members):
        return evidence
    entries = known_members(roster, EtcdObservation(evidence.entries, ()), recorded)
    members = [replace(member, entry=entries.get(member.name)) for member in evidence.members]
    members = [with_own_signs(member, is_listed=False) for member in members]
    return replace(evidence, members=tuple(with_reported_signs(each, members) for each in members))


def with_known_names(evidence: ClusterEvidence, config: ClientConfig) -> ClusterEvidence:
    """Name the members as the configuration does, instead of by URL, if there is no member list."""
    if isinstance(evidence.entries, Known):
        return evidence
    names = dict(zip(config.endpoints, config.names, strict=False))
    members = (replace(each, name=names.get(each.url, each.name)) for each in evidence.members)
    return replace(evidence, members=tuple(members))


async def admission(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Find out what the members demand of a client."""
    return replace(evidence, admission=await admission_of(evidence, look.connection))


async def client_names(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Try the names by which clients call the members."""
    names = await try_names(evidence, look.connection)
    return replace(evidence, client_names=tuple(names.items()))


async def gateway_users(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Find by their keys the programs that need an HTTP gateway that does not work."""
    return replace(evidence, gateway_users=await gateway_users_by_keys(evidence, look.connection))


async def write_and_keys(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add a test write, lease renewals, and a scan of all keys.

    If no member answers reads, none is tried.
    """
    from etcdpilot.applying.health import PREFIX, renewal_proofs, write_proof
    from etcdpilot.observing.keys.key_scan import look_at_contents

    if not any(isinstance(member.read, Known) for member in evidence.members):
        return replace(evidence, contents=Unknown("no member answers reads"))
    write = await write_proof(look.connection, PREFIX + secrets.token_hex(8))
    renewals = await renewal_proofs(look.connection, evidence.members)
    contents = await look_at_contents(look.connection.client(), look.scan)
    return replace(evidence, write=write, leader_calls=renewals, contents=contents)
