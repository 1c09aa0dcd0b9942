"""Finds the events of the selected cluster that `undo` can go back behind, and shows them."""

import asyncio
import posixpath
from collections.abc import Iterator, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from etcdpilot.backups.source_member import statuses_of
from etcdpilot.console.recovery.kept_copy_output import (
    copy_document,
    known_ids,
    selected_copies,
    unsearched_document,
    unsearched_lines,
)
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.console.text import columns
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.knowledge import known_values
from etcdpilot.model.reports.copies import UNREAD, DataCopy
from etcdpilot.model.reports.undo_events import EventKind, UndoEvent, corrections_of, events_of
from etcdpilot.model.reports.unused_data import KeptPlace, split_name
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.model.units import briefly
from etcdpilot.observing.starts.kept_layout import time_in_name
from etcdpilot.state.directory import StateFolder, state_home
from etcdpilot.state.records import GIVEN_UP, REPLACED_DATA
from etcdpilot.state.restores import unfinished
from etcdpilot.workflows.change.machine_locks import state_of_host
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.copy_sites import installed_sites
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.kept_copies import copies_in_state
from etcdpilot.workflows.context.state_places import state_of


@dataclass(frozen=True)
class History:
    """Holds the events of one cluster, the newest first, and what going back needs besides."""

    events: Sequence[UndoEvent]
    kept: Inventory
    cluster: str = ""  # its name, if it has a cluster file
    interrupted: str | None = None  # the source of a change that is not finished


def history_of(
    call: Invocation, data_dir: str | None, wal_dir: str | None, tools_image: str
) -> History:
    """List the kept copies of the selected cluster or directory, and read what is recorded."""
    kept = asyncio.run(selected_copies(call, data_dir, wal_dir, tools_image))
    if data_dir:
        return history_of_directory(data_dir, kept, Path(call.state) if call.state else None)
    cluster = call.choose_cluster()
    if not cluster.owns_configuration:
        return history_without_file(cluster, kept)
    return asyncio.run(history_with_file(cluster, kept))


async def history_with_file(cluster: Cluster, kept: Inventory) -> History:
    """Read the state directory of a cluster file."""
    state = state_of(cluster.wanted, cluster.state)
    identity = state.identity()
    records, copies = recorded_in([state]), kept.newest_first()
    events = events_of(*records, copies, identity.cluster_id if identity else "")
    has_rejoins = any(each.kind is EventKind.REJOINED for each in events)
    if has_rejoins and (answered := await present_id(cluster)):
        events = events_of(*records, copies, answered)  # another machine may have restored it
    begun = unfinished(state)
    return History(events, kept, cluster.wanted.name, begun.source.name if begun else None)


async def present_id(cluster: Cluster) -> str:
    """Return the cluster ID of a member that has a leader, or "" if none answers."""
    with suppress(EtcdpilotError):
        async with cluster.without_login().open() as context:
            statuses = known_values((await statuses_of(context.connection)).items())
            return next((as_hex(x.cluster_id) for x in statuses.values() if x.leader), "")
    return ""


def history_without_file(cluster: Cluster, kept: Inventory) -> History:
    """Read the records that this machine has for these hosts, and for each ID of the cluster."""
    installed = cluster.installed
    places = {(each.host, each.manager.namespace) for each in installed}
    states = [state_of_host(host, None, namespace) for host, namespace in places]
    for state in states:  # the old data of k3s, RKE2 and k0s is kept there
        kept.add_kept(copies_in_state(state.root))
    states += (StateFolder(state_home() / "clusters" / each) for each in known_ids(kept))
    if cluster.has_file:
        states.append(StateFolder(cluster.state))
    names = {each.name for each in installed}
    recorded, pending = (
        [copy for copy in records if copy.member in names or names.intersection(copy.side)]
        for records in recorded_in(states)
    )
    events = events_of(recorded, pending, kept.newest_first(), next(iter(kept.cluster_ids), ""))
    if cluster.found and not cluster.pods:
        data = tuple(site.place.data for site in installed_sites(installed))
        events = [each for each in events if each.copies or is_of_directories(each, data)]
        events += corrections_of(file for member in installed for file in old_files_of(member))
    events.sort(key=lambda event: event.time, reverse=True)
    return History(events, kept, interrupted=pending[-1].successor if pending else None)


