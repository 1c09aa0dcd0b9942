"""Types a command into the real command line, in this process, and kills it at a given moment."""

import asyncio
import contextvars
import io
import os
import sys
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass
from itertools import pairwise

from etcdpilot.cli.main import run_command
from tests.simulation import folder
from tests.simulation.world.world import Controller

KILLED = -9
CLUSTER = "prod"
TYPING_SECONDS = 2.0


@dataclass(frozen=True)
class Result:
    words: tuple[str, ...]
    code: int
    text: str  # stdout and stderr
    out: str = ""


class Keyboard:
    """The user agrees to every question."""

    def __init__(self, screen):
        self.screen = screen

    def isatty(self):
        return True

    def readline(self):
        question = self.screen.getvalue().rpartition("\n")[2]
        answer = CLUSTER if "name of the cluster" in question else "y"
        if "address of the host" in question:
            answer = next(x for option, x in pairwise(sys.argv) if option.endswith("-host"))
        self.screen.write(f"{answer}\n")
        return f"{answer}\n"


class Screen(io.StringIO):
    """Calls `between_steps` whenever a step is shown as done."""

    encoding = "utf-8"

    def __init__(self, between_steps):
        super().__init__()
        self.between_steps = between_steps

    def write(self, text):
        count = super().write(text)
        if text.startswith("✓ ["):
            self.between_steps()
        return count


class Stdout(io.StringIO):
    encoding = "utf-8"

    def __init__(self, screen):
        super().__init__()
        self.screen = screen

    def write(self, text):
        super().write(text)
        return self.screen.write(text)


class Command(Controller):
    """A killed process cannot clean up, but this one does. So the world ignores it from the moment
    of its death, and its files are put back as they were then."""

    def __init__(self, stage, home, killed_at, between_steps):
        """`killed_at`: the number of a moment, or the beginning of the last finished step."""
        self.stage, self.home, self.killed_at, self.moments = stage, home, killed_at, 0
        self.screen, self.task = Screen(lambda: self.is_dead or between_steps()), None

    def moment(self):
        self.moments += 1
        is_named = isinstance(self.killed_at, str)
        is_due = (
            f"] {self.killed_at}" in self.screen.getvalue()
            if is_named
            else self.moments == self.killed_at
        )
        if is_due and not self.is_dead:
            self.is_dead = True
            self.last_files, self.last_text = folder.copy_of(self.home), self.screen.getvalue()
            if self.task is not None:
                self.task.cancel()

    def time_moved(self):
        self.stage.set_wall_clock()

    async def supervise(self, coroutine):
        """Each `asyncio.run` of the command goes through this."""
        if self.is_dead:
            coroutine.close()
            raise asyncio.CancelledError
        self.task = asyncio.current_task()
        try:
            return await coroutine
        finally:
            self.task = None

    def run(self, words):
        world, before = self.stage.world, (sys.argv, sys.stdin)
        sys.argv, sys.stdin = ["etcdpilot", *words], Keyboard(self.screen)
        world.pass_time(TYPING_SECONDS)
        world.controller, world.changed_at = self, world.seconds
        self.stage.set_wall_clock()
        out = Stdout(self.screen)
        try:
            with redirect_stdout(out), redirect_stderr(self.screen):
                code = contextvars.Context().run(run_command)
        except asyncio.CancelledError:
            if not self.is_dead:
                raise
        finally:
            (sys.argv, sys.stdin), world.controller = before, Controller()
        if not self.is_dead:
            return Result(words, code, self.screen.getvalue(), out.getvalue())
        directory = os.getcwd()
        folder.put_back(self.home, self.last_files)
        os.chdir(directory)
        return Result(words, KILLED, self.last_text)
