"""Serves metrics and targets over HTTP, or writes the metrics into a file."""

import asyncio
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NoReturn

import click
from prometheus_client import CollectorRegistry, generate_latest, make_wsgi_app, start_http_server
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from etcdpilot.features.monitor.collector import RepeatedLook, warn
from etcdpilot.features.monitor.discovery import PresentTargets, with_discovery
from etcdpilot.features.monitor.metrics import ClusterLook, metrics_of
from etcdpilot.features.monitor.scrape_config import TARGETS_SECONDS
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.reports.progress import ignore, listener
from etcdpilot.workflows.timers.exporter_service import listen_url

HOUR, DAY = 3600.0, 86400.0
SHARE_OF_TIME = 0.002  # in which members are read for the comparison


class Latest(Collector):
    """What the last look brought."""

    def __init__(self, look: ClusterLook) -> None:
        self.metrics = tuple(metrics_of(look))
        self.registry = CollectorRegistry()
        self.registry.register(self)

    def collect(self) -> Iterable[GaugeMetricFamily]:
        return self.metrics


async def write_once(looks: RepeatedLook, path: str) -> None:
    latest = Latest(await looks.look())
    text = generate_latest(latest.registry)
    if path == "-":
        click.echo(text, nl=False)
        return
    try:
        write_private(Path(path), text, mode=0o644)
    except OSError as error:
        raise SpecError(f"{path} cannot be written.", why=f"{error.strerror}.") from None


async def serve(
    looks: RepeatedLook, listen: str, every: float, listening: Callable[[str], None]
) -> NoReturn:
    """Until it is ended. If a look fails, the metrics of the one before stay, with their time."""
    latest = Latest(await looks.look())
    present = PresentTargets(looks.chosen)
    await present.renew()
    start(listen, latest.registry, present)
    click.echo(f"Metrics: http://{listen}/metrics", err=True)
    listening(f"http://{listen}/metrics")
    comparing = asyncio.create_task(compare_seldom(looks, every))
    following = asyncio.create_task(follow_members(present, min(every, TARGETS_SECONDS)))
    while True:
        await asyncio.sleep(every)
        for task in (comparing, following):
            if task.done():
                task.result()  # raises what has ended it
        try:
            latest.metrics = tuple(metrics_of(await looks.look()))
        except EtcdpilotError as error:
            warn(error)


async def follow_members(present: PresentTargets, pause: float) -> NoReturn:
    """Renew the targets while somebody asks for them. A look is too slow and too rare for that."""
    listener.set(ignore)
    while True:
        await asyncio.sleep(pause)
        if present.was_asked:
            await present.renew()


async def compare_seldom(looks: RepeatedLook, pause: float) -> NoReturn:
    """Beside the looks, because it takes minutes for a large database. The longer it takes, the
    more seldom it is done, unless a difference has to be checked again."""
    listener.set(ignore)
    while True:
        await asyncio.sleep(pause)
        began, pause = time.monotonic(), HOUR
        try:
            if await looks.compare_completely():
                pause = min(DAY, max(HOUR, (time.monotonic() - began) / SHARE_OF_TIME))
        except EtcdpilotError as error:
            warn(error)


def start(listen: str, registry: CollectorRegistry, present: PresentTargets) -> None:
    address = listen_url(listen)
    try:
        server, _ = start_http_server(address.port, address.host, registry)
        server.set_app(with_discovery(make_wsgi_app(registry), present))
    except OSError as error:
        raise SpecError(
            f"Cannot listen on {listen}.",
            why=f"{error.strerror}.",
            remedy=Remedy(
                "Choose another address:", Command("monitor export --listen ADDRESS:PORT")
            ),
        ) from None
