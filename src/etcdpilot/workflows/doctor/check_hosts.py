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
    """All hosts of the cluster file that can be reached. Those that cannot are among the
    findings."""
    await settle_bootstrap(context)
    inputs = await look_at_whole_cluster(context)
    plan = plan_from_inputs(context, inputs)
    members = [each for each in context.wanted.members if each.name in inputs.observed.reachable]
    if not context.wanted.abilities.has_separate_machines:
        members = members[:1]  # all are on this machine
    measured = await asyncio.gather(*(measure(each, context) for each in members))
    ahead = await asyncio.gather(*(clock_ahead(each, context) for each in members))
    hosts = tuple(
        HostCheck(
            member.name,
            inputs.observed.reachable[member.name].machine,
            clock,
            found.writes,
            found.unresolved,
            found.firewall,
            MemberUrl.parse(member.advertise_peer_urls[0]).port,
            found.addresses,
            listeners_of(member),
        )
        for member, found, clock in zip(members, measured, ahead, strict=True)
    )
    links = await all_links(list(zip(members, measured, strict=True)), inputs.observed, context)
    quota = max(member.quota or DEFAULT_QUOTA for member in context.wanted.members)
    # The plan refuses only hosts that it would change.
    unfit = unfit_system_refusals(inputs, context.wanted.names)
    refusals = {each.what: each for each in (*plan.refusals, *unfit)}
    findings = host_findings(
        hosts, links, tuple(refusals.values()), load, quota, context.hosts.routes.needed
    )
    between = tuple(each for each in links if each.source != HERE)
    return HostReport(load, hosts, between, findings, tuple(x for x in links if x.source == HERE))


async def all_links(
    measured: list[tuple[MemberSpec, measurements.Measured]],
    observed: Observation,
    context: ClusterContext,
) -> tuple[Link, ...]:
    """Between the hosts, and from this machine to those that it does not reach through SSH."""
    if not context.wanted.abilities.has_separate_machines:
        return ()
    async with AsyncExitStack() as listeners:

        async def accepted_by(member: MemberSpec) -> frozenset[open_ports.Place]:
            ssh, seen = await context.hosts.ssh(member.name), observed.reachable[member.name]
            return await listeners.enter_async_context(open_ports.answering(member, seen, ssh))

        accepting = frozenset().union(*await gather_all(*(accepted_by(x) for x, _ in measured)))
        await context.hosts.routes.try_all()
        routed = {each.member for each in context.hosts.routes.needed}
        between = (
            link(source, target, found, accepting, context)
            for source, found in measured
            for target in context.wanted.members
            if target is not source
        )
        direct = (member for member, _ in measured if member.name not in routed)
        return tuple(await gather_all(*between, *(link_from_here(x, accepting) for x in direct)))


def listeners_of(member: MemberSpec) -> tuple[str, ...]:
    urls = (*member.listen_peer_urls, *member.listen_client_urls)
    return tuple(dict.fromkeys(MemberUrl.parse(each).host for each in urls))


def names_in(wanted: ClusterSpec) -> list[str]:
    """Host names that members connect to."""
    urls = [url for member in wanted.members for url in member.advertise_peer_urls]
    hosts = [MemberUrl.parse(url).host for url in urls]
    return [host for host in dict.fromkeys(hosts) if not is_address(host)]


async def measure(member: MemberSpec, context: ClusterContext) -> measurements.Measured:
    others = [host_of(each) for each in context.wanted.members if each is not member]
    arguments = measurements.arguments(
        member.paths.data, others, names_in(context.wanted), host_of(member)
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
    """Seconds that the clock there is ahead of ours. The quickest answer is the most exact one."""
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


async def link(
    source: MemberSpec,
    target: MemberSpec,
    found: measurements.Measured,
    accepting: frozenset[open_ports.Place],
    context: ClusterContext,
) -> Link:
    """From one host to the ports of a member on another."""
    address = host_of(target)
    round_trip, loss = next((way[1:] for way in found.ways if way[0] == address), (None, None))
    ssh = await context.hosts.ssh(source.name)
    ports = await open_ports.probed(ssh.why_it_does_not_reach, target, accepting)
    if round_trip is None and not ports.blocked and ports.is_checked:
        port = MemberUrl.parse(target.advertise_peer_urls[0]).port
        round_trip = await estimated_round_trip(ssh, address, port)
    return Link(
        source.name, target.name, address, round_trip, loss, ports.blocked, ports.is_checked
    )


async def link_from_here(target: MemberSpec, accepting: frozenset[open_ports.Place]) -> Link:
    ports = await open_ports.probed(open_ports.from_here, target, accepting)
    return Link(HERE, target.name, host_of(target), blocked=ports.blocked)


async def estimated_round_trip(ssh: SshHost, address: str, port: int) -> float:
    """Without `ping`: how much longer a connection takes than one that stays on the host."""

    async def quickest(host: str) -> float:
        times = []
        for _ in range(TRIES):
            began = time.perf_counter()
            await ssh.why_it_does_not_reach(host, port, open_ports.CONNECT_SECONDS)
            times.append(time.perf_counter() - began)
        return min(times)

    return max(0.0, await quickest(address) - await quickest("127.0.0.1"))
