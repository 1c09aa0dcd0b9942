"""`etcdpilot top`: a live view in the terminal."""

from __future__ import annotations

import asyncio
import math
import os
import sys
import time
from collections import deque
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from datetime import datetime
from itertools import count
from typing import TYPE_CHECKING, Any

import click
from msgspec.structs import asdict

from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.cluster_selection import selected_again
from etcdpilot.console.selecting.endpoint_selection import choose_cluster, opened
from etcdpilot.console.selecting.invocation import ENDPOINTS, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.text import printable
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.plans.run_records import RecordedRun
from etcdpilot.model.units import briefly
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import SIZES
from etcdpilot.state.runs import runs
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from rich.live import Live

    from etcdpilot.workflows.context.cluster_context import ClusterContext
    from etcdpilot.workflows.live.rates import TopScreen
    from etcdpilot.workflows.live.sampler import TopSample

SECONDS = 2.0  # between two samples
SAMPLES = 6  # rates are those of the time that they cover
LOOK_AT_MEMBERS = 5  # samples between two looks whether members were added or removed
APART = 10.0  # seconds between two sizes of the database
PIPE_WIDTH, PIPE_HEIGHT = 120, 50


@click.command()
@shared(FILE, OUTPUT, ENDPOINTS)
@flag(
    "--no-writes",
    help="Do not count writes by prefix. This saves network traffic, because etcd sends every write to `top` for this count.",
)
def top(call: Invocation, no_writes: bool) -> None:
    """Watch a cluster live: members, requests, latencies, and which keys are written most.

    READ is the time of a linearizable read. The p99 of WAL fsync and of backend commits is
    estimated as in the dashboard and in Prometheus. Press q to quit. Without a terminal, it
    prints one view and exits."""
    chosen = choose_cluster(call.file, call.state, call.external.with_password())
    on_screen = sys.stdout.isatty() and not call.wants_json
    if not on_screen:
        print_once(asyncio.run(one_view(chosen, no_writes=no_writes)), as_json=call.wants_json)
        return
    with suppress(KeyboardInterrupt):
        asyncio.run(live(chosen, no_writes=no_writes))


class Watching:
    """The samples of one cluster, and the view that they give."""

    def __init__(self, context: ClusterContext, *, no_writes: bool) -> None:
        from etcdpilot.workflows.live.sampler import WriteCounter

        self._context = context
        self._samples: deque[TopSample] = deque(maxlen=SAMPLES)
        self._sizes = list(context.state.read(SIZES))
        self._counter = WriteCounter(time.monotonic())
        self._counting: asyncio.Task[None] | None = None
        if no_writes:
            self._counter.problem = "Not counted, because of --no-writes."
        else:
            following = self._counter.follow(context.connection.client())
            self._counting = asyncio.create_task(following)

    async def view(self) -> TopScreen:
        from etcdpilot.workflows.live.rates import used_by, view_of
        from etcdpilot.workflows.live.sampler import take_sample, with_status

        now = await with_status(await take_sample(self._context.connection), self._context)
        self._samples.append(now)
        self._note_size(now.at.timestamp(), used_by(now))
        return view_of(
            self._context.wanted.name,
            self._samples[0],
            now,
            self._counter.busiest(time.monotonic()),
            self._sizes,
            writes_problem=self._counter.problem,
            activity=activity(self._context.state, now.at),
        )

    def _note_size(self, at: float, used: int) -> None:
        if used and (not self._sizes or at - self._sizes[-1][0] >= APART):
            self._sizes.append((at, used))

    async def member_ids(self) -> frozenset[int]:
        """Empty if no member answers."""
        try:
            listed = await self._context.connection.client().cluster.list(timeout=1)
        except ClusterFailed:
            return frozenset()
        return frozenset(each.id for each in listed.members)

    async def close(self) -> None:
        if self._counting is not None:
            self._counting.cancel()
            await asyncio.gather(self._counting, return_exceptions=True)


@asynccontextmanager
async def watching(chosen: Cluster, *, no_writes: bool) -> AsyncIterator[Watching]:
    async with opened(chosen) as context:
        found = Watching(context, no_writes=no_writes)
        try:
            yield found
        finally:
            await found.close()


