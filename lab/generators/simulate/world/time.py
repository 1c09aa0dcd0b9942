"""Virtual time, and an event loop that skips every wait."""

import asyncio
import signal
import socket
from collections import deque
from concurrent.futures import Future
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from ipaddress import ip_address

EPOCH = datetime(2030, 1, 7, 2, tzinfo=UTC).timestamp()
LONGEST_COMMAND, UNTIL_STOPPED = 3600.0, 8.0  # seconds


class Endless(BaseException):
    """A command does not end. Not an Exception, which etcdpilot would catch."""


@contextmanager
def outside_of_loop():
    """Let another loop run in this thread, while the present one and its task stand still."""
    loop = asyncio._get_running_loop()
    task = loop and asyncio.current_task()
    if task:
        asyncio._leave_task(loop, task)
    asyncio._set_running_loop(None)
    try:
        yield
    finally:
        asyncio._set_running_loop(loop)
        if task:
            asyncio._enter_task(loop, task)


class VirtualLoop(asyncio.BaseEventLoop):
    """Has no sockets and no threads. `world` has the time."""

    def __init__(self, world):
        super().__init__()
        self.world = world
        self.end = world.seconds + LONGEST_COMMAND
        self.jobs = deque()
        self._selector = self
        self._clock_resolution = 1e-6  # after a year, a float has no nanoseconds left

    def time(self):
        return self.world.seconds

    def select(self, timeout):
        """The loop calls this to wait."""
        if timeout == 0:
            return ()
        if self.jobs:
            self.run_job(*self.jobs.popleft())
        elif timeout is None or self.time() > self.end:
            self.end += LONGEST_COMMAND  # for the clean-up
            raise Endless("it waits for ever")
        else:
            self.world.pass_time(timeout)
        return ()

    async def getaddrinfo(self, host, port, **_):
        """Simulated hosts have only addresses."""
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (str(ip_address(host)), port))]

    def run_in_executor(self, executor, function, *arguments):
        """At once. A job that reads a snapshot while it arrives runs when no task can go on."""
        future = self.create_future()
        if getattr(function, "keywords", {}).get("arrival"):
            self.jobs.append((future, function, arguments))
        else:
            self.run_job(future, function, arguments)
        return future

    def run_job(self, future, function, arguments):
        if future.cancelled():
            return
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)

    def add_signal_handler(self, number, handler):
        """The user ends a command that would run for ever."""
        if number == signal.SIGTERM:
            self.call_later(UNTIL_STOPPED, handler)

    def _process_events(self, events):
        pass

    def _write_to_self(self):
        pass


class InlineSshThread:
    """Takes the place of the thread with the SSH connections. All its work is done at once."""

    def __init__(self, world):
        self.world = world

    def begin(self, work):
        outcome, loop = Future(), VirtualLoop(self.world)
        with outside_of_loop(), closing(loop):
            try:
                outcome.set_result(loop.run_until_complete(work))
            except Exception as error:
                outcome.set_exception(error)
        return outcome

    def stop(self):
        pass


class InlineThread:
    """Does its work in `start`."""

    def __init__(self, target, **_):
        self.start = target
