"""The lock on a cluster: held on a majority of its hosts, renewed while a command works, and
confirmed before each change.

Why no two controllers change a cluster at the same time:

- A lock can be taken over if it was not renewed for STALE_SECONDS. That needs a majority of the
  hosts, so at least one of them also had the lock of the first command.
- Before each step, and right before each call that changes something through etcd's API, `confirm`
  asks the hosts. It returns only if a majority still has our lock, and renews it. So no other
  command can take over within the next STALE_SECONDS. etcd carries out a call, or refuses it,
  within 7 s.
- Scripts on a host check the lock there when they begin. A host that another controller could not
  reach still has our lock; so `require` also wants a confirmation by the majority that is younger
  than FRESH_SECONDS.
- A command that was suspended notices it by its clocks, or from the hosts if the clocks were
  stopped, too (a paused virtual machine). After more than STALE_SECONDS it stops, even if no other
  command has taken over.
- A host that has restarted has no lock. It gets it back only after a round in which a majority of
  the hosts still had it, and it is counted from the next such round on.

What is left: a controller that is suspended for half a minute between the answer of the hosts and
its very next instruction, which sends the call. etcd has no way to make a membership change depend
on a lock.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress

from msgspec import Struct

from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.lock_on_host import STALE_SECONDS, HostLock
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.errors import Busy, HostFailed, LockLost, NotInCharge, Refused
from etcdpilot.model.state.locks import (
    CONTINUE,
    STOPPED,
    UNCONFIRMED,
    Free,
    HeldBy,
    Holder,
    LockState,
    Ours,
    Progress,
    Superseded,
    duration,
)
from etcdpilot.model.state.member_state import majority
from etcdpilot.observing.clock import Clock
from etcdpilot.state.store import busy

RECOVER = Command("recover quorum", again=True)
# Another command may have done this one's work, or the opposite.
LOOK_FIRST = Remedy("To see what the cluster file still asks for:", Command("plan"), CONTINUE)
DESTROY = Command("destroy", again=True)
RENEW_SECONDS = 5.0
# a change on a host may begin so long after a confirmation: half of the time until it is stale
FRESH_SECONDS = 15.0
# for a busy host; what is left until the lock is stale is more than etcd needs for a request
ANSWER_SECONDS = 15.0


class Moment(Struct, frozen=True):
    """The same moment by two clocks: one that also runs while the machine sleeps, and the
    wall's."""

    running: float
    wall: float

    @classmethod
    def now(cls, clock: Clock) -> Moment:
        return cls(clock.since_boot(), clock.now().timestamp())

    def seconds_until(self, later: Moment) -> float:
        """By the clock that has gone further: either of them may have stood still, or was set
        back."""
        return max(later.running - self.running, later.wall - self.wall)


class HeldLock:
    """A lock on a cluster while a command holds it, wherever it is kept. Its methods raise LockLost
    if another command may have taken it over."""

    before: Holder | None = None  # who held it and had stopped
    taken_over: Holder | None = None  # the same, while the journal has yet to say so

    async def confirm(self) -> None:
        """Ask whoever keeps it. A lock of the kernel needs no question."""

    async def require(self) -> None:
        await self.confirm()

    async def begin(self, progress: Progress, *, first_start: bool = False) -> None:
        await self.confirm()

    def end(self) -> None:
        """Note that no step is under way."""


