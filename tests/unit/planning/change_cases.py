"""Changes of a simulated cluster, with the faults that meet them."""

from __future__ import annotations

import asyncio
from copy import replace
from dataclasses import dataclass
from typing import Any

from etcdpilot.applying.engine import carry_out
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import TlsMode
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.commands.apply import plan as apply_plan
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.doubles.simulated_host import SimulatedHost
from tests.unit.clusters import cluster, member

NAMES = ("etcd-0", "etcd-1", "etcd-2", "etcd-3", "etcd-4")
BEFORE, AFTER = Version(3, 5, 30), Version(3, 5, 37)


class Broken(Exception):
    """A promise was broken. This is not an EtcdpilotError, because a run may end with one."""


@dataclass(frozen=True)
class Case:
    member_states: tuple[str, ...]
    goal: tuple[int, ...]
    leftovers: frozenset[int]
    version: Version
    schedule: tuple[tuple[str, int], ...]
    stranger: bool


def plain(number: int):
    """A member that uses http. Other tests are about certificates."""
    one = member(number)
    urls: dict[str, Any] = {
        key: tuple(url.replace("https", "http") for url in getattr(one, key))
        for key in (
            "listen_peer_urls",
            "advertise_peer_urls",
            "listen_client_urls",
            "advertise_client_urls",
        )
    }
    return replace(one, **urls)


def built(case: Case) -> SimulatedCluster:
    everybody = [plain(number) for number in range(5)]
    wanted = cluster(
        *[everybody[place] for place in case.goal], tls={"mode": TlsMode.OFF}, version=case.version
    )
    wanted = replace(
        wanted, former=tuple(each for place, each in enumerate(everybody) if place not in case.goal)
    )
    site = SimulatedCluster(wanted)
    for place, (one, fate) in enumerate(zip(everybody, case.member_states, strict=True)):
        host = SimulatedHost(binary=BEFORE, ran=BEFORE, enabled=True)
        site.hosts[one.name] = host
        left = 0xBAD if place in case.leftovers else None  # data of a removed member
        if fate == "absent":
            host.data = left
            continue
        # A member without a name in the member list has never started.
        name = "" if fate == "added" and left else one.name
        entry = MemberEntry(
            0x100 + place, name, one.advertise_peer_urls, (), fate in ("added", "learning")
        )
        site.entries.append(entry)
        host.data = {"added": left, "wiped": None}.get(fate, entry.id)
        host.running = fate in ("voting", "learning")
        host.reachable = fate != "unreachable"
    site.recorded = replace(
        site.recorded,
        formed=True,
        member_ids=tuple((site.name_of(entry), as_hex(entry.id)) for entry in site.voters()),
    )
    if case.stranger:
        site.entries.append(MemberEntry(0x999, "stranger", ("http://192.0.2.9:2380",), (), False))
    site.elect()
    return site


def plan_of(site: SimulatedCluster) -> Plan:
    return apply_plan(site.inputs())


class Faults:
    """The faults before each step. They never stop more voters than the cluster tolerates."""

    def __init__(self, site: SimulatedCluster, schedule: tuple[tuple[str, int], ...]) -> None:
        self.site, self.waiting = site, list(schedule)

    def __call__(self, step: Step) -> bool:
        fault, place = self.waiting.pop(0) if self.waiting else ("none", 0)
        host = self.site.hosts[NAMES[place]]
        match fault:
            case "cut":
                raise Cut("The connection was lost.", remedy="Run it again.")
            case "fail" | "kill" if self.may_lose(NAMES[place]):
                # The member fails after the cluster was checked for this step.
                host.running = False
                host.reachable = fault == "kill"
                raise Cut("The connection was lost.", remedy="Run it again.")
            case "dud":
                host.starts = False
            case "heal":
                heal(host)
        return fault != "response_lost"

    def may_lose(self, name: str) -> bool:
        voters = self.site.voters()
        left = [
            entry for entry in voters if self.site.runs(entry) and self.site.name_of(entry) != name
        ]
        return len(left) >= len(voters) // 2 + 1


class Cut(EtcdpilotError):
    pass


def heal(host: SimulatedHost) -> None:
    host.reachable = host.starts = True


def one_run(site: SimulatedCluster) -> bool:
    """Make a plan and carry it out. If there is nothing to do, or the plan is refused, bring back
    the host of the next fault instead. Returns False if no fault is left."""
    agreed = plan_of(site)
    if agreed.refusals or agreed.changes_nothing:
        return heal_one(site)
    asyncio.run(follow(agreed, site))
    return True


def heal_one(site: SimulatedCluster) -> bool:
    faults = site.before_step
    if not isinstance(faults, Faults) or not faults.waiting:
        return False
    _, place = faults.waiting.pop(0)
    heal(site.hosts[NAMES[place]])
    return True


async def follow(agreed: Plan, site: SimulatedCluster) -> None:
    site.notes.clear()
    try:
        async for _ in carry_out(agreed, site):
            pass
    except EtcdpilotError:
        pass
