"""Finds the kept copies of the cluster that a command has selected, and shows them."""

import asyncio
import os
import re
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from copy import replace
from pathlib import Path
from typing import Any

import click

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.console.documents import fields_of
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.console.text import clean, columns
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.reports.unused_data import split_name
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.units import size, time_text
from etcdpilot.observing.installed.own_machine import find_own_containers, find_own_etcds
from etcdpilot.state.directory import StateFolder, state_home
from etcdpilot.workflows.change.running_cluster import as_it_serves
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.copy_sites import (
    LOGIN_SECONDS,
    CopySite,
    installed_sites,
    sites_of,
)
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.kept_copies import (
    copies_at,
    copies_in_state,
    fetched_copy,
    only_in_state,
)
from etcdpilot.workflows.context.pod_sites import foreign_sites
from etcdpilot.workflows.context.state_places import state_of

NOT_BUILT = "The state does not know this cluster. To search anyway, pass --kept-copies."
NO_HOSTS = "Only its endpoints are known. Select it with --host or --pods."


@asynccontextmanager
async def selected_sites(
    call: Invocation,
    data_dir: str | None = None,
    wal_dir: str | None = None,
    tools_image: str = "",
    *,
    login_seconds: float | None = None,
) -> AsyncIterator[tuple[list[CopySite], StateFolder | None]]:
    """Yield the sites, and the state if there is a cluster file. No member needs to run."""
    if data_dir:
        if call.external.is_named:
            what = "--data-dir is on this machine, so options that reach a cluster do not apply."
            raise SpecError(what)
        yield [directory_site(data_dir, wal_dir)], None
    elif (cluster := call.choose_cluster()).owns_configuration:
        serving = as_it_serves(cluster)  # a copy is known by its peer URLs
        async with serving.without_login().open() as context:
            context.hosts.login_seconds = login_seconds
            yield await sites_of(context), context.state
    else:
        sites = foreign_sites(cluster, tools_image)
        yield sites, StateFolder(cluster.state) if cluster.has_file else None


def directory_site(path: str, wal_dir: str | None) -> CopySite:
    data = re.sub(r"/member(/snap|/wal)?$", "", path)
    installed = (*find_own_containers(), *find_own_etcds())
    known = installed_sites(x for x in installed if os.path.realpath(x.data) == data)
    place = known[0].place if known else MemberLocation(Path(data).name, {}, data, LogSource())
    if wal_dir:
        place = replace(place, options={**place.options, "wal-dir": wal_dir})
    return CopySite.at(LocalMachine().run, place, (each.data for each in installed))


def without_hosts(cluster: Cluster) -> Inventory | None:
    """Return the whole list if there is no host to ask, as after the loss of the site."""
    wanted, unexamined = cluster.wanted, {}
    if wanted.has_hosts:
        with suppress(EtcdpilotError):
            is_known = wanted.adopted or state_of(wanted, cluster.state).identity()
            if is_known or wanted.abilities.lives_in_its_folder:
                return None
        unexamined = {"the hosts": NOT_BUILT}
    return only_in_state(cluster.state, unexamined)


async def selected_copies(
    call: Invocation, data_dir: str | None = None, wal_dir: str | None = None, tools_image: str = ""
) -> Inventory:
    """List the copies. What cannot be reached is named in the result."""
    cluster = None if data_dir else call.choose_cluster()
    seconds = scaled(LOGIN_SECONDS)
    opening = selected_sites(call, data_dir, wal_dir, tools_image, login_seconds=seconds)
    try:
        async with opening as (sites, state):
            kept = await copies_at(sites, state)
    except EtcdpilotError as error:
        if cluster is None or not cluster.owns_configuration:
            raise
        return only_in_state(cluster.state, dict.fromkeys(cluster.wanted.names, error.summary))
    if cluster is None or cluster.has_file:
        return kept
    # Without a cluster file, there is a state directory for each ID that the cluster has had.
    kept.cluster_ids = await answered_ids(cluster) or kept.cluster_ids
    for cluster_id in known_ids(kept):
        kept.add_kept(copies_in_state(state_home() / "clusters" / cluster_id))
    unread = dict(cluster.found.unread_hosts) if cluster.found else {}
    kept.unexamined |= unread if sites else {"the cluster": NO_HOSTS}
    return kept


async def answered_ids(cluster: Cluster) -> tuple[str, ...]:
    """Return the cluster ID that the members report, or none if they do not answer soon."""
    with suppress(EtcdpilotError, TimeoutError):
        async with asyncio.timeout(scaled(LOGIN_SECONDS)), cluster.open() as context:
            return (context.identity.cluster_id,)
    return ()


def known_ids(kept: Inventory) -> set[str]:
    """Return the present cluster ID and those of the kept copies, as far as they are known."""
    return {*kept.cluster_ids, *(copy.cluster_id for copy in kept.copies.values())} - {""}


@asynccontextmanager
async def selected_copy(
    call: Invocation,
    name: str,
    data_dir: str | None = None,
    wal_dir: str | None = None,
    tools_image: str = "",
) -> AsyncIterator[BackupInput]:
    """Yield a copy as a temporary data directory. The connections end once it is fetched."""
    if context := click.get_current_context(silent=True):
        tools_image = tools_image or context.meta.get("tools_image", "")
    async with AsyncExitStack() as stack:
        async with selected_sites(call, data_dir, wal_dir, tools_image) as (sites, _):
            if data_dir and (parts := split_name(name)):  # only the user knows its member's name
                sites = [replace(x, place=replace(x.place, name=parts[0])) for x in sites]
            data = await stack.enter_async_context(fetched_copy(sites, name))
        yield data


def kept_text(kept: Inventory) -> str:
    head = ("kept since", "revision", "size", "reason", "name")
    copies = kept.newest_first()
    lines = ["Kept copies:", columns(head, map(cells_of, copies[::-1]))] if copies else []
    lines += [
        clean(f"! {each.name}: {each.storage.problem}") for each in copies if each.storage.problem
    ]
    lines += unsearched_lines(kept)
    return "\n".join(lines) or "No kept copies."


def unsearched_lines(kept: Inventory) -> list[str]:
    return [clean(f"! Not searched for kept copies: {x}. {y}") for x, y in kept.unexamined.items()]


def unsearched_document(unexamined: Mapping[str, str]) -> dict[str, Any]:
    return {"not_searched": [{"member": name, "why": why} for name, why in unexamined.items()]}


def cells_of(copy: DataCopy) -> tuple[str, ...]:
    revision = f"about {copy.revision}" if copy.content.is_estimate else str(copy.revision or "?")
    used = "?" if copy.storage.size is None else size(copy.storage.size)
    return (
        time_text(copy.storage.time) if copy.storage.time else "?",
        revision,
        used,
        copy.kept.reason,
        copy.name,
    )


def kept_document(kept: Inventory) -> dict[str, Any]:
    copies = [copy_document(copy) for copy in reversed(kept.newest_first())]
    return {"kept_copies": copies, **unsearched_document(kept.unexamined)}


def copy_document(copy: DataCopy) -> dict[str, Any]:
    where = fields_of(copy.kept, "name", "member", "host", "path", "wal", "reason")
    what = fields_of(copy, "revision", "cluster_id") | fields_of(
        copy.storage, "time", "size", "problem"
    )
    known = {name: None if value == "" else value for name, value in (where | what).items()}
    return known | {"revision_is_estimate": copy.content.is_estimate}