class ClusterLock(HeldLock):
    """The lock as one command holds it.

    `names` are the members whose hosts count for a majority. Other former members are locked too,
    as far as they can be reached: what is done there is fenced like everything else. `voters` are
    the recorded members of the cluster, `without` those whose machines are gone. `way_out` is
    suggested if most of them may be.
    """

    def __init__(
        self,
        hosts: ClusterHosts,
        lock: HostLock,
        names: tuple[str, ...],
        clock: Clock,
        *,
        voters: frozenset[str] = frozenset(),
        without: frozenset[str] = frozenset(),
        expires: bool = True,
        way_out: Command = RECOVER,
    ) -> None:
        leaving = (x.name for x in hosts.wanted.former if x.name not in {*names, *without})
        self.names, self.all_names = names, (*names, *leaving)
        self._hosts, self._clock, self._expires = hosts, clock, expires
        self._voters, self._without, self._way_out = voters, without, way_out
        self._lock = HostLock(lock.cluster, lock.owner, self.require, controller=lock.controller)
        self._confirmed = Moment.now(clock)
        self._restarted: set[str] = set()  # hosts that have no lock any more
        self._returned: set[str] = set()  # those that got it back, and do not count yet
        self._lost: LockLost | None = None
        self._asking: set[asyncio.Task[LockState | None]] = set()
        self._round = asyncio.Lock()  # what a round has proved is what the next one begins with

    @property
    def majority(self) -> int:
        return majority(len(self.names))

    async def acquire(self, now: Moment) -> None:
        """Take the lock on all hosts that can be reached. Refused if another command holds it, or
        without a majority."""
        self._confirmed = now
        answers = await self._acquire_on_all()
        refuse_if_held(answers, self._clock, expires=self._expires)
        # without any host it is for the plan to say what that means; `confirm` lets nothing be
        # changed
        if answers:
            self._refuse_without_majority(answers)
        stopped = [
            answer.before
            for answer in answers.values()
            if isinstance(answer, Ours) and answer.before is not None
        ]
        self.before = max(stopped, key=how_far, default=None)

    async def confirm(self) -> None:
        """Ask all hosts whether the lock is still ours, and renew it. LockLost if a majority does
        not say so."""
        async with self._round:
            await self._confirm()

    async def require(self) -> None:
        """The same, but at no cost when the hosts have confirmed it a moment ago."""
        if self._lost is not None or self._silent_for(Moment.now(self._clock)) > FRESH_SECONDS:
            await self.confirm()

    async def begin(self, progress: Progress, *, first_start: bool = False) -> None:
        """Confirm the lock before a step, which is noted on the hosts for other controllers.

        While no member exists yet, no call to etcd depends on it, and the scripts of the step check
        the lock on each host and note the step themselves: then this takes no time.
        """
        self._lock.progress = progress
        await (self.require() if first_start and self._expires else self.confirm())

    def end(self) -> None:
        self._lock.progress = None

    async def renew_for_ever(self) -> None:
        """Renew it on all hosts until this is cancelled. After a loss, `require` raises."""
        while True:
            await self._clock.sleep(RENEW_SECONDS)
            try:
                await self.confirm()
            except LockLost:
                if self._lost is not None:
                    return

    async def release(self) -> None:
        """On all hosts, also those whose answer was lost. It is left alone where another command
        has it."""
        await cancel_all(*self._asking)
        await asyncio.gather(*(self._release_on(name) for name in self.all_names))

    async def _confirm(self) -> None:
        if self._lost is not None:
            raise self._lost
        asked = Moment.now(self._clock)
        silent = self._silent_for(asked)
        answers = await self._ask()
        holders = [answer.holder for answer in answers.values() if isinstance(answer, HeldBy)]
        free = [name for name, answer in answers.items() if isinstance(answer, Free)]
        ours = [name for name, answer in answers.items() if isinstance(answer, Ours)]
        if self._expires and silent > STALE_SECONDS:
            self._lost = suspended(silent, holders, nobody=self._prove(answers))
            raise self._lost
        if self._prove(answers):
            self._confirmed = asked
            self._returned.clear()
            await self._give_back()
            return
        if len(answers) - len(set(ours) - self._returned) > len(self.names) - self.majority:
            self._lost = taken(holders, free)
            raise self._lost
        raise unconfirmed([name for name in self.names if name not in answers])

    def _silent_for(self, now: Moment) -> float:
        return self._confirmed.seconds_until(now)

    def _prove(self, answers: Mapping[str, LockState]) -> bool:
        """Whether a majority has our lock, without those that got it back a moment ago."""
        ours = {name for name, answer in answers.items() if isinstance(answer, Ours)}
        return len(ours - self._returned) >= self.majority

    async def _ask(self) -> dict[str, LockState]:
        """What the hosts of `names` say, until a majority has confirmed the lock. The others may
        answer later."""
        waiting = {asyncio.create_task(self._renew_on(name), name=name) for name in self.all_names}
        self._asking |= waiting
        for task in waiting:
            task.add_done_callback(self._asking.discard)
        answers: dict[str, LockState] = {}
        while waiting and not self._prove(answers):
            done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                answer = task.result()
                if answer is not None and task.get_name() in self.names:
                    answers[task.get_name()] = answer
        return answers

    async def _renew_on(self, name: str) -> LockState | None:
        """None without an answer. Tried twice: the first try may find that the connection has ended
        long ago."""
        with suppress(TimeoutError):
            async with asyncio.timeout(ANSWER_SECONDS):
                for _ in range(2):
                    with suppress(HostFailed):
                        answer = await (await self._hosts.host(name)).renew(self._lock)
                        if isinstance(answer, Free):
                            self._restarted.add(name)
                        return answer
        return None

    async def _acquire_on_all(self) -> dict[str, LockState]:
        """Return the answer of each host that gives one, and keep the lock fresh meanwhile.

        The login to a host that drops all packets can take longer than the lock lasts.
        """
        tasks = {name: asyncio.create_task(self._acquire_on(name)) for name in self.all_names}
        waiting = set(tasks.values())
        answers: dict[str, LockState] = {}
        try:
            while waiting:
                _, waiting = await asyncio.wait(waiting, timeout=RENEW_SECONDS)
                results = {name: task.result() for name, task in tasks.items() if task.done()}
                answers = {name: each for name, each in results.items() if each is not None}
                if waiting:
                    await self._renew_taken(answers)
        finally:
            await cancel_all(*tasks.values())
        return answers

    async def _renew_taken(self, answers: Mapping[str, LockState]) -> None:
        """Renew the lock on the hosts that have given it. A majority of them confirms it."""
        asked = Moment.now(self._clock)
        if self._silent_for(asked) > STALE_SECONDS:
            return  # `confirm` reports it
        holding = [name for name, answer in answers.items() if isinstance(answer, Ours)]
        renewals = await asyncio.gather(*map(self._renew_on, holding))
        renewed = {}
        for name, answer in zip(holding, renewals, strict=True):
            if answer is not None and name in self.names:
                renewed[name] = answer
        if self._prove(renewed):
            self._confirmed = asked

    async def _acquire_on(self, name: str, *, take_over: bool = True) -> LockState | None:
        try:
            return await (await self._hosts.host(name)).acquire(self._lock, take_over=take_over)
        except HostFailed:
            return None

    async def _release_on(self, name: str) -> None:
        with suppress(HostFailed):  # it expires by itself
            await (await self._hosts.host(name)).release(self._lock)

    async def _give_back(self) -> None:
        """To hosts that have restarted; a majority of the others has just answered that the lock is
        still ours."""
        restarted, self._restarted = self._restarted, set()
        for name in restarted:
            if isinstance(await self._acquire_on(name, take_over=False), Ours):
                self._returned.add(name)

    def _refuse_without_majority(self, answers: Mapping[str, LockState]) -> None:
        missing = [name for name in self.names if name not in answers]
        taken = len(self.names) - len(missing)
        if taken >= self.majority:
            return
        raise Refused(
            "The lock could not be taken on a quorum of the hosts.",
            why=f"This command could lock only {taken} of {len(self.names)} hosts. Could not reach the hosts of: "
            f"{', '.join(missing)}.",
            remedy="Start those hosts, then run this again." + self._way_without(missing),
            code="I18",
        ).with_facts(not_joined=missing if self._are_newcomers(missing) else [])

    def _are_newcomers(self, missing: list[str]) -> bool:
        """Tell whether only the hosts of members that do not vote yet are missing."""
        return bool(self._voters) and not self._voters & {*missing, *self._without}

    def _way_without(self, missing: list[str]) -> Advice:
        """How to go on if these machines never come back, where the cluster has no quorum without
        them."""
        gone = {*missing, *self._without}
        if self._way_out == DESTROY:
            return Remedy(
                "\nIf their machines are gone for good, go on destroying the cluster without them:",
                DESTROY.option("--lost", *sorted(gone)),
            )
        if self._are_newcomers(missing):
            return Remedy(
                f"\n{', '.join(missing)} did not join the cluster yet, and can also be removed from the cluster file.",
                "Or give each one another host:",
                Command("member replace {} HOST", missing[0]),
                edits=[SpecEdit("", None, name, is_guess=True) for name in missing],
            )
        if not self._voters or len(self._voters - gone) >= majority(len(self._voters)):
            return ""
        return Remedy(
            "\nIf their machines are gone for good, rebuild the cluster without them:",
            self._way_out.option("--lost", *sorted(gone)),
        )


