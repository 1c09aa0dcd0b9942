"""A thousand days of automatic maintenance on a simulated cluster with random faults.

Hosts die or restart, the database becomes full, a new member never starts, people work on the
cluster, and runs are killed at any step. A person helps only if the maintenance asks for it. The
real rule table, policy and planner are used. No promise is broken at any step, and in the end the
cluster is healthy, or a message says what a person has to do.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from copy import replace
from dataclasses import dataclass, field
from datetime import timedelta
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpilot.applying.engine import carry_out
from etcdpilot.clusterfile.edit import add_member
from etcdpilot.clusterfile.load import load
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Busy, EtcdpilotError
from etcdpilot.model.etcd.answers import Alarm, AlarmType, MemberEntry
from etcdpilot.model.next_step import Repair
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.repair_picture import (
    Cure,
    Data,
    HostState,
    MemberPicture,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.model.reports.upkeep_tasks import Outcome, TaskResult
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.upkeep_policy import Action, AutomaticChange
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import AddLearner
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.commands.apply import plan as apply_plan
from etcdpilot.planning.commands.up_plan import is_housekeeping
from etcdpilot.planning.repair.policy import automatic_change
from etcdpilot.planning.repair.table import moves
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import MACHINES, Identity
from etcdpilot.state.upkeep_notes import HISTORY
from etcdpilot.workflows.change import operations, planning_input
from etcdpilot.workflows.change.change_interface import Change, CurrentFile, Goal
from etcdpilot.workflows.change.plan_loop import require_no_refusals
from etcdpilot.workflows.context import machines
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.upkeep import repair_task
from etcdpilot.workflows.upkeep.repair_task import repair_problems
from etcdpilot.workflows.upkeep.unattended import (
    MaintainedCluster,
    SpareUnusable,
    change_unattended,
)
from lab.support.extent import FULL, LONG, SEED
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.doubles.simulated_host import SimulatedHost
from tests.support.states import writing
from tests.unit.invariants import broken

HOSTS = tuple(f"192.0.2.{number}" for number in range(10, 18))
FILE = f"""name: prod
etcd: {{version: 3.5.30}}
hosts: {{kind: ssh}}
tls: {{mode: off}}
members:
  - {{name: etcd-0, host: {HOSTS[0]}}}
  - {{name: etcd-1, host: {HOSTS[1]}}}
  - {{name: etcd-2, host: {HOSTS[2]}}}
upkeep:
  automatic: [nospace, learners, replace]
  spare: [{", ".join(HOSTS)}]