async def one_view(chosen: Cluster, *, no_writes: bool) -> TopScreen:
    """Of the next seconds: a rate needs two samples."""
    async with watching(chosen, no_writes=no_writes) as found:
        await found.view()
        await asyncio.sleep(SECONDS)
        return await found.view()


async def live(chosen: Cluster, *, no_writes: bool) -> None:
    """Until q is pressed. The cluster is opened again when members were added or removed."""
    from rich.live import Live

    over = asyncio.Event()
    with keys(over), Live(screen=True, auto_refresh=False) as screen:
        while not over.is_set():
            async with watching(chosen, no_writes=no_writes) as found:
                await until_members_change(found, screen, over)
            chosen = selected_again(chosen)


async def until_members_change(found: Watching, screen: Live, over: asyncio.Event) -> None:
    from rich.console import Group
    from rich.text import Text

    from etcdpilot.features.top.top_screen import FAINT, frame

    known = await found.member_ids()
    for number in count(1):
        view = await found.view()
        width, height = screen.console.size
        lines = frame(view, width, height - 1)
        screen.update(Group(*lines, Text("q: quit", FAINT)), refresh=True)
        with suppress(TimeoutError):
            await asyncio.wait_for(over.wait(), SECONDS)
            return
        if number % LOOK_AT_MEMBERS == 0 and (now := await found.member_ids()) and now != known:
            return


@contextmanager
def keys(over: asyncio.Event) -> Iterator[None]:
    """Set `over` when q is pressed."""
    import termios
    import tty

    if not sys.stdin.isatty():
        yield
        return
    number, loop = sys.stdin.fileno(), asyncio.get_running_loop()
    before = termios.tcgetattr(number)

    def pressed() -> None:
        if os.read(number, 16).lower().startswith(b"q"):
            over.set()

    tty.setcbreak(number)
    loop.add_reader(number, pressed)
    try:
        yield
    finally:
        loop.remove_reader(number)
        termios.tcsetattr(number, termios.TCSADRAIN, before)


def print_once(view: TopScreen, *, as_json: bool) -> None:
    from etcdpilot.console.documents import dump
    from etcdpilot.features.top.top_screen import frame

    if as_json:
        click.echo(dump(document_of(view)))
        return
    for line in frame(view, PIPE_WIDTH, PIPE_HEIGHT):
        click.echo(line.plain.rstrip())


def document_of(view: TopScreen) -> dict[str, Any]:
    """Times in seconds, sizes in bytes, rates a second. JSON has no infinity: null instead."""
    writes = [asdict(each) | {"prefix": printable(each.prefix)} for each in view.writes]
    document: dict[str, Any] = asdict(view)
    document |= {"writes": writes, "requests": dict(view.requests)}
    document["members"] = [asdict(each) for each in view.members]
    del document["forecast"]
    no_forecast = {"growth": 0.0, "period": None, "days": None}
    forecast = asdict(view.forecast) if view.forecast else no_forecast
    document |= {"growth": forecast["growth"], "growth_period": forecast["period"]}
    document["days_until_full"] = forecast["days"]
    for each in (document, *document["members"]):
        each |= {name: None for name, value in each.items() if value == math.inf}
    return document


def activity(state: StateFolder, now: datetime) -> str:
    """Empty if it has never changed the cluster from here."""
    run = next(runs(state.root, 1), None)
    if not (run and run.running) and (holder := state.store.holder()):
        return holder.owner + (f", at {holder.progress}" if holder.progress else "")
    if run is None:
        return ""
    if run.running:
        return f"{run.command}{present_step(run)}, for {briefly(now - run.began)} ({run.by})"
    since = briefly(now - (run.ended or run.began))
    if run.interrupted:
        return f"{run.command} was interrupted {since} ago. To finish it, run it again."
    if run.error is not None:
        return f"{run.command} failed {since} ago: {run.error[0]}"
    return f"nothing now. Last: {run.command}, {since} ago ({run.by})"


def present_step(run: RecordedRun) -> str:
    plan = run.plans[-1] if run.plans else None
    if plan is None or not plan.progress:
        return ""
    number, steps = len(plan.progress), plan.outline.steps
    return f", step {number} of {len(steps)}: {steps[number - 1].title}"
