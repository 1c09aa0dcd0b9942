"""Checks that a member of others and its peers can connect, before it rejoins or restarts.

Otherwise it would never catch up. A probe that cannot run refuses nothing.
Members of a cluster file get `ProbePeer` instead, which also tries their certificates.
"""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from enum import Enum
from typing import NamedTuple

from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.correction_steps import CorrectMembers, EmptyMembers
from etcdpilot.model.steps.step_facts import DataEffect, affected
from etcdpilot.observing.members.member_status import ask_only
from etcdpilot.workflows.context.cluster_context import ClusterContext

ADVERTISED = "initial-advertise-peer-urls"
SECONDS = 3.0
# $1 address, $2 port, $3 seconds. A failure counts only if it repeats.
CONNECT = r"""
for attempt in 1 2; do
    said=$(LC_ALL=C timeout "$3" bash -c 'echo began; : <"/dev/tcp/$0/$1"' "$1" "$2" 2>&1) && exit
    case $?:$said in
    124:began*) failure=SILENT ;;
    1:*refused*) failure=REFUSED ;;
    1:*"No route"* | 1:*unreachable*) failure=NO_ROUTE ;;
    *) exit 0 ;;
    esac
done
echo "$failure"
"""


class PeerBarrier(Enum):
    LOOPBACK = "that address is valid only on its own host"
    REFUSED = "the connection is refused"
    SILENT = "the connection times out"
    NO_ROUTE = "there is no route, or a firewall rejects the connection"


class PeerEnd(NamedTuple):
    name: str
    urls: tuple[MemberUrl, ...]
    installed: InstalledMember | None  # None if the user has not named its host
    listens: bool


async def with_peers_in_reach(plan: Plan, context: ClusterContext, later: Sequence[str]) -> Plan:
    """Check the members that the plan restarts or lets rejoin, and those that rejoin `later`."""
    steps = [each.step for each in plan.steps]
    names = {*later, *affected(steps, DataEffect.SETS_ASIDE) & affected(steps, DataEffect.ADMITS)}
    corrections = (
        x for step in steps if isinstance(step, CorrectMembers) for x in step.corrections
    )
    restarted = {each.name for each in corrections if each.was_working and not each.rejoins}
    if plan.refusals or not (names or restarted):
        return plan
    ends = list(ends_of(plan, context))
    peers = [each for each in ends if each.listens and each.name not in names]
    for member in (each for each in peers if each.name in restarted):
        if refusal := await restart_refusal(member, [x for x in peers if x is not member]):
            return replace(plan, refusals=(refusal,))
    for member in (each for each in ends if each.name in names):
        urls = member.urls
        if member.installed and member.name in later:  # it may come back at the URLs of its files
            urls = tuple(dict.fromkeys((*urls, *urls_in(*member.installed.peer_urls))))
        if refusal := await reach_refusal(member._replace(urls=urls, listens=False), peers):
            return replace(plan, refusals=(refusal,))
        for peer in peers:
            refusal = await reply_refusal(member, peer)
            if refusal and await is_leader(peer.name, context):
                return replace(plan, refusals=(refusal,))
    return plan


async def restart_refusal(member: PeerEnd, peers: Sequence[PeerEnd]) -> Refusal | None:
    """Refuse if only its established connections keep it in the cluster, as behind a new firewall.

    One direction is enough for raft. Loopback URLs that work lead through tunnels.
    """
    ways = [(member, each) for each in peers] + [(x, member) for x in peers if x.installed]
    barriers = await asyncio.gather(*(barrier_between(*way) for way in ways))
    if not barriers or None in barriers or PeerBarrier.LOOPBACK in barriers:
        return None
    urls = sorted({str(called.urls[0]) for _, called in ways})
    return Refusal(
        f"{member.name} cannot be restarted: it would not reach its peers again.",
        f"Its present connections work, but new ones fail: {', '.join(urls)}.",
        "Leave all members running. Open these ports between the hosts, and run this again.",
        "REF-017",
        members=(member.name,),
        facts={"peer_urls": urls},
    )


async def is_leader(name: str, context: ClusterContext) -> bool:
    statuses = (await ask_only(context.connection, (name,))).answers
    return any(each.is_leader for each in statuses.values())


