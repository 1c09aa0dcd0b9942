"""Finds ports that only the member's own host reaches. With `--host`, all else is asked there."""

import asyncio
from collections.abc import Sequence

from etcdpilot.diagnosing.machines import opening
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.hosts.measurements import FIREWALL, measured
from etcdpilot.hosts.script_output import answers
from etcdpilot.hosts.this_machine import LocalMachine
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.findings import Finding, Severity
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
PORTS = {"peer": "initial-advertise-peer-urls", "client": "advertise-client-urls"}


async def firewall_findings(installed: Sequence[InstalledMember]) -> list[Finding]:
    """Leave out the hosts that fail meanwhile."""
    looks = (blocked_port(each, side, installed) for side in PORTS for each in installed)
    results = await asyncio.gather(*looks, return_exceptions=True)
    return [each for each in results if isinstance(each, Finding)]


async def blocked_port(
    member: InstalledMember, side: str, installed: Sequence[InstalledMember]
) -> Finding | None:
    """A firewall may admit only the real clients, so a client port with one of them is in order."""
    url = next((x for x in urls_in(*member.urls(PORTS[side])) if not x.is_loopback), None)
    sources = [each.machine for each in installed if each.machine is not member.machine]
    sources += [LocalMachine()] if side == "client" else []
    if url is None or not sources:
        return None
    doing, arguments = f"connecting to {url}", (url.host, str(url.port), str(scaled(2)), url.host)
    knocks = await asyncio.gather(*(each.run(doing, KNOCK, *arguments) for each in sources))
    if not all(answers(each)["closed"] for each in knocks):
        return None
    printed = await member.machine.run(doing, KNOCK + USERS_AND_RULES + FIREWALL, *arguments)
    said = answers(printed)
    if not said["open"] or (side == "client" and any(said["users"])):
        return None
    what = f"A firewall blocks its {side} port {url.port}: {url} can be reached from its own host, "
    what += f"but not from {listed(tuple(each.name for each in sources))}."
    why = "No client is connected." if side == "client" else "Members must reach each other."
    why += f" Its host has the rule: {clean(said['rule'][0].strip())}" if any(said["rule"]) else ""
    advice = opening([url.port], member.name, measured(printed).firewall)
    remedy = Remedy(
        advice, "To list its rules:", Command.shell("nft list ruleset || iptables-save")
    )
    isolated = (member.name,) if side == "peer" else ()
    return Finding("CLU-011", Severity.ERROR, member.name, what, why, remedy, isolates=isolated)
