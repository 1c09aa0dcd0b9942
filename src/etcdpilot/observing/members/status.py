"""Collects the rows that `status` shows."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from copy import replace
from datetime import datetime

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.answers import MemberEntry, MemberStatus
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import Inquiry
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.spec.cluster import Roster, RosterEntry
from etcdpilot.model.state.member_state import Signs, Standing
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import NOT_LISTED, EtcdObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.inquiry import inquire
from etcdpilot.observing.members.member_status import ask
from etcdpilot.observing.members.membership import first_inquiry, membership
from etcdpilot.observing.probes.listeners import certificate_end

Ends = Mapping[str, Known[datetime] | Unknown]


async def look_at_status(
    roster: Roster,
    connection: ClusterConnection,
    recorded: RecordedState,
) -> Status:
    """With a row for every member of the roster or the member list."""

    async def answers() -> tuple[EtcdObservation, Inquiry]:
        observed = await ask(connection)
        return observed, await inquire(roster, connection, observed, recorded)

    direct = [name for name, endpoint in connection.endpoints.items() if not endpoint.behind]
    (observed, inquiry), ends = await asyncio.gather(answers(), certificate_ends(connection))
    if any(connection.endpoints[name].behind for name in direct):  # a tunnel was opened meanwhile
        ends = await certificate_ends(connection)
    plain = {name for name, endpoint in connection.endpoints.items() if not endpoint.secure}
    shown = {name: end for name, end in ends.items() if name not in plain}
    return status_of(roster, observed, inquiry, shown, recorded)


async def certificate_ends(connection: ClusterConnection) -> dict[str, Known[datetime] | Unknown]:
    own = connection.credentials
    if own is None:
        return {}
    names = [name for name, endpoint in connection.endpoints.items() if endpoint.secure]
    found = await asyncio.gather(
        *(certificate_end(connection.endpoints[name], own) for name in names)
    )
    return dict(zip(names, found, strict=True))


def status_of(
    roster: Roster,
    observed: EtcdObservation,
    inquiry: Inquiry | None,
    ends: Ends,
    recorded: RecordedState,
) -> Status:
    inquiry = inquiry or first_inquiry(roster, observed, recorded)
    now = membership(roster, observed, recorded, inquiry)
    entries = entries_by_name(roster, observed)
    names = list(dict.fromkeys((*roster.names, *entries)))
    statuses = {name: status for name, status in observed.answers.items() if name in names}
    answers = {name: each.answer for name, each in inquiry.signs.items() if each.answer}
    leaders = {as_hex(x.answer.leader) for x in inquiry.signs.values() if x.answer and x.reads}
    ids = dict(recorded.member_ids)
    rows = tuple(
        row(roster, name, now, entries.get(name), observed, inquiry, ends.get(name), ids)
        for name in names
    )
    leader = next((name for name, each in statuses.items() if each.is_leader), None) or next(
        (each.name for each in rows if each.id in leaders and each.works), None
    )
    rows = tuple(replace(each, is_leader=True) if each.name == leader else each for each in rows)
    rows = with_lag(rows, leader)
    statuses |= answers
    if observed.alarms:  # each member repeats those of all members as its own errors
        rows = tuple(
            replace(each, errors=tuple(error for error in each.errors if "alarm:" not in error))
            for each in rows
        )
    return Status(
        name=roster.cluster,
        id=next((as_hex(each.cluster_id) for each in statuses.values()), None),
        revision=max((each.revision for each in statuses.values()), default=None),
        leader=leader,
        quorum=now.quorum,
        version=lowest(each.version for each in rows if each.version),
        members=rows,
        alarms=alarms_of(observed, roster),
        observed=observed,
        returned=observed.returned,
        inquiry=inquiry,
    )


def with_lag(rows: tuple[MemberRow, ...], leader: str | None) -> tuple[MemberRow, ...]:
    """They answer at slightly different times, so a follower can seem to be ahead."""
    foremost = next((each.applied_index for each in rows if each.name == leader), None)
    if not foremost:  # etcd 3.3 and older report none
        return rows
    return tuple(
        replace(each, lag=max(0, foremost - each.applied_index)) if each.applied_index else each
        for each in rows
    )


def alarms_of(observed: EtcdObservation, roster: Roster) -> tuple[str, ...]:
    """Such as `NOSPACE of etcd-0`."""
    names = {entry.id: name for name, entry in entries_by_name(roster, observed).items()}
    return tuple(
        sorted(
            f"{alarm.type.value} of {names.get(alarm.member_id, as_hex(alarm.member_id))}"
            for alarm in observed.alarms
        )
    )


def entries_by_name(roster: Roster, observed: EtcdObservation) -> dict[str, MemberEntry]:
    if not isinstance(observed.members, Known):
        return {}
    return {roster.name_of(entry): entry for entry in observed.members.value}


def row(
    roster: Roster,
    name: str,
    now: Membership,
    entry: MemberEntry | None,
    observed: EtcdObservation,
    inquiry: Inquiry,
    ends: Known[datetime] | Unknown | None,
    ids: Mapping[str, str],
) -> MemberRow:
    listed, status = roster.entry(name), observed.status(name)
    signs, standing = inquiry.signs.get(name, Signs()), now.standing_of(name)
    found = MemberRow(
        name=name,
        id=ids.get(name) or (listed and listed.id) or None,
        state=now.word_for(name),
        peer_urls=listed.peer_urls if listed else (),
        client_urls=listed.client_urls if listed else (),
        version=signs.version,
        raft_index=signs.raft_index,
        certificate_expires=ends.value if isinstance(ends, Known) else None,
        is_learner=name in now.learners,
        works=standing.works,
    )
    if not now.names and isinstance(status, Unknown) and status.kind is not NoAnswer.SILENT:
        found = replace(found, state=Standing.UNSEEN.word, works=None)  # it may well be a member
    if entry is not None:
        urls = entry.client_urls or found.client_urls
        found = replace(found, id=as_hex(entry.id), peer_urls=entry.peer_urls, client_urls=urls)
    answer = signs.answer or (status.value if isinstance(status, Known) and not entry else None)
    if answer is not None:
        found = with_answer(found, answer, is_listed=entry is not None)
    if standing is Standing.INDIRECT:
        return found
    if answer is None or standing.runs_in_vain:
        why = why_silent(status, listed, entry)
        why = in_words(standing, signs, why, has_quorum=now.quorum.holds)
        # A cluster file says that this machine should reach every member.
        is_found = any(each.id for each in roster.entries)
        is_expected = standing.is_out_of_reach and now.quorum.holds and is_found
        return replace(found, note=why) if is_expected else replace(found, errors=(why,))
    errors = list(found.errors)
    if entry is None and isinstance(observed.members, Unknown):
        errors.append(f"it answers, but the member list could not be read: {observed.members.why}")
    elif entry is None:
        errors.append("it answers, but the cluster does not list it as a member")
    if isinstance(ends, Unknown):
        errors.append(f"its certificate could not be read: {ends.why}")
    return replace(found, errors=tuple(errors))


def with_answer(found: MemberRow, answer: MemberStatus, *, is_listed: bool) -> MemberRow:
    """A member without a majority may still call itself the leader."""
    return replace(
        found,
        id=found.id if is_listed else as_hex(answer.member_id),
        version=answer.version,
        db_size=answer.db_size,
        db_size_in_use=answer.db_size_in_use,
        is_leader=answer.is_leader and bool(found.works or not is_listed),
        raft_term=answer.raft_term,
        raft_index=answer.raft_index,
        applied_index=answer.raft_applied_index,
        db_size_quota=answer.db_size_quota or None,
        errors=answer.errors,
    )


def why_silent(
    status: Known[MemberStatus] | Unknown, listed: RosterEntry | None, entry: MemberEntry | None
) -> str:
    """Why a member has no status. The member list may explain it better than a failed
    connection."""
    if entry is not None and not entry.name:
        return "it was added to the cluster and has never started"
    if entry is not None and listed is None:
        return "it is a member of the cluster, but the cluster file does not name it"
    if isinstance(status, Known):
        return f"another etcd answers at its address (ID {as_hex(status.value.member_id)})"
    return "it has no address of its own" if status == NOT_LISTED else status.why


def in_words(standing: Standing, signs: Signs, why: str, *, has_quorum: bool) -> str:
    """`why`: what the request from this machine has met."""
    if standing is Standing.HIDDEN:
        return f"the other members are connected to it, but from here: {why}"
    if standing is Standing.UNSEEN:
        return f"it is not known whether it works; from here: {why}"
    if standing is Standing.SILENT and signs.is_connected is False:
        return f"{why}, and no other member is connected to it"
    if standing is not Standing.NO_LEADER:
        return why
    index = signs.answer.raft_index if signs.answer else signs.raft_index
    state = (
        "it runs, but has no leader, unlike the others" if has_quorum else NoAnswer.NO_LEADER.value
    )
    return f"{state} (Raft index {index})" if index else state


def lowest(versions: object) -> str | None:
    found = sorted(Version.parse(str(each)) for each in versions)  # type: ignore[attr-defined]
    return str(found[0]) if found else None