async def reply_refusal(member: PeerEnd, leader: PeerEnd) -> Refusal | None:
    """Refuse if `member update` has outdated the option of the leader.

    A member with an empty WAL has no member list yet. It replies to the URL that the leader sends
    with its requests, and that is the leader's option.
    """
    announced = urls_in(*leader.installed.urls(ADVERTISED)) if leader.installed else ()
    if not leader.urls or set(announced) & set(leader.urls):
        return None
    barrier = await barrier_between(member, leader._replace(urls=announced))
    if barrier is None:
        return None
    return Refusal(
        f"{member.name} cannot rejoin: it could not reply to the leader {leader.name}.",
        f"{leader.name} announces {announced[0]}, but {barrier.value}.",
        Remedy(
            "If another member has the right option, let that one lead:",
            Command("member move-leader NAME"),
            "Otherwise:",
            instruct(
                f"Set `{ADVERTISED}={leader.urls[0]}` for {leader.name}, and restart it.",
                Act.RESTART,
                on=[leader.name],
            ),
        ),
        "REF-017",
        members=(member.name,),
        facts={"peer_urls": [str(announced[0])]},
    )


def ends_of(plan: Plan, context: ClusterContext) -> Iterator[PeerEnd]:
    """A name that the files of two members have, as after a copy, finds no host."""
    steps = [each.step for each in plan.steps if isinstance(each.step, EmptyMembers)]
    targets = {each.name: each.target for step in steps for each in step.corrections}
    for member in context.wanted.members:
        hosts = [each for each in context.installed if each.name == member.name]
        if member.name in targets:
            hosts = list(filter(targets[member.name].is_for, context.installed))
        yield PeerEnd(
            member.name,
            urls_in(*member.advertise_peer_urls),
            hosts[0] if len(hosts) == 1 else None,
            plan.start.state_of(member.name) is MemberState.VOTING,
        )


async def reach_refusal(member: PeerEnd, peers: Sequence[PeerEnd]) -> Refusal | None:
    ways = [way for peer in peers for way in ((member, peer), (peer, member))]
    barriers = await asyncio.gather(*(barrier_between(*way) for way in ways))
    lines, urls = [], set()
    for (caller, called), barrier in zip(ways, barriers, strict=True):
        if barrier is not None:
            url = called.urls[0]
            lines.append(f"From {caller.name} to {called.name} at {url}: {barrier.value}.")
            urls.add(str(url))
    if not lines:
        return None
    remedy = Remedy("Check these addresses, and open their ports between the hosts.")
    if PeerBarrier.LOOPBACK in barriers:
        remedy = Remedy("Correct the peer URLs first. To see how:", Command("doctor"))
    return Refusal(
        f"{member.name} cannot rejoin: it and its peers do not reach each other.",
        "\n".join(lines),
        Remedy(remedy, "Then run this command again."),
        "REF-017",
        members=(member.name,),
        facts={"peer_urls": sorted(urls)},
    )


async def barrier_between(caller: PeerEnd, called: PeerEnd) -> PeerBarrier | None:
    """Return why no peer URL of `called` can be used, or None if one may work."""
    source, target = caller.installed, called.installed
    if source is None or not called.urls:
        return None
    if target is not None and target.machine.name == source.machine.name:
        return None
    urls = [each for each in called.urls if not each.is_loopback]
    if not urls:
        return PeerBarrier.LOOPBACK if target else None
    is_behind_engine = has_own_network(source) or (target and has_own_network(target))
    is_published = target and called.listens and all(each.host == target.host for each in urls)
    if is_behind_engine and not is_published:
        return None  # a host can try only a published port, and only while its container runs
    barriers = await asyncio.gather(*(try_connection(source, url) for url in urls))
    if None in barriers or (PeerBarrier.REFUSED in barriers and not called.listens):
        return None  # the host of a stopped member has answered
    return barriers[0]


def has_own_network(member: InstalledMember) -> bool:
    """Tell whether it may reach other addresses than its host does."""
    return member.engine.address is not None if member.engine else bool(member.log.container)


async def try_connection(source: InstalledMember, url: MemberUrl) -> PeerBarrier | None:
    arguments = (url.host, str(url.port), str(scaled(SECONDS)))
    try:
        said = await source.machine.run(f"connecting to {url}", CONNECT, *arguments)
    except HostFailed:
        return None
    return PeerBarrier.__members__.get(said.decode(errors="replace").strip())
