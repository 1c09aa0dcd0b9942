"""Types a command into the real command line, in this process, and kills it at a given moment."""

import asyncio
import contextvars
import io
import os
import sys
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, field
from itertools import pairwise

from etcdpilot.cli.main import run_command
from lab.generators.simulate import folder
from lab.generators.simulate.documents import Documents
from lab.generators.simulate.world.world import Controller

KILLED = -9
CLUSTER = "prod"
TYPING_SECONDS = 2.0


@dataclass(frozen=True)
class Result:
    words: tuple[str, ...]
    code: int
    text: str  # stdout and stderr
    out: str = ""
    documents: Documents = field(default_factory=Documents)

    @property
    def error(self):
        """The JSON of the error that has ended the command; empty without one."""
        return next((each for each in self.documents.problems if "exit_code" in each), {})

    def events(self, name):
        return [each for each in self.documents.events if each["event"] == name]


class Keyboard:
    """The user agrees to every question."""

    def __init__(self, screen):
        self.screen = screen

    def isatty(self):
        return sys.argv[1:2] != ["repair"]  # it gets its answers as options

    def readline(self):
        question = self.screen.getvalue().rpartition("\n")[2]
        answer = CLUSTER if "name of the cluster" in question else "y"
        if "address of the host" in question:
            answer = next(x for option, x in pairwise(sys.argv) if option.endswith("-host"))
        self.screen.write(f"{answer}\n")
        return f"{answer}\n"


class Screen(io.StringIO):
    encoding = "utf-8"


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
        """`killed_at`: the number of a moment, the beginning of the last finished step, or a
        function that tells whether the moment has come."""
        self.stage, self.home, self.killed_at, self.moments = stage, home, killed_at, 0
        self.screen, self.task = Screen(), None
        self.between_steps = between_steps
        self.documents = Documents()
        self.planned_steps = 0
        self.has_passed_last_step = False

    def record(self, kind, document):
        if self.is_dead:
            return
        self.documents.add(kind, document)
        match document:
            case {"event": "planned", "steps": steps}:
                self.planned_steps = steps
            case {"event": "done", "number": number} if number <= self.planned_steps:
                if isinstance(self.killed_at, str | tuple):
                    self.has_passed_last_step |= document["title"].startswith(self.killed_at)
                self.between_steps()

    def moment(self):
        self.moments += 1
        is_due = self.has_passed_last_step or self.moments == self.killed_at
        is_due = is_due or (callable(self.killed_at) and self.killed_at())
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
            return Result(words, code, self.screen.getvalue(), out.getvalue(), self.documents)
        directory = os.getcwd()
        folder.put_back(self.home, self.last_files)
        os.chdir(directory)
        return Result(words, KILLED, self.last_text, documents=self.documents)
