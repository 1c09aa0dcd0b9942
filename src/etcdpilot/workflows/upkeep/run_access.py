"""Checks that a run of the maintenance can reach everything that it needs, where it runs."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.applying.ca_signer import try_outside_signers
from etcdpilot.applying.certificate_issuing import load
from etcdpilot.backups.source_member import choose_source
from etcdpilot.backups.store_interface import FileLocked
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.health_answers import Proof, ProofOf
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.workflows.change.plan_loop import require_no_refusals
from etcdpilot.workflows.context.backup_stores import stores_of
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.pki.certificate_commands import renew
from etcdpilot.workflows.upkeep.dead_mans_switch import read_url

if TYPE_CHECKING:
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster


async def check_access(cluster: MaintainedCluster) -> tuple[Proof, ...]:
    """Log in to the hosts, ask the members, write to the store, and read the CA keys."""
    found = [
        await proof("write to the backup store", "", write_to_stores(cluster.wanted, cluster.root))
    ]
    async with cluster.opened() as context:
        if cluster.wanted.abilities.uses_ssh:
            names = [member.name for member in cluster.wanted.members]
            logins = (proof(ProofOf.LOG_IN, name, context.hosts.reach(name)) for name in names)
            found += await asyncio.gather(*logins)
            reached = [name for name in names if name not in context.hosts.not_reached]
            as_root = (
                proof("become root on the host", name, run_as_root(name, context))
                for name in reached
            )
            found += await asyncio.gather(*as_root)
        found.append(await proof("ask the members", "", choose_source(context.connection)))
        if cluster.wanted.has_hosts:
            where = "in Kubernetes" if cluster.wanted.pods else "on its hosts"
            found.append(await proof(f"recognise the cluster {where}", "", plan(context)))
    if cluster.wanted.encrypted and cluster.wanted.has_hosts:
        found.append(await proof("read the CA keys", "", read_keys(cluster)))
    if file := cluster.policy.heartbeat_file:
        found.append(await proof("read the heartbeat URL", "", asyncio.to_thread(read_url, file)))
    return tuple(found)


async def proof(what: str, where: str, trying: Awaitable[object]) -> Proof:
    try:
        await trying
    except EtcdpilotError as error:
        return Proof(what, where, False, error.whole)
    return Proof(what, where, True)


async def run_as_root(name: str, context: ClusterContext) -> None:
    """Run some script on the host. It needs sudo, and so its password, which a login does not."""
    await (await context.hosts.host(name)).architecture()


async def plan(context: ClusterContext) -> None:
    """Raises what a renewal of certificates would be refused for."""
    require_no_refusals(await renew(context))


async def write_to_stores(wanted: ClusterSpec, root: Path) -> None:
    name = f"{wanted.name}/write-test-{secrets.token_hex(8)}"
    for store in stores_of(wanted, root):
        await store.put(name, b"etcdpilot deletes this file at once\n")
        with suppress(FileLocked):  # it is small, and not taken for a backup
            await store.delete(name)


async def read_keys(cluster: MaintainedCluster) -> None:
    """SpecError if they are encrypted, and their passphrase is not there or wrong, or if an
    outside signer does not work."""
    state = cluster.state
    for name in state.authorities():
        load(name, state)
    await asyncio.to_thread(try_outside_signers, cluster.wanted, state)