@asynccontextmanager
async def locked_hosts(
    hosts: ClusterHosts,
    lock: HostLock,
    clock: Clock,
    without: frozenset[str] = frozenset(),
    *,
    voters: frozenset[str] = frozenset(),
    expires: bool = True,
    way_out: Command = RECOVER,
) -> AsyncIterator[ClusterLock]:
    """Hold the lock while the block runs, and release it however the block ends. Refused names who
    holds it.

    Hosts that cannot be reached count as not held, so of two controllers on two sides of a
    partition at most one goes on. Members in `without` do not count at all: their machines are
    gone. `expires`: whether another controller may take the lock over while this one is suspended;
    not so on one machine, where the kernel keeps it.
    """
    counted = [member.name for member in hosts.wanted.members]
    counted += [x.name for x in hosts.wanted.former if x.name in voters]  # until they have left
    names = tuple(name for name in counted if name not in without)
    held = ClusterLock(
        hosts, lock, names, clock, voters=voters, without=without, expires=expires, way_out=way_out
    )
    renewing: asyncio.Task[None] | None = None
    try:
        await held.acquire(Moment.now(clock))
        renewing = asyncio.create_task(held.renew_for_ever())
        yield held
    finally:
        if renewing is not None:
            await cancel_all(renewing)
        await held.release()


