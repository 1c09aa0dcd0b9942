"""Random sequences of commands on a simulated cluster, with faults between and during them.

No promise is broken at any step. Once nothing fails any more, following the program's own
suggestions ends with a healthy cluster. No suggested command is refused in the state in which it
was suggested.

Each sequence is generated from a seed. If one fails, the test shortens it, and prints the seed and
the actions that are left.
"""

from __future__ import annotations

import asyncio
import os
import random
import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import pytest

from etcdpilot import planning
from etcdpilot.applying.engine import carry_out
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.answers import MemberEntry
from etcdpilot.model.cluster import ClusterSpec, TlsMode
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.events import Done, Failed, PlanBecameStale
from etcdpilot.model.membership import MemberState
from etcdpilot.model.plans import Plan
from etcdpilot.model.steps import Step, WriteFiles
from etcdpilot.planning.starting import start_plan
from tests.doubles.simulated_cluster import SimulatedCluster
from tests.doubles.simulated_host import SimulatedHost
from tests.doubles.simulated_members import Harmed
from tests.extent import examples
from tests.unit.clusters import cluster
from tests.unit.invariants import broken
from tests.unit.test_changing import AFTER, BEFORE, plain

SEQUENCES = int(os.environ.get("ETCDPILOT_SEQUENCES") or examples(300))
FIRST_SEED = int(os.environ.get("ETCDPILOT_SEED", "1"))
NAMES = tuple(f"etcd-{number}" for number in range(5))
MOST_SUGGESTIONS = 12
SUGGESTED = re.compile(r"^ +etcdpilot (.+?)(?:  .*)?$", re.MULTILINE)
# Suggested if a person has to check something first.
READ_ONLY_COMMANDS = ("status", "plan", "health", "member list")

COMMANDS = (
    *("apply", "up", "down", "restart", "upgrade", "option"),
    *(f"member {change} {name}" for change in ("add", "remove", "replace") for name in NAMES),
)
FAULTS = tuple(f"{fault} {name}" for fault in ("kill", "wipe", "lose", "return") for name in NAMES)


@dataclass(frozen=True)
class Action:
    """A command that the user types, or a fault. The controller is killed before the step with the
    number `killed_at`, or not at all if that is 0."""

    text: str
    killed_at: int = 0

    def __str__(self) -> str:
        return self.text + (f" (killed before step {self.killed_at})" if self.killed_at else "")


class Killed(EtcdpilotError):
    """The controller was killed."""


class SequenceFailed(AssertionError):
    """Something is wrong. The message lists everything that happened before."""


