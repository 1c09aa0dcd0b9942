"""The stages of an upgrade that end the v2 API, right before etcd 3.6.

Each finds out what is left to do, so all of them can be repeated. The cluster file keeps
`enable-v2: false` until it names 3.6: that tells a later run that they may be unfinished.
"""

from __future__ import annotations

import asyncio
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.backups.export_lines import Pair, read_line
from etcdpilot.clusterfile.edit import remove_option, set_option
from etcdpilot.files.user_files import opened, read_lines
from etcdpilot.hosts.data_directory.v2_store import is_in_wal
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.v2_api import ENABLE_V2, V2Content
from etcdpilot.model.inputs import EXPORT_LINE
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.clearance import Clearance
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.planning.commands.v2_store import V2Copies, V2Terms, drop_plan, forgetting_plan
from etcdpilot.workflows.change.interface import Change, CurrentFile, Goal
from etcdpilot.workflows.change.planning_input import look, record_identity

if TYPE_CHECKING:
    from etcdpilot.etcd.client import CoreClient
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.model.spec.cluster import ClusterSpec
    from etcdpilot.workflows.context.cluster_context import ClusterContext

# The default of 3.6. With that of 3.5, ten times as many log entries would have to be written.
SNAPSHOT_COUNT = ("snapshot-count", "10000")
AT_ONCE = 64


def has_to_end_v2(wanted: ClusterSpec) -> bool:
    return wanted.serves_v2 or has_option(wanted, ENABLE_V2)


def has_option(wanted: ClusterSpec, name: str) -> bool:
    return any(name in dict(member.options) for member in wanted.members)


def stages_without_v2(command: str, terms: V2Terms) -> tuple[Change, ...]:
    exported = read_export(terms.export) if terms.export else frozenset()

    async def drop(context: ClusterContext) -> Plan:
        inputs = await look(context, record_identity(context))
        content = await whole_store(context)
        copies = V2Copies()
        if content is not None and terms.drop:
            copies = await copies_of(content, exported, context.connection.client())
        clearance = Clearance(DataEffect.DROPS_V2_STORE) if terms.drop else None
        return replace(drop_plan(inputs, content, copies, terms), clearance=clearance)

    return (
        Change(command, plan=drop, goal=Goal.KEEP_HEALTHY),
        Change(command, edit=turn_off),
        Change(command, plan=forget_entries, goal=Goal.KEEP_HEALTHY),
    )


async def whole_store(context: ClusterContext) -> V2Content | None:
    from etcdpilot.observing.keys.v2_store import hidden_on_hosts, how_to_log_in, read_v2_store

    hidden = hidden_on_hosts(context.wanted, context.hosts)
    content = await read_v2_store(context.connection, hidden)
    if content is not None and content.is_current and content.logins is None:
        raise ClusterFailed(
            "The users of the v2 API cannot be listed.",
            why="etcd 3.6 does not start while there are any.",
            remedy=how_to_log_in(),
        )
    return content


def read_export(path: str) -> frozenset[tuple[bytes, bytes]]:
    """Its keys with their values. It may be incomplete: only what it has counts as copied."""
    with opened(path) as file:
        texts = read_lines(file, path, EXPORT_LINE)
        lines = (read_line(text, number, path) for number, text in texts if text.strip())
        return frozenset((line.key, line.value) for line in lines if isinstance(line, Pair))


async def copies_of(
    content: V2Content, exported: frozenset[tuple[bytes, bytes]], client: CoreClient
) -> V2Copies:
    pairs = ((node.key.encode(), (node.value or "").encode()) for node in content.keys)
    missing: list[tuple[bytes, bytes]] = []

    async def compare() -> None:
        for key, value in pairs:
            if [each.value for each in (await client.kv.range(key)).kvs] != [value]:
                missing.append((key, value))

    await asyncio.gather(*(compare() for _ in range(AT_ONCE)))
    missing.sort()
    return V2Copies(
        tuple(key.decode() for key, _ in missing),
        tuple(key.decode() for key, value in missing if (key, value) not in exported),
    )


async def turn_off(file: CurrentFile) -> str:
    if not file.wanted.serves_v2:
        return file.text
    text = file.text
    if not has_option(file.wanted, SNAPSHOT_COUNT[0]):
        text = set_option(text, *SNAPSHOT_COUNT, file.place)
    return set_option(remove_option(text, ENABLE_V2, file.place), ENABLE_V2, "false", file.place)


async def forget_entries(context: ClusterContext) -> Plan:
    from etcdpilot.applying.v2_data import v2_data_of

    inputs = await look(context, record_identity(context))
    names = []
    for name in sorted(context.wanted.names):
        found = await v2_data_of(name, context.wanted, context.hosts, context.clock)
        names += [name] if isinstance(found, Known) and is_in_wal(found.value) else []
    return forgetting_plan(inputs, tuple(names))
