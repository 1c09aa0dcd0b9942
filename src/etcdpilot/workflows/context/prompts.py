"""Asks the user while other tasks continue."""

from __future__ import annotations

import asyncio
import os
import termios
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import TypeVar

Answer = TypeVar("Answer")


async def ask_in_own_thread(ask: Callable[[], Answer]) -> Answer:
    """Ask in a thread, because the lock on the hosts must be renewed meanwhile.

    It is a daemon thread, so that Ctrl-C ends the program without an answer.
    """
    answer: Future[Answer] = Future()
    answer.set_running_or_notify_cancel()

    def wait() -> None:
        try:
            answer.set_result(ask())
        except Exception as error:
            answer.set_exception(error)

    threading.Thread(target=wait, name="question", daemon=True).start()
    try:
        return await asyncio.wrap_future(answer)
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
