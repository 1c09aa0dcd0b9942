"""Checks that an external member and its peers can connect, before it rejoins or restarts.

Otherwise it would never catch up. A probe that cannot run refuses nothing.
Members of a cluster file get `ProbePeer` instead, which also tries their certificates.
"""

import asyncio
from collections.abc import Iterator, Sequence
from enum import Enum
from typing import NamedTuple

from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import THEN_AGAIN, Act, Command, Remedy, instruct
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.steps.correction_steps import CorrectMembers, EmptyMembers
from etcdpilot.model.steps.step_facts import DataEffect, affected
from etcdpilot.observing.members.member_status import ask_only
from etcdpilot.workflows.context.cluster_context import ClusterContext

ADVERTISED = "initial-advertise-peer-urls"
SECONDS = 3.0
# $1 address, $2 port, $3 seconds. A failure counts only if it repeats.
CONNECT = r"""
for _ in 1 2; do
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
    """Says why a peer URL cannot be reached."""

    LOOPBACK = "that address is valid only on its own host"
    REFUSED = "the connection is refused"
    SILENT = "the connection times out"
    NO_ROUTE = "there is no route, or a firewall rejects the connection"


class PeerEnd(NamedTuple):
    """A member as one end of a peer connection."""

    name: str
    urls: tuple[MemberUrl, ...]
    installed: InstalledMember | None  # None if the user has not named its host
    listens: bool


async def with_peers_in_reach(plan: Plan, context: ClusterContext, later: Sequence[str]) -> Plan:
    """Refuse the plan if a member that restarts or rejoins could not connect to its peers.

    `later` names the members that a later plan lets rejoin.
    """
    steps = plan.bare_steps
    rejoining = set(affected(steps, DataEffect.SETS_ASIDE) & affected(steps, DataEffect.ADMITS))
    rejoining.update(later)
    restarted = restarted_members(steps)
    if plan.refusals or not (rejoining or restarted):
        return plan
    ends = list(peer_ends(plan, context))
    peers = [end for end in ends if end.listens and end.name not in rejoining]
    for member in peers:
        if member.name not in restarted:
            continue
        others = [peer for peer in peers if peer is not member]
        if refusal := await restart_refusal(member, others):
            return plan.refused(refusal)
    for member in ends:
        if member.name not in rejoining:
            continue
        if refusal := await rejoin_refusal(member, peers, context, is_later=member.name in later):
            return plan.refused(refusal)
    return plan


def restarted_members(steps: Sequence[object]) -> set[str]:
    """Name the working members that these steps correct and restart with their data."""
    names = set()
    for step in steps:
        if isinstance(step, CorrectMembers):
            for correction in step.corrections:
                if correction.was_working and not correction.rejoins:
                    names.add(correction.name)
    return names


async def rejoin_refusal(
    member: PeerEnd, peers: Sequence[PeerEnd], context: ClusterContext, *, is_later: bool
) -> Refusal | None:
    """Refuse a rejoin if the member could not reach its peers, or could not reply to the leader."""
    urls = member.urls
    if member.installed and is_later:  # it may come back at the URLs of its files
        urls = tuple(dict.fromkeys((*urls, *urls_in(*member.installed.peer_urls))))
    if refusal := await reach_refusal(member._replace(urls=urls, listens=False), peers):
        return refusal
    for peer in peers:
        refusal = await reply_refusal(member, peer)
        if refusal and await is_leader(peer.name, context):
            return refusal
    return None


async def restart_refusal(member: PeerEnd, peers: Sequence[PeerEnd]) -> Refusal | None:
    """Refuse to restart a member if all new connections between it and its peers are blocked.

    Behind a new firewall, only its established ones keep it in the cluster. One open direction is
    enough for raft. A loopback URL refuses nothing: if it works, it leads through a tunnel.
    """
    directions = [(member, peer) for peer in peers]
    directions += [(peer, member) for peer in peers if peer.installed]
    barriers = await asyncio.gather(*(barrier_between(*direction) for direction in directions))
    if not barriers or None in barriers or PeerBarrier.LOOPBACK in barriers:
        return None
    urls = sorted({str(called.urls[0]) for _, called in directions})
    return Refusal(
        f"{member.name} cannot be restarted: it would not reach its peers again.",
        f"Its present connections work, but new ones fail: {', '.join(urls)}.",
        "Leave all members running. Open these ports between the hosts, and run this again.",
        "REF-017",
        members=(member.name,),
        facts={"peer_urls": urls},
    )


async def is_leader(name: str, context: ClusterContext) -> bool:
    """Ask this member whether it is the leader now."""
    statuses = (await ask_only(context.connection, (name,))).answers
    return any(each.is_leader for each in statuses.values())


async def reply_refusal(member: PeerEnd, leader: PeerEnd) -> Refusal | None:
    """Refuse a rejoin if the member cannot reach the peer URL that the leader's option announces.

    A member with an empty WAL has no member list yet. It replies to the URL that the leader sends
    with its requests, and that is the leader's option, which `member update` may have outdated.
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


def peer_ends(plan: Plan, context: ClusterContext) -> Iterator[PeerEnd]:
    """Yield each member with its peer URLs, its installation, and whether it listens now.

    A name that the files of two members have, as after a copy, finds no installation.
    """
    steps = plan.steps_of(EmptyMembers)
    targets = {each.name: each.target for step in steps for each in step.corrections}
    for member in context.wanted.members:
        hosts = [each for each in context.installed if each.name == member.name]
        if member.name in targets:
            hosts = list(filter(targets[member.name].is_for, context.installed))
        yield PeerEnd(
            member.name,
            urls_in(*member.advertise_peer_urls),
            hosts[0] if len(hosts) == 1 else None,
            plan.start.is_voting(member.name),
        )


async def reach_refusal(member: PeerEnd, peers: Sequence[PeerEnd]) -> Refusal | None:
    """Refuse a rejoin if a connection between the member and a peer fails, in either direction."""
    directions = []
    for peer in peers:
        directions += [(member, peer), (peer, member)]
    barriers = await asyncio.gather(*(barrier_between(*direction) for direction in directions))
    lines, urls = [], set()
    for (caller, called), barrier in zip(directions, barriers, strict=True):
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
        Remedy(remedy, THEN_AGAIN),
        "REF-017",
        members=(member.name,),
        facts={"peer_urls": sorted(urls)},
    )


async def barrier_between(caller: PeerEnd, called: PeerEnd) -> PeerBarrier | None:
    """Probe the peer URLs of `called` from the host of `caller`, and return what blocks them.

    None means that one of them may work: it connects, a stopped member's host refuses, both are on
    one machine, or there is no way to try.
    """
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
    """Tell whether the member runs in a container whose network differs from its host's."""
    return member.engine.address is not None if member.engine else bool(member.log.container)


async def try_connection(source: InstalledMember, url: MemberUrl) -> PeerBarrier | None:
    """Open a TCP connection to `url` from the host of `source`, and return what blocks it.

    None means that it worked, or that the probe could not run.
    """
    arguments = (url.host, str(url.port), str(scaled(SECONDS)))
    try:
        output = await source.machine.run(f"connecting to {url}", CONNECT, *arguments)
    except HostFailed:
        return None
    return PeerBarrier.__members__.get(output.decode(errors="replace").strip())
