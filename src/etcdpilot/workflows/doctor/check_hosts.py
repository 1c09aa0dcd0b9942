"""Measures the machines that are to run a cluster, or run one already. Changes nothing but a small
file next to the data directory, which it deletes again. A host without a member listens on etcd's
ports for a moment."""

from __future__ import annotations

import asyncio
import time
from contextlib import AsyncExitStack
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.machines import host_findings
from etcdpilot.files.environment import child_environment
from etcdpilot.hosts import measurements
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.reports.host_checks import HERE, HostCheck, HostReport, Link
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.observing.names import host_of
from etcdpilot.planning.checks.systems import unfit_system_refusals
from etcdpilot.workflows.change.bootstrap import settle_bootstrap
from etcdpilot.workflows.change.operations import plan_from_inputs
from etcdpilot.workflows.change.planning_input import look_at_whole_cluster
from etcdpilot.workflows.doctor import open_ports

if TYPE_CHECKING:
    from etcdpilot.hosts.ssh import SshHost
    from etcdpilot.model.reports.hardware import Load
    from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
    from etcdpilot.model.state.observation import Observation
    from etcdpilot.workflows.context.cluster_context import ClusterContext

TRIES = 5  # a connection takes one round trip; the quickest of a few is the closest to it


async def check_hosts(context: ClusterContext, load: Load) -> HostReport:
    """Measure the disks, clocks and network of the hosts, and judge whether they suit this load.

    Hosts that cannot be reached are among the findings.
    """
    await settle_bootstrap(context)
    inputs = await look_at_whole_cluster(context)
    plan = plan_from_inputs(context, inputs)
    members = [each for each in context.wanted.members if each.name in inputs.observed.reachable]
    if not context.wanted.abilities.has_separate_machines:
        members = members[:1]  # all are on this machine
    measured = await asyncio.gather(*(measure(member, context) for member in members))
    ahead = await asyncio.gather(*(clock_ahead(member, context) for member in members))
    hosts = tuple(
        HostCheck(
            member.name,
            inputs.observed.reachable[member.name].machine,
            clock,
            measurement.writes,
            measurement.unresolved,
            measurement.firewall,
            MemberUrl.parse(member.advertise_peer_urls[0]).port,
            measurement.addresses,
            listen_addresses(member),
        )
        for member, measurement, clock in zip(members, measured, ahead, strict=True)
    )
    links = await all_links(list(zip(members, measured, strict=True)), inputs.observed, context)
    quota = max(member.quota or DEFAULT_QUOTA for member in context.wanted.members)
    # The plan refuses only hosts that it would change.
    unfit = unfit_system_refusals(inputs, context.wanted.names)
    refusals = {each.what: each for each in (*plan.refusals, *unfit)}
    findings = host_findings(
        hosts, links, tuple(refusals.values()), load, quota, context.hosts.routes.needed
    )
    between = tuple(link for link in links if link.source != HERE)
    return HostReport(load, hosts, between, findings, tuple(x for x in links if x.source == HERE))


async def all_links(
    measured: list[tuple[MemberSpec, measurements.Measured]],
    observed: Observation,
    context: ClusterContext,
) -> tuple[Link, ...]:
    """Probe the network between all hosts, and from this machine to those that need no tunnel.

    Return nothing if the members have no separate machines. Meanwhile, hosts without a member
    listen on etcd's ports, so that a rejecting firewall shows.
    """
    if not context.wanted.abilities.has_separate_machines:
        return ()
    async with AsyncExitStack() as listeners:

        async def accepted_by(member: MemberSpec) -> frozenset[open_ports.Place]:
            """Listen on the member's free ports for a while, and return all that will answer."""
            ssh, host = await context.hosts.ssh(member.name), observed.reachable[member.name]
            return await listeners.enter_async_context(open_ports.answering(member, host, ssh))

        accepting = frozenset().union(
            *await gather_all(*(accepted_by(member) for member, _ in measured))
        )
        await context.hosts.routes.try_all()
        routed = {tunnel.member for tunnel in context.hosts.routes.needed}
        between = []
        for source, measurement in measured:
            for target in context.wanted.members:
                if target is not source:
                    between.append(probe_link(source, target, measurement, accepting, context))
        direct = (member for member, _ in measured if member.name not in routed)
        from_here = (link_from_here(member, accepting) for member in direct)
        return tuple(await gather_all(*between, *from_here))


def listen_addresses(member: MemberSpec) -> tuple[str, ...]:
    """Return the addresses on which the member listens for peers and clients, each once."""
    urls = (*member.listen_peer_urls, *member.listen_client_urls)
    return tuple(dict.fromkeys(MemberUrl.parse(url).host for url in urls))


def peer_host_names(wanted: ClusterSpec) -> list[str]:
    """Return the host names in the members' peer URLs, each once, without IP addresses."""
    hosts = []
    for member in wanted.members:
        hosts += [MemberUrl.parse(url).host for url in member.advertise_peer_urls]
    return [host for host in dict.fromkeys(hosts) if not is_address(host)]


async def measure(member: MemberSpec, context: ClusterContext) -> measurements.Measured:
    """Run the script on the member's host that times its disk, pings the others and tries DNS."""
    others = [host_of(each) for each in context.wanted.members if each is not member]
    arguments = measurements.arguments(
        member.paths.data, others, peer_host_names(context.wanted), host_of(member)
    )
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


async def probe_link(
    source: MemberSpec,
    target: MemberSpec,
    measurement: measurements.Measured,
    accepting: frozenset[open_ports.Place],
    context: ClusterContext,
) -> Link:
    """Probe the ports of `target` from the host of `source`, and add round trip and loss.

    If `ping` gave no round trip and the ports are open, it is estimated from TCP connections.
    """
    address = host_of(target)
    pings = (ping[1:] for ping in measurement.ways if ping[0] == address)
    round_trip, loss = next(pings, (None, None))
    ssh = await context.hosts.ssh(source.name)
    ports = await open_ports.probed(ssh.why_it_does_not_reach, target, accepting)
    if round_trip is None and not ports.blocked and ports.is_checked:
        port = MemberUrl.parse(target.advertise_peer_urls[0]).port
        round_trip = await estimated_round_trip(ssh, address, port)
    return Link(
        source.name, target.name, address, round_trip, loss, ports.blocked, ports.is_checked
    )


async def link_from_here(target: MemberSpec, accepting: frozenset[open_ports.Place]) -> Link:
    """Probe which ports of this member are blocked for this machine."""
    ports = await open_ports.probed(open_ports.from_here, target, accepting)
    return Link(HERE, target.name, host_of(target), blocked=ports.blocked)


async def estimated_round_trip(ssh: SshHost, address: str, port: int) -> float:
    """Estimate the round trip from a host to an address in seconds, where `ping` does not work.

    It is how much longer a connection takes than one that stays on the host.
    """

    async def quickest(host: str) -> float:
        """Return the seconds that the quickest of several connections to this host takes."""
        times = []
        for _ in range(TRIES):
            began = time.perf_counter()
            await ssh.why_it_does_not_reach(host, port, open_ports.CONNECT_SECONDS)
            times.append(time.perf_counter() - began)
        return min(times)

    return max(0.0, await quickest(address) - await quickest("127.0.0.1"))
