"""Reads the whole v2 store of a cluster.

The API lists no key that begins with `_`, but shows it to whoever knows its name. So the names are
taken from the files of the member, where its host can be reached.
"""

from __future__ import annotations

import asyncio
import os
import posixpath
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.etcd.call_errors import Denied
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.v2 import v2_client as v2_api
from etcdpilot.etcd.v2.v2_store_client import V2Client
from etcdpilot.hosts.data_directory.v2_store import HIDDEN, hidden_keys
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.etcd.v2_api import V2Content, V2Logins, V2Node, V2Store
from etcdpilot.observing.members.member_status import read_a_key
from etcdpilot.observing.probes.same_subject import MemberSession

if TYPE_CHECKING:
    from etcdpilot.hosts.cluster_hosts import ClusterHosts
    from etcdpilot.model.spec.cluster_spec import ClusterSpec

LOGIN = "ETCDPILOT_V2_USER"
QUORUM_SECONDS = 5.0
# For the name of a member, the hidden keys that it may have; None if its files cannot be read.
HiddenKeys = Callable[[str], Awaitable[frozenset[str] | None]]


class V2LoginNeeded(ClusterFailed):
    """Authentication is enabled in the v2 API."""


def hidden_on_hosts(wanted: ClusterSpec, hosts: ClusterHosts) -> HiddenKeys | None:
    async def search(name: str) -> frozenset[str] | None:
        from etcdpilot.drivers.driver_registry import driver_of

        if name not in wanted.names:
            return None
        driver = driver_of(wanted, name, hosts)
        places = driver.member_location()
        try:
            doing = "looking for hidden keys of the v2 API"
            return hidden_keys(await driver.run_script(doing, HIDDEN, places.data, places.wal))
        except HostFailed:
            return None

    return search if wanted.has_hosts else None


async def read_v2_store(
    connection: ClusterConnection, hidden: HiddenKeys | None, preferred: str = ""
) -> V2Content | None:
    """None if no member serves the v2 API. ClusterFailed if that is unknown, or if the keys cannot
    be read. Works without a quorum, as long as a member still serves clients."""
    member = await serving_member(connection, preferred)
    if member is None:
        return None
    is_current = await catch_up(connection, member)
    candidates = await hidden(member) if hidden else None
    async with v2_client(connection, member) as client:
        nodes = await all_nodes(client, candidates or frozenset())
        logins = await logins_of(client) if is_current else None
    return V2Content(member, nodes, logins, candidates is not None, is_current)


async def serving_member(connection: ClusterConnection, preferred: str = "") -> str | None:
    """None if all members that answer have the API off. ClusterFailed if none answers."""
    usable = [name for name in connection.endpoints if name not in connection.avoided]
    names = sorted(usable or connection.endpoints, key=lambda name: name != preferred)
    answers = await asyncio.gather(
        *(v2_api.v2_answer(partial(MemberSession, connection, name)) for name in names)
    )
    for name, answer in zip(names, answers, strict=True):
        if isinstance(answer, V2Store) and answer is not V2Store.OFF:
            return name
    if V2Store.OFF in answers:
        return None
    raise ClusterFailed(
        "No member answers over HTTP, so it is unknown whether there are v2 keys.",
        why="\n".join(f"{name}: {why}" for name, why in zip(names, answers, strict=True)),
        remedy=Remedy("To find the cause:", Command("doctor")),
    )


async def catch_up(connection: ClusterConnection, member: str) -> bool:
    """After a linearizable v3 read, the member has also applied all acknowledged v2 writes."""
    with suppress(ClusterFailed):
        await read_a_key(connection.client().at(connection.endpoints[member]), QUORUM_SECONDS)
        return True
    return False


@asynccontextmanager
async def v2_client(connection: ClusterConnection, member: str) -> AsyncIterator[V2Client]:
    with MemberSession(connection, member) as session:
        try:
            yield V2Client(session, os.environ.get(LOGIN, ""))
        except Denied as error:
            if error.call != "v2":
                raise
            raise V2LoginNeeded(error.what, why=error.why, remedy=how_to_log_in()) from None


def how_to_log_in() -> Remedy:
    return Remedy(
        "The v2 API has its own users. Give the password of its user root:",
        Command.shell("export ETCDPILOT_V2_USER=root:PASSWORD"),
        THEN_AGAIN,
    )


async def all_nodes(client: V2Client, hidden: frozenset[str]) -> tuple[V2Node, ...]:
    found = {node.key: node for node in await client.tree("/")}
    for key in sorted(hidden):  # a directory comes before what is in it
        parent = posixpath.dirname(key)
        if parent == "/" or parent in found:
            found |= {node.key: node for node in await client.tree(key)}
    return tuple(found[key] for key in sorted(found))


async def logins_of(client: V2Client) -> V2Logins | None:
    """The keys are worth having without them."""
    try:
        return await client.logins()
    except ClusterFailed:
        return None
