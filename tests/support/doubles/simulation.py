"""Carries out steps without hosts. Can lose the connection, or an answer, at any step."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.state.locks import Progress
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.steps import Step
from tests.support.doubles.clock import ManualClock


class LineCut(ClusterFailed):
    """The connection was lost. The step may have been carried out."""


@dataclass(kw_only=True)
class Simulation:
    """After `cut_after` steps, the connection is lost. With `response_lost`, the step at that
    moment is carried out, but its response is lost."""

    cut_after: int | None = None
    response_lost: bool = False
    # May raise an error. If it returns False, the step is carried out, but its answer is lost.
    before_step: Callable[[Step], bool] = lambda step: True
    watchers: list[Callable[[Step], None]] = field(default_factory=list)
    taken: list[Step] = field(default_factory=list)
    notes: list[tuple[str, str]] = field(default_factory=list)
    clock: ManualClock = field(default_factory=ManualClock)

    async def membership(self) -> Membership:
        raise NotImplementedError

    def do(self, step: Step) -> None:
        raise NotImplementedError

    async def execute(self, step: Step, show_wait=lambda awaited: None) -> None:
        is_cut = self.cut_after == len(self.taken)
        is_heard = self.before_step(step) and not is_cut
        if not is_cut or self.response_lost:
            for watcher in self.watchers:
                watcher(step)
            self.taken.append(step)
            self.do(step)
        if not is_heard:
            raise LineCut("The connection was lost.", remedy="Run it again.")
        show_wait("simulated")

    async def confirm_lock(self, progress: Progress, *, first_start: bool) -> None:
        """Nothing to confirm: no other command changes this cluster."""

    def note(self, event: str, step: Step, why: str = "") -> None:
        self.notes.append((event, str(step)))

    def mend(self) -> None:
        self.cut_after = None


@dataclass
class SimulatedExecutor(Simulation):
    """Only tracks the membership."""

    now: Membership

    async def membership(self) -> Membership:
        return self.now

    def dies(self, name: str) -> None:
        self.now = self.now.with_state(name, MemberState.DOWN)

    def do(self, step: Step) -> None:
        self.now = step.after(self.now)
