"""--timeout: ends a command as Ctrl-C does.

Nobody is there when it expires. So it interrupts no step of a change, and a change stops only where
the cluster works as well as before.
"""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.steps.step_facts import Trait

if TYPE_CHECKING:
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.model.steps.steps import Step

AFTER_STEPS = 60.0  # seconds to check and record what the steps have done
TO_CLEAN_UP = 20.0  # seconds after the interruption


class TimedOut(EtcdpilotError):
    """The exit code is that of the program `timeout`."""

    exit_code = 124
    left: tuple[Step, ...] = ()  # of the plan, if it has stopped between two steps


class TimeLimit:
    """Of this process. Without `running`, it does nothing."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._seconds = self._expires = self._interrupts = 0.0
        self._changes = 0

    @contextmanager
    def running(
        self, seconds: float, expired: Callable[[TimedOut], None], give_up: Callable[[], None]
    ) -> Iterator[None]:
        """Another thread calls `expired` before it interrupts the main one, and `give_up` if that
        does not end."""
        self._seconds = seconds
        self._expires = self._interrupts = time.monotonic() + seconds
        if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # as for `COMMAND &` in a script
            signal.signal(signal.SIGINT, signal.default_int_handler)
        threading.Thread(target=self._watch, args=(expired, give_up), daemon=True).start()
        try:
            yield
        finally:
            with self._changed:
                self._seconds = 0.0
                self._changed.notify_all()

    def _watch(self, expired: Callable[[TimedOut], None], give_up: Callable[[], None]) -> None:
        with self._changed:
            while self._seconds and (self._changes or time.monotonic() < self._interrupts):
                self._changed.wait(None if self._changes else self._interrupts - time.monotonic())
            if not self._seconds:
                return
            expired(self._error())
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
            if not self._changed.wait_for(lambda: not self._seconds, TO_CLEAN_UP):
                give_up()

    @contextmanager
    def postponed(self) -> Iterator[None]:
        """While steps are carried out."""
        with self._changed:
            self._changes += 1
        try:
            yield
        finally:
            with self._changed:
                self._changes -= 1
                self._interrupts = max(self._interrupts, time.monotonic() + AFTER_STEPS)
                self._changed.notify_all()

    def require_time(self, plan: Plan, done: int) -> None:
        if self._seconds and time.monotonic() > self._expires and may_pause(plan, done):
            error = self._error(f"It has stopped after step {done} of {len(plan.steps)}.")
            error.left = tuple(each.step for each in plan.steps[done:])
            raise error

    def _error(self, why: str = "") -> TimedOut:
        return TimedOut(
            f"The command did not finish within --timeout {self._seconds:g}s.",
            why=why,
            remedy="To continue, run the same command again, if necessary with more time.",
        )


def may_pause(plan: Plan, done: int) -> bool:
    """Only when a member has restarted, joined or left. The steps before that, such as checks and
    snapshots, are repeated, so a run that stopped there would get no further. And not while a
    member is stopped for the plan, or something else that a later step resumes."""
    last, left = plan.steps[done - 1], plan.steps[done:]
    now = last.leaves.quorum
    if Trait.RESTARTS not in last.step.traits and now.voters == last.relies_on.quorum.voters:
        return False
    if not left or any(Trait.AFTER_FAILURE in each.step.traits for each in left):
        return False
    return now.holds and now.answering >= plan.start.quorum.answering


TIME_LIMIT = TimeLimit()
