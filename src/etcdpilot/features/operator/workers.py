"""Gives each round a process of its own.

So a cluster that hangs or crashes its round holds up no other, memory is returned afterwards, and
nothing of one namespace, such as a password, is still there in the round of the next. A nursery
imports the modules once and then only forks. It has no threads and no connections, which would not
survive that.
"""

import asyncio
import gc
import json
import os
import pkgutil
import selectors
import signal
import sys
import traceback
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from copy import replace
from importlib import import_module
from typing import NoReturn

from msgspec.structs import asdict

from etcdpilot.etcd.transport.probe_deadlines import SCALE_VARIABLE
from etcdpilot.features.operator.agenda import RoundOrder, RoundResult
from etcdpilot.files.permissions import SAFE
from etcdpilot.model.spec.rollout_watch_time import WATCH_VARIABLE

# A spec must not get at the operator's own credentials, such as AWS_… or ETCDPILOT_PASSWORD.
NOT_INHERITED = ("AWS_", "AZURE_", "GOOGLE_", "ETCD")
SSH = "asyncssh"
PRELOADED = ("workflows", "applying", "backups", "observing", "diagnosing", "drivers", "kube")


class Nursery:
    """The supervisor's end. When the supervisor ends, in whatever way, so do all rounds."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process

    @classmethod
    async def start(cls) -> Nursery:
        pipe = asyncio.subprocess.PIPE
        return cls(
            await asyncio.create_subprocess_exec(
                *(sys.executable, "-W", "ignore", "-m", __name__),
                stdin=pipe,
                stdout=pipe,
                env=inherited(os.environ) | {"LOGNAME": "operator"},  # for the journal and locks
                start_new_session=True,
            )
        )

    def order(self, order: RoundOrder) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(json.dumps(asdict(order)).encode() + b"\n")

    async def results(self) -> AsyncIterator[tuple[RoundOrder, RoundResult]]:
        """Ends if the nursery has died."""
        assert self.process.stdout is not None
        async for line in self.process.stdout:
            order, result = json.loads(line)
            yield RoundOrder(**order), RoundResult(**result)

    def kill(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)


def inherited(environment: Mapping[str, str]) -> dict[str, str]:
    return {
        name: value
        for name, value in environment.items()
        if name in (SAFE, SCALE_VARIABLE, WATCH_VARIABLE) or not name.startswith(NOT_INHERITED)
    }


def serve() -> NoReturn:
    """The nursery: one order per line on stdin, and one result per line on stdout."""
    preload()
    waiting, received = selectors.DefaultSelector(), b""
    waiting.register(0, selectors.EVENT_READ)
    while True:
        for ready, _ in waiting.select():
            if ready.data is not None:
                waiting.unregister(ready.fd)
                print(json.dumps(collect(ready.fd, *ready.data)), flush=True)
                continue
            if not (more := os.read(0, 1 << 16)):
                os.killpg(0, signal.SIGKILL)
            *lines, received = (received + more).split(b"\n")
            for line in lines:
                order = RoundOrder(**json.loads(line))
                pipe, child = fork(order)
                waiting.register(pipe, selectors.EVENT_READ, (order, child))


def preload() -> None:
    """Import what rounds need. They use no SSH, so whatever imports its library is left out."""
    sys.modules[SSH] = None  # type: ignore[assignment]
    for name in PRELOADED:
        package = import_module(f"etcdpilot.{name}")
        for each in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            with suppress(ModuleNotFoundError):
                import_module(each.name)
    del sys.modules[SSH]
    import_module("etcdpilot.features.operator.round")
    import_module("etcdpilot.features.operator.backup_stream")
    gc.freeze()  # otherwise each child copies all pages when it collects garbage


def fork(order: RoundOrder) -> tuple[int, int]:
    """The pipe for its result, and its process ID."""
    from etcdpilot.features.operator.backup_stream import run_recorder
    from etcdpilot.features.operator.round import run_round

    work = run_recorder if order.records else run_round
    reading, writing = os.pipe()
    if child := os.fork():
        os.close(writing)
        return reading, child
    try:
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(2, 1)
        os.write(writing, json.dumps(asdict(work(order))).encode())
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(0)


def collect(pipe: int, order: RoundOrder, child: int) -> list[dict[str, object]]:
    with os.fdopen(pipe, "rb") as file:
        answer = file.read()
    _, status, usage = os.wait4(child, 0)
    if os.WIFSIGNALED(status):
        name = signal.Signals(os.WTERMSIG(status)).name
        job = "recorder" if order.records else "round"
        print(f"{order.key}: its {job} was killed by {name}, and starts again", file=sys.stderr)
    result = RoundResult(**json.loads(answer or "{}"))
    return [asdict(order), asdict(replace(result, cpu=usage.ru_utime + usage.ru_stime))]


if __name__ == "__main__":
    serve()
