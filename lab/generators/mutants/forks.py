"""Runs tests in a fork of this process, and watches their time from outside."""

from __future__ import annotations

import os
import signal
import time
import traceback
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum
from multiprocessing.connection import Connection, Pipe

# A test hangs if it needs so many seconds, and in addition so many times its usual duration.
HANG_SECONDS, HANG_FACTOR = 10, 20


class Outcome(Enum):
    FAILED = "a test fails"
    HUNG = "a test hangs"
    PASSED = "all tests that execute it pass"
    OUT_OF_TIME = "no test has failed within the time limit"
    NOT_EXECUTED = "no test executes it"


@dataclass(frozen=True)
class Verdict:
    outcome: Outcome
    test: str = ""

    @property
    def is_kill(self) -> bool:
        return self.outcome in (Outcome.FAILED, Outcome.HUNG)


@contextmanager
def forked(produce: Callable[[], Iterable[object]]) -> Iterator[Connection]:
    """Receive what `produce` yields in a fork. In the end, kill the fork and its children."""
    receiver, sender = Pipe(duplex=False)
    child = os.fork()
    if child == 0:
        try:
            os.setpgid(0, 0)
            for message in produce():
                sender.send(message)
        except Exception:
            traceback.print_exc()
        finally:
            os._exit(0)
    os.setpgid(child, child)
    sender.close()
    try:
        yield receiver
    finally:
        os.killpg(child, signal.SIGKILL)
        os.waitpid(child, 0)
        receiver.close()


def await_verdict(failures: Connection, tests: Mapping[str, float], seconds: float) -> Verdict:
    """Read whether each test has failed. `tests` has their usual durations, in the same order."""
    deadline = time.monotonic() + seconds
    for test, usual in tests.items():
        left, patience = deadline - time.monotonic(), HANG_SECONDS + HANG_FACTOR * usual
        if left <= 0 or not failures.poll(min(left, patience)):
            return Verdict(Outcome.HUNG if patience < left else Outcome.OUT_OF_TIME, test)
        if failures.recv():
            return Verdict(Outcome.FAILED, test)
    return Verdict(Outcome.PASSED if tests else Outcome.NOT_EXECUTED)
