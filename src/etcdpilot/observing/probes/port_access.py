"""Tries a member's port from other machines, because etcdpilot's own way may lead through SSH.

One connection proves an open port, so the first success ends the probe. A closed port is claimed
only if the same socket listened before and after the failed attempts: a member in a crash loop
refuses one caller, and accepts the next.
"""

import asyncio
import re
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from copy import replace
from functools import partial
from itertools import takewhile

from msgspec import Struct

from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.hosts.setup.measurements import FIREWALL, KNOCK, measured
from etcdpilot.model.addresses import THIS_MACHINE, MemberUrl, is_own_machine
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.reachability import PortAccess, PortReach
from etcdpilot.model.sentences import clean

# $1 the port, $2 a process in the member's network if that is not the host's.
SOCKETS = r"""
say() { printf '%s\0' "$@"; }
ss="${2:+nsenter -n -t $2} ss -Htn"
listening=$($ss -le "( sport = :$1 )") &&
    accepted=$($ss state established "( sport = :$1 )") &&
    calling=$($ss -p state established "( dport = :$1 )") &&
    say listening "$listening" accepted "$accepted" calling "$calling"
say rules "$({ iptables-save; nft list ruleset; } 2>/dev/null | grep -E "dports? .*\b$1\b")"
"""
OUR_CALLERS = re.compile(r'"(etcd[^"]*|sshd[^"]*|docker-proxy)"')
ACCEPTED_SOURCE = re.compile(r"(?i)(?<!! )(?:-s|saddr|--match-set) (\{.*?\}|[^\s!]+) .*\baccept\b")
HEAD_START_SECONDS, QUICK_SECONDS, KNOCK_SECONDS, SCRIPT_SECONDS = 0.1, 0.3, 2.0, 8.0

# Takes a URL and seconds. Tells whether it has connected; None if it cannot try.
Knock = Callable[[MemberUrl, float], Awaitable[bool | None]]


class AdvertisedPort(Struct, frozen=True):
    member: str
    url: MemberUrl
    run: RunScript  # on its host
    others: Mapping[str, RunScript]  # the hosts of other members
    listens_at: int
    is_for_clients: bool = True
    address_from_here: str = ""  # of its host; empty if this machine is not to try
    peer_url: MemberUrl | None = None
    has_peers: bool = True
    serves_its_host: bool = False  # by design, as for an API server beside it
    container_pid: int = 0  # if it has a network of its own


class PortSockets(Struct, frozen=True):
    listeners: frozenset[str] = frozenset()  # their inodes; none if they could not be read
    has_remote_clients: bool = False
    has_local_clients: bool = False
    rule: str = ""  # that closes the port, if no other opens it for somebody
    admitted: tuple[str, ...] = ()  # the sources that rules accept before one closes the port


async def best_access(ports: Sequence[AdvertisedPort]) -> PortAccess:
    """Try the URLs of one member until one works."""
    tried = []
    for port in ports:
        try:
            tried.append(await access_to(port))
        except HostFailed, TimeoutError:
            tried.append(PortAccess(port.member, port.url, PortReach.UNDECIDED))
        if tried[-1].reach.is_passable:
            return tried[-1]
    return min(tried, key=lambda each: each.reach.is_closed)


async def access_to(port: AdvertisedPort) -> PortAccess:
    """Raise HostFailed or TimeoutError if a host fails before anything is proven."""
    access = partial(PortAccess, port.member, port.url)
    sources = sources_for(port)
    if await connects_quickly(port.url, sources):
        return access(PortReach.OPEN)
    before = parse_sockets(await ask_host(port, SOCKETS))
    if port.is_for_clients and before.has_remote_clients:
        return access(PortReach.IN_USE)
    if before.has_local_clients and (port.serves_its_host or not port.has_peers):
        return access(PortReach.USED_LOCALLY)
    if not (port.others or await should_be_open_to_us(port, before)):
        return access(PortReach.UNTRIED)

    knocks = await knock_in_turn(port.url, sources, KNOCK_SECONDS)
    if any(knocks.values()):
        return access(PortReach.OPEN)
    if len(knocks) < len(sources):
        return access(PortReach.UNDECIDED)
    if any(knocks[name] is None for name in port.others or sources):
        return access(PortReach.UNTRIED)
    is_open_inside = await knock_from(port.run, port.url, KNOCK_SECONDS)
    printed = await ask_host(port, SOCKETS + FIREWALL)
    after = parse_sockets(printed)
    if is_open_inside is None or not before.listeners or after.listeners != before.listeners:
        return access(PortReach.UNDECIDED)
    closed = access(
        PortReach.BLOCKED if is_open_inside else PortReach.DEAD_END,
        tuple(sorted(name for name in knocks if knocks[name] is False)),
        is_proven=bool(port.others) or not port.has_peers,
    )
    admitted = tuple(each for each in after.admitted if each not in (port.url.host, *knocks))
    if admitted and is_open_inside:
        closed = replace(closed, is_proven=False, admitted=admitted)
    return replace(closed, rule=after.rule, firewall=measured(printed).firewall)