@dataclass
class User:
    """A user who types commands and follows the suggestions."""

    site: SimulatedCluster = field(init=False)
    said: list[str] = field(default_factory=list)
    killed_at: int = 0
    steps: int = 0
    options: int = 100
    accepts_less: bool = False  # the user has allowed reduced redundancy

    def __post_init__(self) -> None:
        everybody = [plain(number) for number in range(len(NAMES))]
        wanted = cluster(*everybody[:3], tls={"mode": TlsMode.OFF}, version=BEFORE)
        self.site = SimulatedCluster(replace(wanted, former=tuple(everybody[3:])))
        for number, one in enumerate(everybody):
            self.site.hosts[one.name] = SimulatedHost(binary=BEFORE, ran=BEFORE, enabled=number < 3)
            if number < 3:
                self.site.entries.append(
                    MemberEntry(0x100 + number, one.name, one.advertise_peer_urls, (), False)
                )
                self.site.hosts[one.name].data, self.site.hosts[one.name].running = (
                    0x100 + number,
                    True,
                )
        ids = tuple((self.site.name_of(entry), as_hex(entry.id)) for entry in self.site.entries)
        self.site.recorded = replace(self.site.recorded, formed=True, member_ids=ids)
        self.site.elect()
        self.site.watchers.append(self.watch)
        self.site.before_step = self.before_step
        self.type("apply")  # writes the files of the members
        self.said.clear()

    def watch(self, step: Step) -> None:
        why = broken(self.site, step, len(self.site.voters()))
        if why and not (self.accepts_less and why.startswith("i3_")):
            raise self.wrong(f"{why}, by the step: {step}")

    def before_step(self, step: Step) -> bool:
        self.steps += 1
        if self.steps == self.killed_at:
            raise Killed("the controller was killed")
        return True

    def wrong(self, what: str) -> SequenceFailed:
        now = f"now: {self.site.membership_now()}; cluster file: {', '.join(sorted(self.site.wanted.names))}"
        return SequenceFailed("\n".join([what, *self.said, now]))

    def do(self, action: Action) -> None:
        word, *arguments = action.text.split()
        if word in ("kill", "wipe", "lose", "return"):
            self.said.append(f"# {action}")
            self.fail(word, arguments[0])
        else:
            self.killed_at = action.killed_at
            self.type(action.text)
            self.killed_at = 0

    # ---- faults ----

    def fail(self, fault: str, name: str) -> None:
        host = self.site.hosts[name]
        match fault:
            case "kill":
                host.running = False
            case "wipe" if self.can_lose_data(name):
                host.running, host.data = False, None
            case "lose":
                host.reachable = host.running = False
            case "return":
                host.reachable = True
        self.site.elect()

    def can_lose_data(self, name: str) -> bool:
        """Whether a majority of the voters still has its data afterwards."""
        voters = self.site.voters()
        disks = {host.data for each, host in self.site.hosts.items() if each != name}
        return sum(entry.id in disks for entry in voters) > len(voters) // 2

    # ---- commands ----

    def type(self, command: str) -> Plan:
        """Run a command and return its plan. If the plan is refused, nothing changes, not even the
        cluster file."""
        self.said.append(f"$ etcdpilot {command}")
        wanted, recorded, self.steps = self.site.wanted, self.site.recorded, 0
        plan = self.plan(command)
        if plan.refusals:
            self.site.wanted, self.site.recorded = wanted, recorded
            first = plan.refusals[0]
            self.said.append(f"  refused: {first.what} {first.why} {first.remedy}")
            return plan
        self.site.notes.clear()
        try:
            asyncio.run(self.follow(plan))
            self.site.inputs()
        except EtcdpilotError as error:
            self.said.append(f"  ended: {error.what}")
        except Harmed as harm:
            raise self.wrong(str(harm)) from harm
        return plan

    async def follow(self, plan: Plan) -> None:
        async for event in carry_out(plan, self.site):
            if isinstance(event, Done | Failed | PlanBecameStale):
                self.said.append(f"  {type(event).__name__}: {event.step}")

    def plan(self, command: str) -> Plan:
        site = self.site
        site.wanted = self.edited(command)
        inputs = site.inputs()
        match command:
            case "up":
                return start_plan(inputs)
            case "down":
                return planning.stop_plan(inputs, because="it was requested")
            case "restart":
                return planning.restart_plan(inputs)
            case _:
                self.accepts_less = "--allow-reduced-redundancy" in command
                waived = frozenset({"reduced-redundancy"} if self.accepts_less else ())
                return planning.plan(inputs, waived)

    def edited(self, command: str) -> ClusterSpec:
        """The cluster file as this command leaves it."""
        wanted, names = self.site.wanted, set(self.site.wanted.names)
        match command.split():
            case ["member", "add", name]:
                names.add(name)
            case ["member", "remove", name] if len(names) > 1:
                names.discard(name)
            case ["member", "replace", name, *_]:
                old = next(
                    (
                        as_hex(each.id)
                        for each in self.site.entries
                        if self.site.name_of(each) == name
                    ),
                    "",
                )
                new = (
                    replace(each, retire=old) if each.name == name and old else each
                    for each in wanted.members
                )
                return replace(wanted, members=tuple(new))
            case ["upgrade", *_]:
                return replace(wanted, version=AFTER)
            case ["option"]:
                self.options += 1
                options = (("max-txn-ops", str(self.options)),)
                return replace(
                    wanted, members=tuple(replace(each, options=options) for each in wanted.members)
                )
        everybody = [wanted.machine(name) for name in NAMES]
        members = tuple(each for each in everybody if each.name in names)
        return replace(
            wanted,
            members=members,
            former=tuple(each for each in everybody if each.name not in names),
        )

    # ---- the end ----

    def settle(self) -> None:
        """Make all hosts reachable again. Then the program's own suggestions must lead to a healthy
        cluster."""
        self.said.append("# all hosts are back")
        for host in self.site.hosts.values():
            host.reachable = True
        command = "apply"
        for _ in range(MOST_SUGGESTIONS):
            plan = self.type(command)
            if plan.refusals:
                command = self.suggestion(plan)
            elif plan.changes_nothing and command == "apply":
                return self.require_settled()
            else:
                command = "apply"
        raise self.wrong("The suggested commands do not lead to a healthy cluster.")

    def suggestion(self, plan: Plan) -> str:
        """The command that the refusal suggests. In the same state, it must not be refused."""
        found = [
            each.strip()
            for each in SUGGESTED.findall(plan.refusals[0].remedy)
            if " HOST" not in each
        ]
        if not found:
            raise self.wrong("The refusal suggests no command that can be copied.")
        command = found[0]
        if "remove `retire`" in plan.refusals[0].remedy and command == "apply":
            wanted = self.site.wanted
            self.site.wanted = replace(
                wanted, members=tuple(replace(each, retire="") for each in wanted.members)
            )
            return command  # the cluster file has changed, so the state is another one
        if command in READ_ONLY_COMMANDS:
            return "up"
        wanted, recorded = self.site.wanted, self.site.recorded
        again = self.plan(command)
        self.site.wanted, self.site.recorded = wanted, recorded
        if again.refusals:
            raise self.wrong(f"`{command}` was suggested, and is refused: {again.refusals[0].what}")
        return command

    def require_settled(self) -> None:
        states = set(self.site.membership_now().states)
        if states != {(name, MemberState.VOTING) for name in self.site.wanted.names}:
            raise self.wrong("`apply` has nothing to do, and the cluster does not match its file.")


