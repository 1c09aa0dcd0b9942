"""Clocks: one for dates, one for waits, and one for locks, which also runs while the machine
sleeps."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from typing import Protocol

from etcdpilot.libs.countdown import waiting_up_to
from etcdpilot.model.errors import EtcdpilotError

# On Linux CLOCK_MONOTONIC stops while the machine sleeps. On macOS it runs on, and is the only one.
SLEEPING_TOO = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


class Clock(Protocol):
    def now(self) -> datetime: ...
    def monotonic(self) -> float: ...
    def since_boot(self) -> float: ...
    async def sleep(self, seconds: float) -> None: ...


class SystemClock:
    def now(self) -> datetime:
        return datetime.now(UTC)

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()

    def since_boot(self) -> float:
        return time.clock_gettime(SLEEPING_TOO)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


async def until(
    check: Callable[[], Awaitable[str]],
    clock: Clock,
    seconds: float,
    *,
    late: Callable[[str], EtcdpilotError] | None = None,
    passing: tuple[type[EtcdpilotError], ...] = (),
    pause: float = 0.1,
    more: Callable[[], Awaitable[float]] | None = None,
    show: Callable[[str], None] = lambda missing: None,
) -> None:
    """Call `check` until it returns an empty text. Each text, which says what is missing, is
    passed to `show`.

    Errors of the types in `passing` mean "not yet". After `seconds`, the last such error is raised,
    or the error that `late` makes from the last text. Without either, the wait just ends.
    `more` is asked once, after `seconds`, how many further seconds the size of the data justifies.
    """
    end = clock.monotonic() + seconds
    while True:
        failed: EtcdpilotError | None = None
        try:
            with waiting_up_to(end - clock.monotonic()):
                missing = await check()
        except passing as error:
            failed, missing = error, error.why or error.what
        if not missing:
            return
        if clock.monotonic() > end and more is not None:
            end, more = end + await more(), None
        if clock.monotonic() > end:
            if failed is None and late is not None:
                failed = late(missing)
            if failed is not None:
                raise failed
            return
        with waiting_up_to(end - clock.monotonic()):
            show(missing)
            await clock.sleep(pause)