def is_of_directories(event: UndoEvent, data: tuple[str, ...]) -> bool:
    """Tell whether an event is of these data directories: a host may have several clusters."""
    names = (split_name(copy.name) for copy in event.recorded)
    return any(parts is None or parts[1].startswith(data) for parts in names)


def history_of_directory(data_dir: str, kept: Inventory, home: Path | None) -> History:
    """Read the record of this machine. Only the user knows the member, so the paths count."""
    paths = {copy.kept.path for copy in kept.copies.values()}
    recorded, pending = recorded_in([state_of_host("", home, "")])
    members = {}
    for copy in (*recorded, *pending):
        member, path = split_name(copy.name) or ("", "")
        if path in paths or path.startswith(f"{data_dir}/"):
            members[path] = member
    recorded, pending = (
        [copy for copy in records if copy.name.partition(":")[2] in members]
        for records in (recorded, pending)
    )
    copies = []
    for found in kept.newest_first():
        member = members.get(found.kept.path, found.kept.member)
        copies.append(found.kept_at(replace(found.kept, member=member)))
    events = events_of(recorded, pending, copies, "")
    return History(events, kept, interrupted=pending[-1].successor if pending else None)


def recorded_in(states: Sequence[StateFolder]) -> tuple[list[GivenUpCopy], list[GivenUpCopy]]:
    """Return the recorded copies of changes that have ended, and those of interrupted ones.

    Those that are not set aside yet have no name.
    """
    recorded: list[GivenUpCopy] = []
    pending: list[GivenUpCopy] = []
    for state in states:
        recorded += state.read(REPLACED_DATA)
        pending += state.read(GIVEN_UP)
    return recorded, pending


def old_files_of(member: InstalledMember) -> Iterator[DataCopy]:
    """Yield the old versions that corrections have kept beside the files of a member."""
    for folder in {posixpath.dirname(file.path) for file in member.files}:
        with suppress(OSError, EtcdpilotError):
            for name in sorted(member.machine.names(folder)):
                if name.startswith(".") and ".aside-" in name and (time := time_in_name(name)):
                    place = KeptPlace(member.name, f"{folder}/{name}", member.host)
                    yield UNREAD.kept_at(place).with_storage(time=time)


def summary_of(event: UndoEvent) -> str:
    """Say what an event has done."""
    members = {each.member for each in event.recorded} | {x.kept.member for x in event.copies}
    who = listed(tuple(sorted(filter(None, members))))
    if event.kind is EventKind.CORRECTED:
        return f"repair corrected files of {who}"
    if event.kind is EventKind.REJOINED:
        return f"{who} left or rejoined"
    if event.recorded and not any(split_name(each.name) for each in event.recorded):
        return f"{event.command} saved the data of {who} before a restore by hand"
    return f"{event.command} replaced the data of {who}"


def age_of(event: UndoEvent) -> str:
    """Say how long ago an event was."""
    return briefly(datetime.now(UTC) - event.time)


def revision_text(event: UndoEvent) -> str:
    """Give the revision of the kept data, or say that there is no way back to it."""
    if event.kind is EventKind.REPLACED and event.source is None:
        return "incomplete" if event.copies else "gone"
    return str(event.revision or "")


def history_text(history: History) -> str:
    """List the events, the newest last, and the places that could not be searched."""
    rows = [(x.name, age_of(x), revision_text(x), summary_of(x)) for x in reversed(history.events)]
    lines = [columns(("name", "age", "revision", "event"), rows) if rows else "Nothing to undo."]
    lines += unsearched_lines(history.kept)
    return "\n".join(lines)


def history_document(history: History) -> dict[str, Any]:
    """Return the JSON of `undo --list`."""
    events = [
        {
            "name": event.name,
            "kind": event.kind.value,
            "time": event.time.isoformat(),
            "command": event.command,
            "revision": event.revision,
            "copy": event.source and event.source.name,
            "kept": [copy_document(copy) for copy in event.copies],
        }
        for event in reversed(history.events)
    ]
    return {"events": events, **unsearched_document(history.kept.unexamined)}