def live(actions: Sequence[Action]) -> None:
    """Carry out the actions. Raises SequenceFailed if something is wrong."""
    user = User()
    for action in actions:
        user.do(action)
    user.settle()


def draw(seed: int) -> tuple[Action, ...]:
    chance = random.Random(seed)
    actions = []
    for _ in range(chance.randint(2, 8)):
        if chance.random() < 0.6:
            actions.append(Action(chance.choice(FAULTS)))
        killed_at = chance.randint(1, 12) if chance.random() < 0.4 else 0
        actions.append(Action(chance.choice(COMMANDS), killed_at))
    return tuple(actions)


def shortened(actions: tuple[Action, ...]) -> tuple[Action, ...]:
    """The fewest and simplest actions that still fail."""
    for place, action in enumerate(actions):
        fewer = actions[:place] + actions[place + 1 :]
        if goes_wrong(fewer):
            return shortened(fewer)
        simpler = (*actions[:place], replace(action, killed_at=0), *actions[place + 1 :])
        if action.killed_at and goes_wrong(simpler):
            return shortened(simpler)
    return actions


def goes_wrong(actions: tuple[Action, ...]) -> str:
    try:
        live(actions)
    except SequenceFailed as story:
        return str(story)
    return ""


@pytest.mark.timeout(7200 if SEQUENCES > 1000 else 600)
def test_after_random_commands_and_faults_the_suggested_commands_restore_the_cluster():
    for seed in range(FIRST_SEED, FIRST_SEED + SEQUENCES):
        actions = draw(seed)
        if goes_wrong(actions):
            few = shortened(actions)
            pytest.fail(
                f"seed {seed}: {', '.join(map(repr, few))}\n{goes_wrong(few)}", pytrace=False
            )


@pytest.mark.parametrize("change", ["upgrade", "option"])
def test_an_interrupted_join_is_finished_together_with_the_next_change(change: str) -> None:
    user = User()
    user.do(Action("member add etcd-3", killed_at=6))  # before it is promoted
    assert user.site.membership_now().state_of("etcd-3") is MemberState.LEARNING
    user.type(change)
    assert all(isinstance(each.step, WriteFiles) for each in user.plan("apply").steps)


def test_a_learner_without_its_data_is_removed_and_joins_again() -> None:
    """If a member has fewer log entries than the leader expects, etcd ends with "tocommit is out of
    range"."""
    user = User()
    user.do(Action("member add etcd-3", killed_at=6))  # before it is promoted
    user.do(Action("wipe etcd-3"))
    before = next(entry.id for entry in user.site.entries if entry.is_learner)
    steps = [str(each.step) for each in user.type("apply").steps]
    assert steps[0].startswith("remove etcd-3") and "lost the data" in steps[0]
    assert before not in [entry.id for entry in user.site.entries]
    user.require_settled()


def test_no_healthy_member_is_removed_while_a_failed_one_cannot_be_replaced() -> None:
    user = User()
    for text in (
        "member add etcd-4",
        "lose etcd-0",
        "member replace etcd-0",
        "member remove etcd-4",
    ):
        user.do(Action(text))
    assert user.site.membership_now().state_of("etcd-4") is MemberState.VOTING
