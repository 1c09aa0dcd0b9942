"""Tries one installation. `doctor` looks at it several times, because building it costs most."""

from __future__ import annotations

import json
import subprocess
import time
from argparse import Namespace
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import asdict
from random import Random
from typing import Any

from lab.generators.broken import stage
from lab.generators.broken.disturbed.cases import DisturbedCase
from lab.generators.broken.disturbed.disturbances import (
    Disturbance,
    Disturber,
    draw_failure,
    draw_restart,
    recording,
)
from lab.generators.broken.disturbed.faults import RESTART, Fact
from lab.generators.broken.disturbed.judge import essence, judged
from lab.generators.broken.disturbed.sites import (
    TIME_LIMIT,
    ContainerSite,
    HostSite,
    Site,
    shows_fault,
)
from lab.generators.broken.disturbed.truth import Look
from lab.generators.broken.installation import Member
from lab.hosts import Lab, LabError


def try_case(lab: Lab, case: DisturbedCase, asked: Namespace) -> dict[str, Any]:
    site = ContainerSite(lab, case) if case.in_containers else HostSite(lab, case)
    site.build()
    trial = Trial(site, asked.program[0])
    with site.route():
        with recording(site) as calls:
            first = trial.look(case.sound)
        if trial.has_several_hosts:
            trial.look_in_another_order(first)
            trial.look(trial.some_hosts(Random(f"some {case.seed}")))
        for number in range(asked.disturb):
            trial.look_with_failure(Random(f"failure {number} {case.seed}"), calls, asked.probe)
        for number in range(asked.disturb):
            trial.look_with_restart(Random(f"restart {number} {case.seed}"), calls, asked.probe)
    if case.fault.question == RESTART and site.survives_restart():
        raise LabError("the installation has survived a restart")
    return {"state": "broken" if case.mistakes else "sound", "looks": judged(case, trial.looks)}


class Trial:
    """Takes the looks. Before and after each, the lab's client must see only the planted fault."""

    def __init__(self, site: Site, program: str) -> None:
        self.site, self.case, self.program = site, site.case, program
        self.has_several_hosts = self.case.design.size > 1 and not self.case.in_containers
        self.looks: list[Look] = []
        self.settle()

    def settle(self) -> None:
        deadline = time.monotonic() + stage.SOUND_PATIENCE
        while not shows_fault(self.case, health := self.site.client.health(self.case.sound)):
            if time.monotonic() > deadline:
                raise LabError(f"clients do not see the planted state, but {health}")
            time.sleep(0.3)
        self.health = health

    def look(self, named: Sequence[Member], disturbance: Disturbance | None = None) -> Look:
        disturber = disturbance and Disturber(self.site, disturbance)
        term = self.health.term
        with self.site.faulty(), disturber.active() if disturber else nullcontext():
            began = time.monotonic()
            code, document = self.doctor(named)
            seconds = round(time.monotonic() - began, 2)
        self.settle()
        look = {
            "named": [each.name for each in named],
            "disturbance": asdict(disturbance) if disturber and disturber.has_struck else None,
            "serving": sorted(self.health.serving),
            "had_election": self.health.term != term,
            "seconds": seconds,
            "exit_code": code,
            "document": document,
        }
        self.looks.append(look)
        return look

    def doctor(self, named: Sequence[Member]) -> tuple[int | None, dict[str, Any]]:
        try:
            done = self.site.doctor(self.program, named)
            return done.returncode, json.loads(done.stdout)
        except subprocess.TimeoutExpired:
            return None, {"crash": f"it did not end within {TIME_LIMIT} s"}
        except ValueError:
            return done.returncode, {"crash": f"no JSON: {done.stdout}{done.stderr}"}

    def look_in_another_order(self, first: Look) -> None:
        """Repeat both orders if they differ: in a crash loop, time alone changes the findings."""
        usual = self.case.sound
        other = Random(f"order {self.case.seed}").choice([usual[::-1], usual[1:] + usual[:1]])
        if essence(self.look(other)) != essence(first):
            self.look(usual)
            self.look(other)

    def some_hosts(self, random: Random) -> list[Member]:
        return random.sample(self.case.sound, random.choice((1, 2)))

    def named_hosts(self, random: Random) -> list[Member]:
        if self.has_several_hosts and random.random() < 0.25:
            return self.some_hosts(random)
        return random.sample(self.case.sound, self.case.design.size)

    def look_with_failure(self, random: Random, calls: dict[str, list[str]], wish: str) -> None:
        """Prefer the member with the fault: its probes decide the diagnosis."""
        named = self.named_hosts(random)
        targets = {each.name for each in named}
        if random.random() < 0.5:
            targets = targets & self.case.affected or targets
        connections = ["client-port", "peer-port"]
        connections += ["login", "session", "tunnel"] if self.site.is_over_ssh else []
        if failure := draw_failure(random, {x: calls[x] for x in targets}, connections, wish):
            self.look(named, failure)

    def look_with_restart(self, random: Random, calls: dict[str, list[str]], wish: str) -> None:
        """Restart only a member that serves, and that will come back."""
        named = self.named_hosts(random)
        targets = {each.name for each in named} & self.health.serving
        if Fact.NO_RESTART in self.case.fault.facts:
            targets -= self.case.affected
        seconds = min(each["seconds"] for each in self.looks)
        if restart := draw_restart(random, {x: calls[x] for x in targets}, seconds, wish):
            self.look(named, restart)