"""
DAYS = 1000
BETWEEN_RUNS = timedelta(minutes=10).total_seconds()
A_DAY = timedelta(days=1).total_seconds()


@cache
def spec_of(text: str) -> ClusterSpec:
    return load(text).spec


class KilledRun(BaseException):
    """The maintenance was killed."""


@dataclass
class World:
    """The hosts, the cluster file, the maintenance, and the people who work on the cluster."""

    folder: Path
    chance: random.Random
    text: str = FILE
    machines: dict[str, SimulatedHost] = field(default_factory=dict)
    back: dict[str, float] = field(default_factory=dict)  # when each host comes back
    busy_until: float = 0.0
    killed_in: int = 0  # steps until the run is killed, or 0
    events: Counter[str] = field(default_factory=Counter)
    site: SimulatedCluster = field(init=False)

    def __post_init__(self) -> None:
        wanted = load(self.text).spec
        self.machines = {host: SimulatedHost() for host in HOSTS}
        entries = []
        for number, member in enumerate(wanted.members):
            machine = SimulatedHost(
                binary=wanted.version, ran=wanted.version, running=True, enabled=True
            )
            machine.data = 0x100 + number
            self.machines[member.host] = machine
            entries.append(
                MemberEntry(machine.data, member.name, member.advertise_peer_urls, (), False)
            )
        self.site = SimulatedCluster(wanted, entries=entries)
        self.site.recorded = replace(self.site.recorded, formed=True)
        self.site.watchers.append(self.watch)
        self.site.before_step = self.before_step
        self.read(self.text)
        self.site.inputs()
        self.person_applies()

    # ---- replacements for parts of etcdpilot ----

    def read(self, text: str, state: StateFolder | None = None) -> None:
        """Read the cluster file like `open_cluster`."""
        wanted = spec_of(text)
        former, before = machines.former_machines(wanted, state or StateFolder(self.folder))
        self.site.wanted = replace(wanted, former=former, before=before)
        members = (*wanted.members, *former)
        self.site.hosts = {member.name: self.machines[member.host] for member in members}

    def watch(self, step: Step) -> None:
        assert self.site.clock.passed >= self.busy_until, "a person is working on the cluster"
        assert not (why := broken(self.site, step, len(self.site.voters()))), f"{why}: {step}"

    def before_step(self, step: Step) -> bool:
        self.killed_in -= 1
        if self.killed_in == 0:
            raise KilledRun
        return True

    async def change(self, change: Change, dialog: Any) -> Any:
        """Replaces `workflows.change.execute.execute`."""
        if self.site.clock.passed < self.busy_until:
            raise Busy("Another etcdpilot is changing this cluster: restart.")
        text, edited, state = self.text, self.text, StateFolder(self.folder)
        if change.edit is not None:
            path = self.folder / "cluster.yaml"
            edited = await change.edit(CurrentFile(path, text, self.site.wanted, state))
        self.read(edited, state)
        context: Any = self.context()
        try:
            plan = await change.plan(context)
            require_no_refusals(plan)
            if plan.steps or edited != text:
                await dialog.ask(context, plan)
        except EtcdpilotError:
            self.read(text)
            raise
        self.text = edited
        writing(state).keep_assumed()
        await self.follow(plan)
        if change.goal is Goal.MATCH_FILE:
            self.complete()
            rest = apply_plan(self.site.inputs())
            if is_housekeeping(rest):
                await self.follow(rest)
        return SimpleNamespace(last=plan)

    async def follow(self, plan: Plan) -> None:
        self.site.notes.clear()
        async for _ in carry_out(plan, self.site):
            pass
        self.site.inputs()

    def complete(self) -> None:
        found = [machines.document_of(member) for member in self.site.wanted.members]
        writing(StateFolder(self.folder)).write(MACHINES, found)
        self.read(self.text)

    def context(self) -> Any:
        identity = Identity("prod", "", "", (), formed=True)
        return SimpleNamespace(
            wanted=self.site.wanted,
            identity=identity,
            done=[],
            connection=None,
            installed=(),
            state=StateFolder(self.folder),
        )

    @asynccontextmanager
    async def opened(self) -> AsyncIterator[Any]:
        yield self.context()

    def picture(self, inputs: PlanningInput) -> Picture:
        """Sum the world up for the rule table, as the classifier does with a diagnosis."""
        membership, members = inputs.observed.membership, []
        for name in sorted(membership.names):
            is_silent = name in inputs.observed.unreachable
            works = membership.standing_of(name).works
            host = HostState.SILENT if is_silent and not works else HostState.UP
            service = ServiceState.WORKS if works else ServiceState.DOWN
            seat = Seat.VOTER if name in membership.voters else Seat.LEARNER
            members.append(MemberPicture(name, host, service, Data.SOUND, seat))
        return Picture(tuple(members), membership.quorum.holds, is_full=bool(self.site.alarms))

    def next_repair(self) -> tuple[Any, AutomaticChange | None]:
        """Replaces the diagnosis of the task. The rule table and the policy are the real ones."""
        inputs = self.site.inputs()
        picture = self.picture(inputs)
        move = next(moves(picture), None)
        while move is not None and move.cure is Cure.ASK_HOST:
            picture = picture.with_lost(move.members)
            move = next(moves(picture))
        step = move and Repair(None, Remedy(), move=move)  # type: ignore[arg-type]
        diagnosis = SimpleNamespace(quorum=inputs.observed.membership.quorum, next_step=step)
        unconnected = [entry.id for entry in self.site.entries]
        return diagnosis, move and automatic_change(move, inputs, unconnected)

    # ---- the maintenance ----

    def maintained(self) -> MaintainedCluster:
        return MaintainedCluster(
            Cluster(self.folder / "cluster.yaml", self.site.wanted, self.folder, ()),
            self.change,
            self.opened,
            None,  # type: ignore[arg-type]
            None,  # type: ignore[arg-type]
            clock=self.site.clock,
        )

    def run(self) -> TaskResult | None:
        """Run the maintenance once. Returns None if the run was killed."""
        self.killed_in = self.chance.randint(1, 12) if self.chance.random() < 0.2 else 0
        try:
            return asyncio.run(repair_problems(self.maintained()))
        except KilledRun:
            self.events["killed"] += 1
            self.read(self.text)
            return None
        finally:
            self.killed_in = 0

    # ---- hosts and people ----

    def pass_time(self, seconds: float) -> None:
        self.site.clock.passed += seconds
        for host, when in list(self.back.items()):
            if when <= self.site.clock.passed:
                del self.back[host]
                machine = self.machines[host]
                machine.reachable = True
                ids = {entry.id for entry in self.site.entries}
                machine.running = machine.enabled and machine.data in ids
        self.site.elect()

    def host_is_away(self, host: str, seconds: float) -> None:
        machine = self.machines[host]
        machine.reachable = machine.running = False
        self.back[host] = self.site.clock.passed + seconds
        self.site.elect()

    def something_happens(self) -> None:
        members = [member.host for member in self.site.wanted.members]
        match self.chance.randrange(40):
            case 0 | 1:
                self.events["host lost"] += 1
                host = self.chance.choice(members)
                self.host_is_away(host, self.chance.randint(3, 30) * A_DAY)
            case 2 | 3 | 4:
                self.host_is_away(self.chance.choice(members), self.chance.randint(2, 25) * 60)
            case 5:
                self.events["full"] += 1
                self.site.alarms = (Alarm(self.site.entries[0].id, AlarmType.NOSPACE),)
            case 6:
                self.busy_until = self.site.clock.passed + self.chance.randint(1, 5) * 3600
            case 7:
                self.person_adds_a_member_that_never_starts()

    def person_adds_a_member_that_never_starts(self) -> None:
        used = {member.host for member in (*self.site.wanted.members, *self.site.wanted.former)}
        free = [host for host in HOSTS if host not in used and self.machines[host].reachable]
        learners = any(entry.is_learner for entry in self.site.entries)
        if not free or learners or self.site.alarms or not self.site.has_quorum():
            return
        if len(self.site.wanted.members) > 3:
            return
        self.events["never started"] += 1
        self.text = add_member(self.text, {"name": "etcd-3", "host": free[0]})
        self.read(self.text)
        urls = self.site.wanted.member("etcd-3").advertise_peer_urls
        self.site.do(AddLearner("etcd-3", urls))
        self.complete()

    def person_helps(self) -> None:
        """Repairs all hosts and the database, and runs `apply`."""
        self.events["person"] += 1
        self.busy_until = 0.0
        self.back = dict.fromkeys(self.back, 0.0)
        self.pass_time(0)
        self.site.alarms = ()
        self.person_applies()

    def person_applies(self) -> None:
        for _ in range(5):
            plan = apply_plan(self.site.inputs())
            require_no_refusals(plan)
            if not plan.steps:
                return self.complete()
            asyncio.run(self.follow(plan))
            self.complete()
        raise AssertionError(f"`apply` never ends: {[str(each.step) for each in plan.steps]}")

    @property
    def healthy(self) -> bool:
        states = set(self.site.membership_now().states)
        voting = {(member.name, MemberState.VOTING) for member in self.site.wanted.members}
        return states == voting and not self.site.alarms

    def live_a_day(self) -> TaskResult | None:
        """Let a day pass, and return the result of the last run. While the cluster is unhealthy,
        the maintenance runs every 10 minutes. While it is healthy, most runs are left out, because
        they would find nothing."""
        self.something_happens()
        ends = self.site.clock.passed + A_DAY
        if self.healthy and self.chance.random() < 0.9:
            self.pass_time(A_DAY)
            return None
        result = self.run()
        while not self.healthy and (result is None or result.outcome is not Outcome.FAILED):
            self.pass_time(BETWEEN_RUNS)
            if self.site.clock.passed >= ends:
                break
            result = self.run()
        self.pass_time(max(0.0, ends - self.site.clock.passed))
        return result


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> World:
    made: list[World] = []

    async def look(*_: object) -> Any:
        return made[0].site.inputs()

    async def plan(_: object) -> Plan:
        return apply_plan(made[0].site.inputs())

    async def next_repair(_: object) -> Any:
        return made[0].next_repair()

    monkeypatch.setattr(repair_task, "next_repair", next_repair)
    monkeypatch.setattr(planning_input, "look", look)
    monkeypatch.setattr(operations, "plan", plan)
    monkeypatch.setattr("os.fsync", lambda _: None)
    made.append(World(tmp_path, random.Random(request.param)))
    return made[0]


@pytest.mark.timeout(2400)
@pytest.mark.parametrize("world", range(50) if FULL else [SEED if LONG else 0], indirect=True)
def test_after_a_thousand_days_the_cluster_is_healthy_or_names_the_next_command(
    world: World,
) -> None:
    waiting = 0
    completed: set[str] = set()
    for _ in range(DAYS):
        result = world.live_a_day()
        history = StateFolder(world.folder).read(HISTORY).recent(world.site.clock.now())
        completed |= {each.change.key for each in history.changes if each.ended}
        if world.healthy:
            waiting = 0
            continue
        assert result is not None and result.text != "nothing to repair", (
            world.site.membership_now()
        )
        if result.outcome is Outcome.FAILED:
            assert all(each.what and each.remedy for each in result.troubles)
            waiting += 1
        if waiting > 2:
            world.person_helps()
            assert world.healthy
            waiting = 0
    assert {key.split("-")[0] for key in completed} == {"nospace", "learners", "replace"}


@pytest.mark.parametrize("world", [0], indirect=True)
def test_if_the_spare_host_is_lost_too_the_message_names_a_command(
    world: World,
) -> None:
    """After an interruption, the cluster file already names the spare host, so etcdpilot tries no
    other one."""
    for host in (HOSTS[0], HOSTS[3]):
        world.host_is_away(host, A_DAY)
    dead = dict(world.site.recorded.member_ids)["etcd-0"]
    change = AutomaticChange(Action.REPLACE, "etcd-0", dead, host=HOSTS[3])
    with pytest.raises(SpareUnusable) as raised:
        asyncio.run(change_unattended(world.maintained(), change))
    assert "etcdpilot member replace etcd-0 HOST" in raised.value.remedy