def sources_for(port: AdvertisedPort) -> dict[str, Knock]:
    """This machine is the cheapest. But behind NAT, the address may be that of a stranger here."""
    hosts: dict[str, Knock] = {name: partial(knock_from, run) for name, run in port.others.items()}
    here: dict[str, Knock] = {THIS_MACHINE: knock_from_here} if port.address_from_here else {}
    return here | hosts if port.address_from_here == port.url.host else hosts | here


async def connects_quickly(url: MemberUrl, sources: Mapping[str, Knock]) -> bool:
    """A failure proves nothing."""
    return any((await knock_in_turn(url, sources, QUICK_SECONDS)).values())


async def should_be_open_to_us(port: AdvertisedPort, sockets: PortSockets) -> bool:
    """Tell a closed port from a network that admits only SSH, if no other host can try."""
    if not port.address_from_here:
        return False
    if sockets.rule or port.peer_url is None:
        return bool(sockets.rule)
    return bool(await knock_from_here(port.peer_url, QUICK_SECONDS))


async def knock_in_turn(
    url: MemberUrl, sources: Mapping[str, Knock], seconds: float
) -> dict[str, bool | None]:
    """Give each a head start, until one connects. Hosts that fail are left out."""
    knocks: dict[str, bool | None] = {}

    async def note(name: str) -> None:
        with suppress(HostFailed, TimeoutError):
            knocks[name] = await sources[name](url, seconds)

    waiting = list(sources)
    running: set[asyncio.Task[None]] = set()
    try:
        while (waiting or running) and not any(knocks.values()):
            if waiting:
                running.add(asyncio.create_task(note(waiting.pop(0))))
            pause = HEAD_START_SECONDS if waiting else None
            done, running = await asyncio.wait(
                running, timeout=pause, return_when=asyncio.FIRST_COMPLETED
            )
            await asyncio.gather(*done)
    finally:
        await cancel_all(*running)
    return knocks


async def knock_from(run: RunScript, url: MemberUrl, seconds: float) -> bool | None:
    """The script outlives a cancellation, which could leave an SSH channel half open."""
    script = run(f"probing {url}", KNOCK, url.host, str(url.port), str(scaled(seconds)))
    async with asyncio.timeout(scaled(SCRIPT_SECONDS)):
        printed = await asyncio.shield(script)
    if not printed:
        raise HostFailed(url.host, f"The probe of {url} has failed.")
    return {b"open": True, b"closed": False}.get(printed.strip())


async def knock_from_here(url: MemberUrl, seconds: float) -> bool | None:
    try:
        async with asyncio.timeout(scaled(seconds)):
            writer = await dialer.connect_directly(url.host, url.port)
    except socket.gaierror, UnicodeError:
        return None
    except OSError:
        return False
    writer.close()
    return True


async def ask_host(port: AdvertisedPort, script: str) -> bytes:
    arguments = (str(port.listens_at), str(port.container_pid or ""), "", port.url.host)
    async with asyncio.timeout(scaled(SCRIPT_SECONDS)):
        return await port.run("listing its connections", script, *arguments)


def parse_sockets(printed: bytes) -> PortSockets:
    """Read the output of `ss`. etcd's gateway, SSH tunnels and etcdpilot are no clients."""
    said = answers(printed)
    accepted, calling = (
        [words for words in map(str.split, said.first(each).splitlines()) if len(words) > 3]
        for each in ("accepted", "calling")
    )
    local = (" ".join(words[4:]) for words in calling if is_within_host(words))
    rules = said.first("rules").splitlines()
    closing = [each for each in rules if re.search("(?i)drop|reject", each)]
    opening = "\n".join(takewhile(lambda each: each not in closing, rules))
    sources = (each.removesuffix("/32") for each in ACCEPTED_SOURCE.findall(opening))
    return PortSockets(
        frozenset(re.findall(r"\bino:(\d+)", said.first("listening"))),
        not all(map(is_within_host, accepted)),
        any(program and not OUR_CALLERS.search(program) for program in local),
        clean(closing[0].strip()) if closing and closing == rules else "",
        tuple(dict.fromkeys(clean(x) for x in sources if not is_own_machine(x.partition("/")[0]))),
    )


def is_within_host(words: Sequence[str]) -> bool:
    near, far = (each.rpartition(":")[0].strip("[]") for each in words[2:4])
    return near == far or is_own_machine(far)