def how_far(holder: Holder) -> tuple[int, int]:
    """Of what several hosts remember of one command, the latest."""
    return holder.progress.number if holder.progress else 0, -holder.silent


def refuse_if_held(answers: Mapping[str, LockState], clock: Clock, *, expires: bool) -> None:
    for answer in answers.values():
        if isinstance(answer, Superseded):
            raise NotInCharge(
                "This machine does not manage the cluster any more.",
                why=f"Another machine has taken over: {answer.by}.",
                remedy=Remedy(
                    "Run commands there. To manage the cluster from here again:",
                    Command("state take-over"),
                ),
            )
    for name, answer in answers.items():
        if isinstance(answer, HeldBy):
            raise held_by_another(answer.holder, f"the host of {name}", clock, expires=expires)


def held_by_another(holder: Holder, place: str, clock: Clock, *, expires: bool) -> Busy:
    killed = (
        f" If it was killed, its lock expires {STALE_SECONDS} s after its last renewal."
        if expires
        else ""
    )
    return busy(holder, f"the lock on {place}", clock.now(), killed)


def interrupted(holder: Holder) -> str:
    """`was interrupted 41 s ago during step 3/9 'remove etcd-2'`."""
    during = f" during {holder.progress}" if holder.progress else ""
    return f"was interrupted {duration(holder.silent)} ago{during}"


def suspended(seconds: float, holders: list[Holder], *, nobody: bool) -> LockLost:
    """After a gap in which another controller could have taken over, whether or not one has."""
    why = f"It could not renew the lock for {duration(seconds)}, for example because this machine was suspended."
    if holders:
        why += f" Another etcdpilot has taken over: {holders[0].owner}."
    elif nobody:
        return LockLost(STOPPED, why=why, remedy=CONTINUE)
    return LockLost(STOPPED, why=why, remedy=LOOK_FIRST)


def taken(holders: list[Holder], free: list[str]) -> LockLost:
    if holders:
        why = f"Another etcdpilot has taken over: {holders[0].owner}."
    else:
        why = f"The hosts of {', '.join(free)} are unlocked: they restarted, or another etcdpilot took over and finished."
    return LockLost(STOPPED, why=why, remedy=LOOK_FIRST)


def unconfirmed(silent: list[str]) -> LockLost:
    return LockLost(
        UNCONFIRMED,
        why=f"No answer from the hosts of: {', '.join(silent)}. Another etcdpilot may take over without them.",
        remedy="Start those hosts, then run the same command again: it continues from the current state.",
    )
