"""Asks the user while other tasks continue."""

import asyncio
import os
import termios
import threading
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future
from contextlib import asynccontextmanager, suppress
from typing import Any

RESOLUTION = 0.001  # seconds; a timer may fire this much too early
# When each shared question was answered, by `time.monotonic`. None while it is open.
ANSWERED_AT: dict[Future[Any], float | None] = {}


def begin_question[Answer](ask: Callable[[], Answer]) -> Future[Answer]:
    """Ask in a daemon thread, so that Ctrl-C ends the program without an answer."""
    answer: Future[Answer] = Future()
    answer.set_running_or_notify_cancel()

    def wait() -> None:
        try:
            answer.set_result(ask())
        except Exception as error:
            answer.set_exception(error)

    threading.Thread(target=wait, name="question", daemon=True).start()
    return answer


async def ask_in_own_thread[Answer](ask: Callable[[], Answer]) -> Answer:
    """Ask in a thread, because the lock on the hosts must be renewed meanwhile."""
    try:
        return await asyncio.wrap_future(begin_question(ask))
    except asyncio.CancelledError:
        show_typing()
        raise


def begin_shared_question[Answer](ask: Callable[[], Answer]) -> Future[Answer]:
    """Ask for several tasks. The question stays open if one of them is cancelled."""

    def note_time(answered: Future[Answer]) -> None:
        ANSWERED_AT[answered] = time.monotonic()

    answer = begin_question(ask)
    ANSWERED_AT[answer] = None
    answer.add_done_callback(note_time)
    return answer


def after_questions(show: Callable[[], object]) -> None:
    """Show something now, or once the open shared question is answered, which it would hide."""
    for question in tuple(ANSWERED_AT):
        if not question.done():
            question.add_done_callback(lambda _: after_questions(show))
            return
    show()


@asynccontextmanager
async def timeout_after_questions(seconds: float | None) -> AsyncIterator[Callable[[], None]]:
    """Work as `asyncio.timeout`, but start the time again after a shared question.

    A command's first script on a host needs this: it may wait for the password of sudo. The
    function that it yields also starts the time again.
    """
    loop = asyncio.get_running_loop()
    began = loop.time()
    timer: asyncio.TimerHandle | None

    def restart() -> None:
        nonlocal began
        began = loop.time()

    def expire_or_wait(seconds: float) -> None:
        nonlocal timer
        ages = [0 if at is None else time.monotonic() - at for at in tuple(ANSWERED_AT.values())]
        left = seconds - min([loop.time() - began, *ages])
        if left > RESOLUTION:
            timer = loop.call_later(left, expire_or_wait, seconds)
        else:
            limit.reschedule(loop.time())

    async with asyncio.timeout(None) as limit:
        timer = None if seconds is None else loop.call_later(seconds, expire_or_wait, seconds)
        try:
            yield restart
        finally:
            if timer is not None:
                timer.cancel()


def end_questions() -> None:
    """Restore the terminal if the program ends while a shared question is open."""
    if None in ANSWERED_AT.values():
        show_typing()


def show_typing() -> None:
    """After Ctrl-C at a question for a passphrase. Its thread ends before it can turn this on
    again."""
    with suppress(OSError, termios.error):
        # A process in the background would be stopped if it changed the terminal.
        if os.tcgetpgrp(0) == os.getpgrp():
            settings = termios.tcgetattr(0)
            settings[3] |= termios.ECHO
            termios.tcsetattr(0, termios.TCSADRAIN, settings)
