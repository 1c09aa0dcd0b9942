"""Collects the rows that `status` shows."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.answers import MemberEntry, MemberStatus
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.spec.cluster import Roster, RosterEntry
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.listeners import certificate_end
from etcdpilot.observing.members import ask, membership

Statuses = tuple[tuple[str, Known[MemberStatus] | Unknown], ...]
Ends = Mapping[str, Known[datetime] | Unknown]


async def look_at_status(
    roster: Roster, connection: ClusterConnection, recorded: RecordedState
) -> Status:
    """With a row for every member of the roster or the member list."""
    observed, ends = await asyncio.gather(ask(connection), certificate_ends(connection))
    plain = {name for name, endpoint in connection.endpoints.items() if not endpoint.secure}
    shown = {name: end for name, end in ends.items() if name not in plain}
    return status_of(roster, observed, membership(roster, observed, recorded), shown, recorded)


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
    roster: Roster, observed: EtcdObservation, now: Membership, ends: Ends, recorded: RecordedState
) -> Status:
    entries = entries_by_name(roster, observed)
    names = list(dict.fromkeys((*roster.names, *entries)))
    statuses = {
        name: status.value for name, status in observed.statuses if isinstance(status, Known)
    }
    ids = dict(recorded.member_ids)
    unlisted = "it answers, but the cluster does not list it as a member"
    if isinstance(observed.members, Unknown):
        unlisted = f"it answers, but the member list could not be read: {observed.members.why}"
    rows = tuple(
        row(
            roster.entry(name),
            name,
            now,
            entries.get(name),
            observed.status(name),
            ends.get(name),
            ids,
            unlisted,
        )
        for name in names
    )
    if observed.alarms:  # each member repeats those of all members as its own errors
        rows = tuple(
            replace(each, errors=tuple(error for error in each.errors if "alarm:" not in error))
            for each in rows
        )
    return Status(
        name=roster.cluster,
        id=next((as_hex(each.cluster_id) for each in statuses.values()), None),
        revision=max((each.revision for each in statuses.values()), default=None),
        leader=next((name for name, each in statuses.items() if each.is_leader), None),
        quorum=now.quorum,
        version=lowest(each.version for each in statuses.values()),
        members=rows,
        alarms=alarms_of(observed, roster),
        observed=observed,
        returned=observed.returned,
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
    listed: RosterEntry | None,
    name: str,
    now: Membership,
    entry: MemberEntry | None,
    status: Known[MemberStatus] | Unknown,
    ends: Known[datetime] | Unknown | None,
    ids: Mapping[str, str],
    unlisted: str,
) -> MemberRow:
    """`unlisted`: the error of a member that answers, but has no `entry` in the member list."""
    found = MemberRow(
        name=name,
        id=ids.get(name),
        state=now.state_of(name).value,
        peer_urls=listed.peer_urls if listed else (),
        client_urls=listed.client_urls if listed else (),
        certificate_expires=ends.value if isinstance(ends, Known) else None,
    )
    if entry is not None:
        urls = entry.client_urls or found.client_urls
        found = replace(found, id=as_hex(entry.id), peer_urls=entry.peer_urls, client_urls=urls)
    if isinstance(status, Unknown):
        return replace(found, errors=(why_silent(status, listed, entry),))
    answer, errors = status.value, list(status.value.errors)
    if entry is None:
        errors.append(unlisted)
    if isinstance(ends, Unknown):
        errors.append(f"its certificate could not be read: {ends.why}")
    return replace(
        found,
        id=found.id if entry else as_hex(answer.member_id),
        version=answer.version,
        db_size=answer.db_size,
        db_size_in_use=answer.db_size_in_use,
        is_leader=answer.is_leader,
        raft_term=answer.raft_term,
        raft_index=answer.raft_index,
        applied_index=answer.raft_applied_index,
        errors=tuple(errors),
    )


def why_silent(status: Unknown, listed: RosterEntry | None, entry: MemberEntry | None) -> str:
    """Why a member has no status. The member list may explain it better than a failed
    connection."""
    if entry is not None and not entry.name:
        return "it was added to the cluster and has never started"
    if entry is not None and listed is None:
        return "it is a member of the cluster, but the cluster file does not name it"
    return status.why


def lowest(versions: object) -> str | None:
    found = sorted(Version.parse(str(each)) for each in versions)  # type: ignore[attr-defined]
    return str(found[0]) if found else None
