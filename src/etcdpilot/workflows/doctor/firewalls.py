"""Finds ports that only the member's own host reaches. Through SSH, all else is asked there."""

import asyncio
from collections.abc import Awaitable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import product

from etcdpilot.diagnosing.machines import opening
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.failed_start_scripts import RunScript
from etcdpilot.hosts.measurements import FIREWALL, measured
from etcdpilot.hosts.script_output import answers
from etcdpilot.hosts.this_machine import LocalMachine
from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.health import Health, Proof
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.state.installed import InstalledMember

# $1 address, $2 port, $3 seconds. Without bash, it tells nothing.
KNOCK = r"""
say() { printf '%s\0' "$@"; }
timeout "$3" bash -c ': <"/dev/tcp/$0/$1"' "$1" "$2" 2>/dev/null
case $? in 1 | 124) say closed yes ;; 0) say open yes ;; esac
"""
USERS_AND_RULES = r"""
say users "$(ss -Htnp state established "( sport = :$2 and not dst 127.0.0.0/8 and not dst [::1] and not dst [$1] )"
    ss -Htnp state established "( dport = :$2 )" | grep -vE '"(etcd|sshd[a-z-]*)"')"
say rule "$({ iptables-save; nft list ruleset; } 2>/dev/null | grep -iE -m 1 "dports? .*\b$2\b.*(drop|reject)")"
"""
LOGIN_SECONDS = 3.0
PORTS = {"peer": "initial-advertise-peer-urls", "client": "advertise-client-urls"}


@dataclass(frozen=True, slots=True)
class ListeningPort:
    member: str
    side: str  # a key of PORTS
    urls: Sequence[str]
    run: RunScript  # on its host
    peer_urls: Sequence[str] | None = None  # only if no other host can try this port


async def firewall_findings(installed: Sequence[InstalledMember]) -> list[Finding]:
    looks = []
    for (side, option), member in product(PORTS.items(), installed):
        sources = [each.machine for each in installed if each.machine is not member.machine]
        peer_urls = None if sources else member.urls(PORTS["peer"])
        sources += [LocalMachine()] if side == "client" else []
        port = ListeningPort(member.name, side, member.urls(option), member.machine.run, peer_urls)
        looks.append(blocked_port(port, {each.name: each.run for each in sources}))
    return await findings_of(looks)


async def hidden_by_tunnels(hosts: ClusterHosts) -> list[Finding]:
    """Report the client ports that a tunnel goes around, if no other host reaches them either."""

    async def run_on(name: str, doing: str, script: str, *arguments: str) -> bytes:
        try:
            host = await asyncio.wait_for(hosts.ssh(name), scaled(LOGIN_SECONDS))
            return await host.shell.run(doing, script, *arguments, changes=False)
        except (HostFailed, TimeoutError):
            return b""

    looks, members = [], hosts.wanted.members
    for member in (each for each in members if each.name in hosts.routes.around_closed_ports):
        others = {x.name: partial(run_on, x.name) for x in members if x is not member}
        urls, run = member.advertise_client_urls, partial(run_on, member.name)
        looks.append(blocked_port(ListeningPort(member.name, "client", urls, run), others))
    return await findings_of(looks)


def with_blocked_ports(health: Health, blocked: Sequence[Finding]) -> Health:
    """Fail a check that has reached the members through SSH, where their clients cannot."""
    proofs = (
        Proof(f"a connection to {each.where}", "", False, Remedy(each.what, each.remedy))
        for each in blocked
        if each.severity.is_bad
    )
    return replace(health, proofs=(*health.proofs, *proofs))


async def findings_of(looks: Sequence[Awaitable[Finding | None]]) -> list[Finding]:
    """Leave out the hosts that fail meanwhile."""
    results = await asyncio.gather(*looks, return_exceptions=True)
    return [each for each in results if isinstance(each, Finding)]


async def blocked_port(port: ListeningPort, sources: Mapping[str, RunScript]) -> Finding | None:
    """A firewall may admit only the real clients, so a client port with one of them is in order."""
    side, url = port.side, next((x for x in urls_in(*port.urls) if not x.is_loopback), None)
    if url is None or not sources:
        return None
    doing, arguments = f"connecting to {url}", (url.host, str(url.port), str(scaled(2)), url.host)
    knocks = await asyncio.gather(*(run(doing, KNOCK, *arguments) for run in sources.values()))
    if not all(answers(each)["closed"] for each in knocks):
        return None
    printed = await port.run(doing, KNOCK + USERS_AND_RULES + FIREWALL, *arguments)
    said = answers(printed)
    if not said["open"] or (side == "client" and any(said["users"])):
        return None
    if (
        port.peer_urls is not None
        and not any(said["rule"])
        and not await is_open_from_here(port.peer_urls)
    ):
        return Finding.warning(
            "CLU-018",
            port.member,
            f"This machine reaches {url} only through SSH, and no client is connected.",
            "That is usual behind NAT or a firewall. No other host could try the clients' way.",
            f"If clients fail too, open TCP port {url.port} for them.",
        )
    what = f"A firewall blocks its {side} port {url.port}: {url} can be reached from its own host, "
    what += f"but not from {listed(tuple(sources))}."
    why = "No client is connected." if side == "client" else "Members must reach each other."
    why += f" Its host has the rule: {clean(said['rule'][0].strip())}" if any(said["rule"]) else ""
    advice = opening([url.port], port.member, measured(printed).firewall)
    remedy = Remedy(
        advice, "To list its rules:", Command.shell("nft list ruleset || iptables-save")
    )
    isolated = (port.member,) if side == "peer" else ()
    return Finding("CLU-011", Severity.ERROR, port.member, what, why, remedy, isolates=isolated)


async def is_open_from_here(urls: Sequence[str]) -> bool:
    for url in (each for each in urls_in(*urls) if not each.is_loopback):
        arguments = (url.host, str(url.port), str(scaled(2)))
        if answers(await LocalMachine().run(f"connecting to {url}", KNOCK, *arguments))["open"]:
            return True
    return False
