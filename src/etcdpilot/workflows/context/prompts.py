"""Asks the user while other tasks continue."""

from __future__ import annotations

import asyncio
import os
import termios
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

Answer = TypeVar("Answer")


async def ask_in_own_thread(ask: Callable[[], Answer]) -> Answer:
    """Ask in a thread, because the lock on the hosts must be renewed meanwhile.

    It is a daemon thread, so that Ctrl-C ends the program without an answer.
    """
    loop = asyncio.get_running_loop()
    answer: asyncio.Future[Answer] = loop.create_future()

    def settle(result: Answer | None, error: Exception | None) -> None:
        if answer.cancelled():
            return
        if error is not None:
            answer.set_exception(error)
        else:
            answer.set_result(result)  # type: ignore[arg-type]

    def wait() -> None:
        result, error = None, None
        try:
            result = ask()
        except Exception as raised:
            error = raised
        with suppress(RuntimeError):  # the program ended meanwhile
            loop.call_soon_threadsafe(settle, result, error)

    threading.Thread(target=wait, name="question", daemon=True).start()
    try:
        return await answer
    except asyncio.CancelledError:
        show_typing()
        raise


def show_typing() -> None:
    """After Ctrl-C at a question for a passphrase. Its thread ends before it can turn this on
    again."""
    with suppress(OSError, termios.error):
        # A process in the background would be stopped if it changed the terminal.
        if os.tcgetpgrp(0) == os.getpgrp():
            settings = termios.tcgetattr(0)
            settings[3] |= termios.ECHO
            termios.tcsetattr(0, termios.TCSADRAIN, settings)
