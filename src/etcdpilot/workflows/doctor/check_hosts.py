"""`check hosts`: checks the preconditions of `apply` on all hosts, and measures them.

It changes nothing but a small file next to the data directory, which it deletes again.
"""

from __future__ import annotations

import asyncio
import time
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import refusal_finding
from etcdpilot.diagnosing.new_hosts.hardware_findings import host_findings
from etcdpilot.files.environment import child_environment
from etcdpilot.hosts.setup import measurements
from etcdpilot.model.reports.hardware import Load
from etcdpilot.model.reports.host_checks import HERE, HostCheck, HostConditions, HostReport, Link
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.observing.dns_lookups import host_of
from etcdpilot.observing.new_hosts import read_conditions
from etcdpilot.observing.probes import open_ports
from etcdpilot.planning.checks.systems import unfit_system_refusals
from etcdpilot.workflows.change.bootstrap import with_settled_bootstrap
from etcdpilot.workflows.change.operations import plan_from_inputs
from etcdpilot.workflows.change.other_identity import require_known_identity
from etcdpilot.workflows.change.planning_input import look_at_whole_cluster
from etcdpilot.workflows.change.preconditions import (
    CheckedHosts,
    check_preconditions,
    without_consequences,
)
from etcdpilot.workflows.context.cluster_context import ClusterContext

if TYPE_CHECKING:
    from etcdpilot.hosts.ssh import SshHost

TRIES = 5  # a connection takes one round trip; the quickest of a few is the closest to it


async def check_hosts(context: ClusterContext, load: Load) -> HostReport:
    """Check and measure the hosts, and judge whether they suit this load.

    Hosts that cannot be reached are among the findings.
    """
    context = await with_settled_bootstrap(context)
    wanted, inputs = context.wanted, await look_at_whole_cluster(context)
    await require_known_identity(context)  # or all hosts would seem to be another cluster's
    # The plan refuses only hosts that it would change.
    refusals = (
        *plan_from_inputs(context, inputs).refusals,
        *unfit_system_refusals(inputs, wanted.names),
    )
    members = [each for each in wanted.members if each.name in inputs.observed.reachable]
    if wanted.abilities.has_separate_machines:
        checked = await preconditions_of(members, context)
    else:
        members, checked = members[:1], CheckedHosts((), ())  # all are on this machine

    results = await asyncio.gather(*(measure(member, context) for member in members))
    measured = {member.name: each for member, each in zip(members, results, strict=True)}
    ahead = await asyncio.gather(*(clock_ahead(member, context) for member in members))
    hosts = tuple(
        HostCheck(name, inputs.observed.reachable[name].machine, clock, each.writes, each.firewall)
        for (name, each), clock in zip(measured.items(), ahead, strict=True)
    )
    between = [link for link in checked.links if link.source != HERE]
    links = tuple(await asyncio.gather(*(timed(x, measured[x.source], context) for x in between)))

    distinct = {each.what: each for each in without_consequences(refusals, checked.findings)}
    obstacles = [*map(refusal_finding, distinct.values()), *checked.findings]
    quota = max(member.quota or DEFAULT_QUOTA for member in wanted.members)
    findings = host_findings(hosts, links, obstacles, load, quota)
    return HostReport(
        load, hosts, links, findings, tuple(x for x in checked.links if x.source == HERE)
    )


async def preconditions_of(members: list[MemberSpec], context: ClusterContext) -> CheckedHosts:
    """Check each of these members as if it were new. A static pod has no service to check."""
    conditions = await read_conditions(members, context.wanted.members, context.hosts)
    if context.wanted.abilities.follows_manager:
        conditions = tuple(map(of_static_pod, conditions))
    return await check_preconditions(members, (), context, conditions, from_here=True)


def of_static_pod(host: HostConditions) -> HostConditions:
    return HostConditions(host.name, True, host.unresolved, host.addresses, host.listeners)


async def measure(member: MemberSpec, context: ClusterContext) -> measurements.Measured:
    """Run the script on the member's host that times its disk, and pings the others."""
    others = [host_of(each) for each in context.wanted.members if each is not member]
    arguments = measurements.arguments(member.paths.data, others, host_of(member))
    if context.wanted.abilities.lives_in_its_folder:
        words = ("sh", "-c", measurements.MEASURE, "sh", *arguments)
        process = await asyncio.create_subprocess_exec(
            *words, env=child_environment(), stdout=asyncio.subprocess.PIPE
        )
        printed, _ = await process.communicate()
    else:
        printed = await (await context.hosts.ssh(member.name)).shell.run(
            "measuring its disk",
            measurements.MEASURE,
            *arguments,
            patience=measurements.SECONDS,
            changes=False,
        )
    return measurements.measured(printed)


async def clock_ahead(member: MemberSpec, context: ClusterContext) -> float:
    """Return by how many seconds the clock of the member's host is ahead of ours.

    Of several tries, the quickest answer is the most exact one. It is 0 without separate machines.
    """
    if not context.wanted.abilities.has_separate_machines:
        return 0.0
    ssh = await context.hosts.ssh(member.name)
    answers = []
    for _ in range(TRIES):
        before = time.time()
        printed = await ssh.shell.run("reading its clock", "date +%s.%N", changes=False)
        after = time.time()
        answers.append((after - before, float(printed) - (before + after) / 2))
    return min(answers)[1]


async def timed(link: Link, measurement: measurements.Measured, context: ClusterContext) -> Link:
    """Add the round trip and the loss that `ping` has measured.

    Without those, the round trip of an open link is estimated from TCP connections.
    """
    pings = (ping[1:] for ping in measurement.ways if ping[0] == link.address)
    round_trip, loss = next(pings, (None, None))
    if round_trip is None and not link.blocked and link.ports_checked:
        port = open_ports.peer_port(context.wanted.member(link.target))
        ssh = await context.hosts.ssh(link.source)
        round_trip = await estimated_round_trip(ssh, link.address, port)
    return replace(link, round_trip=round_trip, loss=loss)


async def estimated_round_trip(ssh: SshHost, address: str, port: int) -> float | None:
    """Estimate the round trip from a host to an address in seconds, where `ping` does not work.

    It is how much longer a connection takes than one that stays on the host. Returns None if sshd
    forwards no connections.
    """
    if await ssh.why_it_does_not_reach(address, port, open_ports.CONNECT_SECONDS) is None:
        return None

    async def quickest(host: str) -> float:
        """Return the seconds that the quickest of several connections to this host takes."""
        times = []
        for _ in range(TRIES):
            began = time.perf_counter()
            await ssh.why_it_does_not_reach(host, port, open_ports.CONNECT_SECONDS)
            times.append(time.perf_counter() - began)
        return min(times)

    return max(0.0, await quickest(address) - await quickest("127.0.0.1"))
