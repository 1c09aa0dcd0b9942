"""The lock on the hosts: when a command may continue to change a cluster, and when it must stop."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from collections.abc import Callable
from contextlib import nullcontext, suppress
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpilot.applying.engine import carry_out
from etcdpilot.applying.host_lock import ClusterLock, Moment, interrupted, locked_hosts
from etcdpilot.hosts.lock_on_host import (
    ACQUIRE,
    RELEASE,
    RENEW,
    STALE_SECONDS,
    HostLock,
    lock_state,
)
from etcdpilot.model.errors import HostFailed, LockLost, Refused
from etcdpilot.model.plans.events import Event
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.state.locks import (
    Controller,
    Free,
    HeldBy,
    Holder,
    LockState,
    Ours,
    Progress,
    Superseded,
    is_superseded,
)
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.planning.checks.proof import planned_steps
from tests.support.doubles.simulation import SimulatedExecutor

REMOVING = Progress(3, 9, "remove etcd-2")
OTHER = "apply, process 7 of ann on there, since 2030-01-01T00:00:00+00:00"


@dataclass
class TwoClocks:
    """The clocks of the controller. `running` continues while the machine sleeps, and `wall` may be
    set back. While a virtual machine is paused, both stand still."""

    running: float = 100.0
    wall: float = 1_900_000_000.0

    def since_boot(self) -> float:
        return self.running

    def monotonic(self) -> float:
        return self.running

    def now(self) -> datetime:
        return datetime.fromtimestamp(self.wall, UTC)

    async def sleep(self, seconds: float) -> None:
        await asyncio.Event().wait()  # the tests renew the lock themselves


@dataclass
class LockingHost:
    """A host that works like the lock scripts. `silent` is the number of seconds since its lock was
    renewed."""

    owner: str = ""
    silent: float = 0.0
    step: Progress | None = None
    reachable: bool = True
    asked: int = 0

    async def acquire(self, lock: HostLock, *, take_over: bool = True) -> LockState:
        self.reach()
        before = Holder(self.owner, int(self.silent), self.step) if self.owner else None
        if (
            before is not None
            and self.owner != lock.owner
            and not (take_over and self.silent >= STALE_SECONDS)
        ):
            return HeldBy(before)
        self.owner, self.silent, self.step = lock.owner, 0.0, None
        return Ours(before)

    async def renew(self, lock: HostLock) -> LockState:
        self.reach()
        if not self.owner:
            return Free()
        if self.owner != lock.owner:
            return HeldBy(Holder(self.owner, int(self.silent), self.step))
        self.silent, self.step = 0.0, lock.progress
        return Ours()

    async def release(self, lock: HostLock) -> None:
        self.reach()
        if self.owner == lock.owner:
            self.owner = ""

    def reach(self) -> None:
        self.asked += 1
        if not self.reachable:
            raise HostFailed("host", "The host does not answer.")


@dataclass
class Hosts:
    """Three hosts, and the clocks of one controller."""

    a: LockingHost = field(default_factory=LockingHost)
    b: LockingHost = field(default_factory=LockingHost)
    c: LockingHost = field(default_factory=LockingHost)
    clock: TwoClocks = field(default_factory=TwoClocks)

    @property
    def all(self) -> tuple[LockingHost, ...]:
        return self.a, self.b, self.c

    @property
    def owners(self) -> list[str]:
        return [each.owner for each in self.all]

    @property
    def cluster_hosts(self) -> Any:
        async def host(name: str) -> LockingHost:
            return getattr(self, name)

        members = [SimpleNamespace(name=name) for name in "abc"]
        return SimpleNamespace(host=host, wanted=SimpleNamespace(members=members, former=[]))

    async def locked(self, owner: str = "me") -> ClusterLock:
        held = ClusterLock(self.cluster_hosts, HostLock("prod", owner), ("a", "b", "c"), self.clock)
        await held.acquire(Moment.now(self.clock))
        return held

    def pass_time(self, seconds: float) -> None:
        """Let time pass on the hosts, but not for the controller, whose machine is paused."""
        for each in self.all:
            each.silent += seconds


@pytest.fixture
def hosts() -> Hosts:
    return Hosts()


async def lost(held: ClusterLock) -> LockLost:
    with pytest.raises(LockLost) as told:
        await held.confirm()
    with pytest.raises(LockLost):
        await held.require()
    assert (
        told.value.exit_code == 4
        and "Nothing was changed after that." in told.value.what
        and told.value.remedy
    )
    return told.value


# Suspended controllers


@pytest.mark.parametrize("clock", ["running", "wall"])
async def test_a_command_that_could_not_renew_its_lock_in_time_stops(
    hosts: Hosts, clock: str
) -> None:
    held = await hosts.locked()
    hosts.a.owner = ""
    setattr(hosts.clock, clock, getattr(hosts.clock, clock) + STALE_SECONDS + 1)
    assert "could not renew the lock for 31 s" in (await lost(held)).why
    assert hosts.owners == ["", "me", "me"]
    hosts.a.owner = "me"
    await lost(held)  # a lost lock stays lost


async def test_a_suspended_command_that_lost_its_lock_says_to_run_it_again(
    hosts: Hosts,
) -> None:
    held = await hosts.locked()
    hosts.clock.running += 3600
    told = await lost(held)
    assert "60 min" in told.why and "Run the same command again" in str(told.remedy)


async def test_a_command_that_was_suspended_briefly_continues(hosts: Hosts) -> None:
    held = await hosts.locked()
    hosts.clock.running += STALE_SECONDS - 5
    await held.require()
    assert all(each.silent == 0 for each in hosts.all)


async def test_a_paused_machine_detects_that_another_controller_took_over(
    hosts: Hosts,
) -> None:
    held = await hosts.locked()
    await held.begin(REMOVING)
    hosts.pass_time(STALE_SECONDS)
    second = await hosts.locked(OTHER)
    told = await lost(held)
    assert OTHER in told.why and "etcdpilot plan" in str(told.remedy)
    assert second.before is not None
    assert interrupted(second.before) == "was interrupted 30 s ago during step 3/9 'remove etcd-2'"
    await held.release()
    assert hosts.owners == [OTHER] * 3


async def test_a_controller_that_took_over_and_finished_is_detected(hosts: Hosts) -> None:
    held = await hosts.locked()
    hosts.pass_time(STALE_SECONDS)
    await (await hosts.locked(OTHER)).release()
    assert "another etcdpilot took over and finished" in (await lost(held)).why
    assert hosts.owners == [""] * 3


async def test_a_lock_left_on_one_host_does_not_let_the_first_controller_continue(
    hosts: Hosts,
) -> None:
    held = await hosts.locked()
    hosts.pass_time(STALE_SECONDS)
    hosts.c.reachable = False
    await hosts.locked(OTHER)
    hosts.c.reachable = True
    assert hosts.c.owner == "me"
    await lost(held)


# Hosts that restart or cannot be reached


async def test_a_restarted_host_gets_the_lock_again(
    hosts: Hosts,
) -> None:
    held = await hosts.locked()
    hosts.a.owner = ""
    await held.confirm()
    assert hosts.owners == ["me"] * 3
    await held.confirm()
    hosts.b.owner = ""
    await held.confirm()


async def test_locks_renewed_on_restarted_hosts_do_not_count_at_once(hosts: Hosts) -> None:
    held = await hosts.locked()
    hosts.a.owner = ""
    await held.confirm()
    # The new lock on a does not count yet. c alone does not prove that no other controller had a
    # majority.
    hosts.b.owner = ""
    await lost(held)


async def test_a_command_needs_the_lock_on_a_majority_of_hosts(
    hosts: Hosts,
) -> None:
    held = await hosts.locked()
    hosts.a.reachable = False
    await held.confirm()
    hosts.b.reachable = False
    with pytest.raises(LockLost, match="could not confirm its lock") as told:
        await held.confirm()
    assert "No answer from the hosts of: a, b" in told.value.why
    hosts.b.reachable = True
    await held.confirm()


async def test_without_any_reachable_host_nothing_is_changed(hosts: Hosts) -> None:
    for each in hosts.all:
        each.reachable = False
    held = await hosts.locked()
    with pytest.raises(LockLost, match="could not confirm"):
        await held.confirm()


async def test_a_recently_confirmed_lock_is_not_checked_again(hosts: Hosts) -> None:
    held = await hosts.locked()
    hosts.clock.running += 10
    await held.require()
    assert [each.asked for each in hosts.all] == [1, 1, 1]


# Release


@pytest.mark.parametrize(
    "ending",
    [Refused("It was declined.", code="REF-002"), asyncio.CancelledError(), None],
    ids=repr,
)
async def test_the_lock_is_released_however_a_command_ends(
    hosts: Hosts, ending: BaseException | None
) -> None:
    with suppress(Refused, asyncio.CancelledError):
        async with locked_hosts(hosts.cluster_hosts, HostLock("prod", "me"), hosts.clock):
            assert hosts.owners == ["me"] * 3
            if ending is not None:
                raise ending
    assert hosts.owners == [""] * 3


async def test_a_refused_command_says_who_holds_the_lock_for_how_long_and_at_which_step(
    hosts: Hosts,
) -> None:
    hosts.b.owner, hosts.b.step = OTHER, REMOVING
    hosts.clock.wall = datetime.fromisoformat("2030-01-01T00:00:41+00:00").timestamp()
    with pytest.raises(Refused) as told:
        async with locked_hosts(hosts.cluster_hosts, HostLock("prod", "me"), hosts.clock):
            pass
    assert OTHER in told.value.what
    assert "for 41 s and is at step 3/9 'remove etcd-2'" in told.value.why
    assert hosts.owners == ["", OTHER, ""]


@pytest.mark.parametrize(("voters", "is_lost"), [("abc", True), ("a", False), ("", False)])
async def test_if_most_members_may_be_lost_the_message_names_recover_quorum(
    hosts: Hosts, voters: str, is_lost: bool
) -> None:
    """But not if the unreachable hosts are those of members that have not joined yet."""
    hosts.b.reachable = hosts.c.reachable = False
    with pytest.raises(Refused, match="quorum of the hosts") as told:
        async with locked_hosts(
            hosts.cluster_hosts, HostLock("prod", "me"), hosts.clock, voters=frozenset(voters)
        ):
            pass
    assert told.value.remedy.endswith("etcdpilot recover quorum --lost b --lost c") is is_lost
    assert ("b, c did not join the cluster" in told.value.remedy) is (voters == "a")


async def test_the_suggestion_repeats_members_already_named_as_lost(
    hosts: Hosts,
) -> None:
    hosts.b.reachable = hosts.c.reachable = False
    with pytest.raises(Refused) as told:
        lost, voters = frozenset("b"), frozenset("abc")
        async with locked_hosts(
            hosts.cluster_hosts, HostLock("prod", "me"), hosts.clock, lost, voters=voters
        ):
            pass
    assert told.value.remedy.endswith("etcdpilot recover quorum --lost b --lost c")


# The engine


def test_a_command_that_lost_its_lock_does_not_plan_again() -> None:
    """If only the cluster had changed, the command would plan again."""
    three = Membership.of(a=MemberState.VOTING, b=MemberState.VOTING, c=MemberState.VOTING)
    plan = Plan("prod", three, tuple(planned_steps((RemoveMember("c", "c", "it left"),), three)))

    class Overtaken(SimulatedExecutor):
        async def confirm_lock(self, progress: Progress, *, first_start: bool) -> None:
            assert str(progress) == "step 1/1 'remove c (c)'"
            raise LockLost("Lost.", why="Another one took over.")

    context = Overtaken(three)
    context.dies("b")
    events: list[Event] = []

    async def run() -> None:
        async for event in carry_out(plan, context):
            events.append(event)

    with pytest.raises(LockLost):
        asyncio.run(run())
    assert len(events) == 1 and context.taken == []
    assert [event for event, _ in context.notes] == ["stopped"]


# The scripts themselves


@pytest.fixture
def sh(tmp_path: Path) -> Callable[..., LockState]:
    """A function that runs a lock script with its files below `tmp_path`."""
    if (
        shutil.which("stat") is None
        or b"GNU" not in subprocess.run(["stat", "--version"], capture_output=True).stdout
    ):
        pytest.skip("the scripts are for Linux hosts")

    def run(script: str, *arguments: str) -> LockState:
        script = script.replace("/run/etcdpilot", str(tmp_path))
        script = script.replace("/var/lib/etcdpilot", str(tmp_path / "lib"))
        done = subprocess.run(
            ["sh", "-c", script, "sh", "prod", *arguments], capture_output=True, check=True
        )
        return lock_state(done.stdout or b"free", "a")

    return run


def test_the_lock_on_a_host_can_be_taken_renewed_taken_over_and_released(
    sh: Callable[..., LockState], tmp_path: Path
) -> None:
    assert sh(RENEW, "me", "") == Free()
    assert sh(ACQUIRE, "me", "30") == Ours()
    assert sh(RENEW, "me", REMOVING.line) == Ours()
    held = sh(ACQUIRE, OTHER, "30")
    assert isinstance(held, HeldBy) and replace(held.holder, silent=0) == Holder("me", 0, REMOVING)
    subprocess.run(["touch", "-d", "-41 seconds", tmp_path / "prod.lock" / "owner"], check=True)
    taken = sh(ACQUIRE, OTHER, "30")
    assert isinstance(taken, Ours) and taken.before is not None
    assert 41 <= taken.before.silent < 60 and taken.before.progress == REMOVING
    held = sh(RENEW, "me", REMOVING.line)
    assert isinstance(held, HeldBy) and held.holder.owner == OTHER and held.holder.progress is None
    sh(RELEASE, "me")
    assert sh(RENEW, OTHER, "") == Ours()
    sh(RELEASE, OTHER)
    assert list(tmp_path.iterdir()) == []


def test_a_host_without_space_for_a_lock_can_be_locked_later(
    sh: Callable[..., LockState], tmp_path: Path
) -> None:
    with pytest.raises(subprocess.CalledProcessError):
        sh("printf() { return 1; }\n" + ACQUIRE, "me", "30")
    assert sh(ACQUIRE, "me", "30") == Ours()


def test_a_host_can_be_locked_under_two_names_at_once(
    sh: Callable[..., LockState], tmp_path: Path
) -> None:
    """After a member was renamed in the cluster file. The second script starts at the worst moment:
    when the first one writes the owner."""
    acquire = ACQUIRE.replace("/run/etcdpilot", str(tmp_path))
    (tmp_path / "second").write_text(acquire)
    second = (
        f'printf() {{ sh {tmp_path}/second prod me 30 >{tmp_path}/said; command printf "$@"; }}\n'
    )
    assert sh(second + ACQUIRE, "me", "30") == Ours()
    assert (tmp_path / "said").read_text() == "ours\n"


def test_a_former_controller_cannot_take_the_lock_again(
    sh: Callable[..., LockState], tmp_path: Path
) -> None:
    first, second = Controller().line("c1"), Controller(1, "ab", "h2, since noon").line("c1")
    third = Controller(1, "cd", "h3").line("c1")
    assert sh(ACQUIRE, "me", "30", first) == Ours()
    assert isinstance(sh(ACQUIRE, OTHER, "30", second), HeldBy)  # it must wait, and is recorded
    assert sh(ACQUIRE, "me", "30", first) == Superseded("h2, since noon")
    sh(RELEASE, "me")
    assert sh(ACQUIRE, "me", "30", third) == Superseded("h2, since noon")
    assert sh(ACQUIRE, OTHER, "30", second) == Ours()
    sh(RELEASE, OTHER)
    assert sh(ACQUIRE, "me", "30", Controller().line("another")) == Ours()
    noted = (tmp_path / "lib" / "prod.controller").read_text()
    for line in (first, second, third, Controller().line("another")):
        assert is_superseded(noted, line) == (line in (first, third))


@pytest.mark.parametrize(("seconds_of_a_round", "is_kept"), [(5, True), (STALE_SECONDS + 1, False)])
async def test_the_lock_stays_fresh_while_a_login_times_out_unless_the_controller_is_suspended(
    monkeypatch, seconds_of_a_round, is_kept
):
    hosts = Hosts()

    async def time_out(*_, **__):
        """Let time pass in rounds, and after each give the controller its chance to renew."""
        for _ in range(STALE_SECONDS // seconds_of_a_round + 2):
            hosts.clock.running += seconds_of_a_round
            asked = hosts.b.asked
            for _ in range(20):
                await asyncio.sleep(0.002)
                if hosts.b.asked > asked + 1:
                    break
        raise HostFailed("c", "The host does not answer.")

    monkeypatch.setattr("etcdpilot.applying.host_lock.RENEW_SECONDS", 0.001)
    monkeypatch.setattr(hosts.c, "acquire", time_out)
    hosts.c.reachable = False
    held = await hosts.locked()
    assert hosts.owners == ["me", "me", ""]
    with nullcontext() if is_kept else pytest.raises(LockLost):
        await held.confirm()
