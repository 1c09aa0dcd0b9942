"""Judges a real cluster for the tests. It is a program, and selects the cluster as `status` does.

It exits with 0 only if each voter answers a linearizable read, a write works, all members have the
same data, no alarm is raised, and no client port is closed to clients. Unlike `doctor --deep`, it
does not judge backups, certificates or timers, which many tests neglect on purpose.
"""

import asyncio
import os
import secrets
import sys
from functools import partial

import click

from etcdpilot.applying.health import prove
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import ENDPOINTS, FILE, shared
from etcdpilot.diagnosing.client_side.client_access import blocked_client_ports
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.progress import route_listener
from etcdpilot.workflows.change.first_answers import status_of_cluster
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.external import open_members
from etcdpilot.workflows.doctor import firewalls
from etcdpilot.workflows.doctor.diagnose import diagnose


async def out_of_reach(context) -> set[str]:
    """Name the members that cannot be asked from here, through no fault of the cluster."""
    status = await status_of_cluster(context)
    return {row.name for row in status.members if row.note and not row.errors}


async def faults_of(chosen) -> list[str]:
    ports, excused = (), set()
    if chosen.access:
        config = chosen.config
        async with open_members(config) as (_, connection):
            health = await prove(connection, nonce=secrets.token_hex(8))
        if any(each.machine.login for each in config.installed):
            async with Cluster.at(config).open(needs_members=False) as context:
                ports = (await diagnose(context, Depth.GLANCE)).evidence.client_ports
    else:
        async with opened(chosen, as_it_serves=True) as context:
            former = context.wanted.former_names
            health = await prove(context.connection, nonce=secrets.token_hex(8), former=former)
            if not health.healthy:
                excused = await out_of_reach(context)
            if names := context.hosts.routes.around_closed_ports:
                ports = await firewalls.try_behind_tunnels(context.hosts, names)
    failed = [each for each in health.proofs if not each.holds and each.where not in excused]
    faults = [f"{each.title}: {each.why}" for each in failed]
    blocked = blocked_client_ports(ports)
    return faults + [each.what for each in blocked if each.severity.is_bad]


@click.command()
@shared(FILE, ENDPOINTS)
def check(call) -> None:
    route_listener.set(partial(print, file=sys.stderr))
    try:
        faults = asyncio.run(faults_of(call.choose_cluster()))
    except (ClusterFailed, HostFailed) as error:
        faults = [f"{error.what} {error.why}"]
    print("\n".join(faults) or "healthy", flush=True)
    # After a fork from all modules, the interpreter's clean-up takes longer than the check.
    os._exit(1 if faults else 0)


if __name__ == "__main__":
    check(obj={"file": None, "state": None, "output": None})
