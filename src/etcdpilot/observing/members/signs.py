"""Turns answers into one value for each member, with its signs. It does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import MemberEvidence, MemberMetrics
from etcdpilot.model.reports.handshakes import NOT_FOR_US, HandshakeOutcome
from etcdpilot.model.state.member_state import Denial, DoesNotRead, Port, Signs
from etcdpilot.model.state.observation import HostObservation, OfFormerCluster
from etcdpilot.model.unreachable import NoAnswer

if TYPE_CHECKING:
    from etcdpilot.model.state.entrances import Sighting

Hosts = tuple[tuple[str, Known[HostObservation] | Unknown], ...]
NO_READ = Unknown("it answered no linearizable read")


def with_status(member: MemberEvidence, status: Known[MemberStatus] | Unknown) -> MemberEvidence:
    """Add what `status_at` has returned for this member."""
    read: Known[bool] | Unknown
    if isinstance(status, Known):
        read = NO_READ if status.value.is_learner else Known(True)
    else:
        read = Known(True) if isinstance(status, Denial) else status
    if isinstance(status, DoesNotRead):
        status = Known(status.answer) if status.answer else status.denial or status
    denied = (status.explanation or status) if isinstance(status, Denial) else None
    return replace(member, status=status, read=read, denied=denied)


def with_sighting(member: MemberEvidence, sighting: Sighting) -> MemberEvidence:
    """Add what it has answered through a load balancer or a proxy."""
    return replace(
        member,
        status=Known(sighting.status),
        read=Known(True) if sighting.reads else NO_READ,
        signs=Signs(is_indirect=True),
    )


def with_own_signs(member: MemberEvidence, *, is_listed: bool = True) -> MemberEvidence:
    """Add what its answers and its entry say. `is_listed`: the entry is not only a recorded one."""
    entry = member.entry
    answer = None
    if isinstance(member.status, Known) and not member.is_foreign:
        answer = member.status.value
    is_learner = entry.is_learner if entry else answer is not None and answer.is_learner
    refuses_tls = member.no_answer is NoAnswer.TLS_FAILED
    if member.handshake is not None and member.handshake.outcome is not HandshakeOutcome.TIMEOUT:
        refuses_tls = member.handshake.outcome in NOT_FOR_US
    signs = replace(
        member.signs,
        is_voter=not is_learner,
        never_started=is_listed and entry is not None and not (entry.client_urls or answer),
        answer=answer,
        reads=isinstance(member.read, Known) and bool(answer or member.denied),
        refuses_login=member.denied is not None,
        refuses_tls=refuses_tls,
        client_port=client_port(member),
    )
    return replace(member, signs=signs)


def client_port(member: MemberEvidence) -> Port:
    """Tell what the calls and the handshake have met, or else a plain connection."""
    is_other_etcd = member.is_foreign or isinstance(member.status, OfFormerCluster)
    if is_other_etcd or member.no_answer is NoAnswer.OTHER_PROGRAM:
        return Port.TAKEN
    if member.no_answer is NoAnswer.REFUSED:
        return Port.REFUSES
    if member.handshake is None:
        return member.signs.client_port
    # On a busy machine a call can time out before its certificate is refused.
    is_mute = member.handshake.outcome is HandshakeOutcome.TIMEOUT
    return Port.HANGS if is_mute and member.no_answer is NoAnswer.HANGING else Port.RESPONDS


def with_reported_signs(
    member: MemberEvidence, members: Sequence[MemberEvidence], further: Sequence[MemberMetrics] = ()
) -> MemberEvidence:
    """Add what the metrics of all members and `further` ones say, if it gives no status."""
    if member.signs.answer is not None:
        return member
    if member.entry is None:
        has_leader = member.metrics.value.has_leader if isinstance(member.metrics, Known) else None
        return replace(member, signs=replace(member.signs, has_leader=has_leader))
    listed = {as_hex(each.entry.id): each.signs for each in members if each.entry}
    pages = [each.metrics.value for each in members if isinstance(each.metrics, Known)]
    ours = [each for each in (*pages, *further) if not each.member_id or each.member_id in listed]
    signs = with_reports(member.signs, member.entry.id, ours, tuple(listed.values()))
    # Another server has its address: our CA is right for the others, and none is connected to it.
    has_other_ca = member.handshake and member.handshake.outcome is HandshakeOutcome.WRONG_AUTHORITY
    if has_other_ca and not signs.is_connected and any(each.answers for each in members):
        signs = replace(signs, client_port=Port.TAKEN)
    return replace(member, signs=signs)


def with_reports(
    signs: Signs, member_id: int, pages: Sequence[MemberMetrics], others: Sequence[Signs]
) -> Signs:
    """With what its own metrics and those of the other members say of a member that gives no
    status. A member lists no peer that it has never reached."""
    own_id = as_hex(member_id)
    reports = [
        dict(each.connected).get(own_id, False)
        for each in pages
        if each.member_id != own_id and (each.connected or each.has_leader is False)
    ]
    # Only without metrics: a status may name a leader that has just died, while the read beside it
    # has waited for the election.
    reports = reports or [
        True for x in others if x.answer and x.proves_quorum and x.answer.leader == member_id
    ]
    signs = replace(signs, is_connected=any(reports) if reports else None)
    own = next((each for each in pages if each.member_id == own_id), None)
    if own is None:
        return signs
    version = own.version or signs.version
    return replace(signs, has_leader=own.has_leader, version=version, raft_index=own.raft_index)


def with_processes(members: Sequence[MemberEvidence], hosts: Hosts) -> tuple[MemberEvidence, ...]:
    """Add whether their hosts run their processes."""
    runs = {name: host.value.runs for name, host in hosts if isinstance(host, Known)}
    return tuple(
        replace(each, signs=replace(each.signs, has_process=runs.get(each.name)))
        for each in members
    )
