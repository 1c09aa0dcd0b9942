"""What was true during one look: by the plan of the case, the lab's client and the disturbance."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from lab.generators.broken.disturbed.cases import DisturbedCase
from lab.generators.broken.disturbed.disturbances import FREEZES, PROGRAMS, RESTARTS, Disturbance
from lab.generators.broken.disturbed.faults import Fact
from lab.generators.broken.installation import NOBODY
from lab.generators.broken.judge import members_in
from lab.generators.broken.table import literal

Look = dict[str, Any]  # see `Trial.look`


def disturbance_of(look: Look) -> Disturbance | None:
    return look["disturbance"] and Disturbance(**look["disturbance"])


class Truth:
    def __init__(self, case: DisturbedCase, look: Look, earlier: Sequence[Look] = ()) -> None:
        self.case, self.disturbance = case, disturbance_of(look)
        self.named, self.serving = set(look["named"]), set(look["serving"])
        self.facts = {each.name: set(facts_of_design(case)) for each in case.sound}
        for name in case.affected:
            self.facts[name].update(case.fault.facts)
        for name in self.facts.keys() - self.serving:
            self.facts[name].add(Fact.SILENT)
        for before in filter(None, map(disturbance_of, earlier)):
            if before.effect in RESTARTS and before.effect != FREEZES:
                self.facts[before.member].add(Fact.KILLED_BEFORE)
        if self.disturbance:
            self.facts[self.disturbance.member].update(facts_of_disturbance(self.disturbance))
        self.add_facts_of_cluster(had_election=look["had_election"])

    def add_facts_of_cluster(self, *, had_election: bool) -> None:
        case = self.case
        has_ended = self.holds((Fact.STOPPED, Fact.NO_START, Fact.KILLED, Fact.KILLED_BEFORE))
        silent = [each for each in self.facts.values() if Fact.SILENT in each]
        for facts in self.facts.values():
            if 2 * len(silent) > case.design.size:
                facts.add(Fact.NO_QUORUM)
            if case.in_containers and has_ended:
                facts.add(Fact.PEER_GONE)
            if had_election:
                facts.add(Fact.ELECTION)

    def members_in(self, text: str) -> set[str]:
        if not self.case.in_containers:
            return {each.name for each in members_in(self.case, text)}
        return {x.name for x in self.case.sound if re.search(literal(x.name, x.container), text)}

    def holds(self, facts: Collection[Fact], members: Collection[str] = ()) -> bool:
        """Tell whether each of these members has one of the facts. Without members, any may."""
        having = {name for name, own in self.facts.items() if not own.isdisjoint(facts)}
        return having.issuperset(members) if members else bool(having)

    @property
    def is_blind(self) -> bool:
        """Tell whether no undisturbed host with a serving member was named."""
        if not self.disturbance:
            return not self.named & self.serving
        return self.case.in_containers or self.named & self.serving <= {self.disturbance.member}

    @property
    def is_out_of_sight(self) -> bool:
        """Tell whether even working probes cannot prove the fault from the named hosts."""
        facts = self.case.fault.facts
        if Fact.CLIENT_PORT in facts:  # it looks like a firewall that admits only the clients
            return len(self.named) == 1
        if Fact.NO_RESTART in facts and self.holds([Fact.BY_HAND]) and not self.case.in_containers:
            return True  # nothing tells which script a person will run
        return Fact.NO_RESTART in facts and self.named.isdisjoint(self.case.affected)


def facts_of_design(case: DisturbedCase) -> Iterator[Fact]:
    design = case.design
    if case.in_containers or not design.tls:
        yield Fact.PLAIN
    if design.release.startswith("3.4.") and design.layout == "configuration":
        yield Fact.NO_GATEWAY  # in 3.4, only the flag has the default "on"
    if design.size == 1:
        yield Fact.ALONE
    if case.in_containers or design.route != "direct":
        yield Fact.REMOTE
    if design.restart == "no" if case.in_containers else design.form.manager is NOBODY:
        yield Fact.BY_HAND


def facts_of_disturbance(disturbance: Disturbance) -> tuple[Fact, ...]:
    if disturbance.effect in RESTARTS:
        return Fact.SILENT, Fact.SUSPENDED if disturbance.effect == FREEZES else Fact.KILLED
    return () if disturbance.probe in PROGRAMS else (Fact.HIDDEN,)
