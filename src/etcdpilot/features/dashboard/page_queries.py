"""Asks a cluster for pages that show what is not known yet. A page waits only for a moment: if the
answer comes later, the page gets an event and asks again."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple, cast

from etcdpilot.console.error_output import unforeseen
from etcdpilot.model.errors import EtcdpilotError, HostFailed

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.news import News


PATIENCE_SECONDS = 0.15
KEPT_SECONDS = 1.0
LONGEST_SECONDS = 300.0  # a large backup is fetched and read
UNUSED_SECONDS = 900.0  # after which an answer is forgotten
MOST = 40


class ReadTime(NamedTuple):
    """Says when something was read, in seconds since 1970, and the cluster's revision by then.

    The revision is None for what does not depend on the keys."""

    at: float
    revision: int | None = None


@dataclass
class Asked:
    task: asyncio.Task[object]
    asked: float
    read: ReadTime
    answered: float = 0.0
    is_missed: bool = False  # a page was shown without the answer, and none with it
    earlier: Asked | None = None  # the answer before, while this one is on its way
    used: float = 0.0

    def is_old(self, least: float) -> bool:
        """What took long to find out is kept longer."""
        if not self.answered:
            return False
        kept = max(least, 10 * (self.answered - self.asked))
        return time.monotonic() - self.answered > kept


@dataclass
class Questions:
    """Answers are remembered for a moment, for the page that asks again."""

    news: News
    _asked: dict[Hashable, Asked] = field(default_factory=dict)
    _running: set[asyncio.Task[object]] = field(default_factory=set)

    async def ask[Answer](
        self,
        what: Hashable,
        find_out: Callable[[], Awaitable[Answer]],
        *,
        is_update: bool = False,
        kept: float = KEPT_SECONDS,
        revision: int | None = None,
    ) -> tuple[Answer | EtcdpilotError | None, ReadTime]:
        """Return the answer, and when it was read. It is None if there is none yet, and the error
        if there is none to be had.

        A person gets no answer that a page has shown before. A page that updates itself gets the
        same answer for `kept` seconds, and after that until the next one is there."""
        known = self._asked.get(what)
        is_shown = known is not None and known.task.done() and not known.is_missed
        is_wanted_anew = is_shown and not is_update
        if known is None or is_wanted_anew or known.is_old(kept if is_update else KEPT_SECONDS):
            task, read = (
                asyncio.create_task(self._find_out(find_out)),
                ReadTime(time.time(), revision),
            )
            self._running.add(task)
            known = Asked(task, time.monotonic(), read, earlier=known if is_update else None)
            task.add_done_callback(lambda _, asked=known: self._note(asked))  # type: ignore[misc]
            self._asked[what] = known
        known.used = time.monotonic()
        self._forget()
        if known.earlier is None or not is_update:
            await asyncio.wait((known.task,), timeout=PATIENCE_SECONDS)
        known.is_missed = not known.task.done()
        if known.is_missed and is_update and known.earlier is not None:
            known = known.earlier
        answer = known.task.result() if known.task.done() else None
        return cast("Answer | EtcdpilotError | None", answer), known.read

    def answer_to(self, what: Hashable) -> object:
        """The one that pages have got last, however old; None if there is none."""
        known = self._asked.get(what)
        return known.task.result() if known is not None and known.task.done() else None

    def forget_all(self) -> None:
        """After something was changed. Answers on their way may be older than the change."""
        self._asked.clear()

    async def _find_out(self, find_out: Callable[[], Awaitable[object]]) -> object:
        try:
            async with asyncio.timeout(LONGEST_SECONDS):
                return await find_out()
        except TimeoutError:
            return HostFailed("", f"There was no answer within {LONGEST_SECONDS:.0f} s.")
        except Exception as error:
            return unforeseen(error)

    def _note(self, asked: Asked) -> None:
        self._running.discard(asked.task)
        asked.answered, asked.earlier = time.monotonic(), None
        if asked.is_missed:
            self.news.tell()

    def _forget(self) -> None:
        by_use = sorted(self._asked.items(), key=lambda each: -each[1].used)
        for place, (what, asked) in enumerate(by_use):
            is_unused = place >= MOST or time.monotonic() - asked.used > UNUSED_SECONDS
            if asked.answered and is_unused:
                del self._asked[what]
