"""Serves metrics over HTTP, or writes them into a file."""

import asyncio
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NoReturn

import click
from prometheus_client import CollectorRegistry, generate_latest, start_http_server
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from etcdpilot.features.monitor.collector import RepeatedLook, warn
from etcdpilot.features.monitor.metrics import ClusterLook, metrics_of
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.reports.progress import ignore, listener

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
    start(listen, latest.registry)
    click.echo(f"Metrics: http://{listen}/metrics", err=True)
    listening(f"http://{listen}/metrics")
    comparing = asyncio.create_task(compare_seldom(looks, every))
    while True:
        await asyncio.sleep(every)
        if comparing.done():
            comparing.result()  # raises what has ended it
        try:
            latest.metrics = tuple(metrics_of(await looks.look()))
        except EtcdpilotError as error:
            warn(error)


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


def start(listen: str, registry: CollectorRegistry) -> None:
    try:
        address = MemberUrl.parse(f"http://{listen}")
    except ValueError:
        raise SpecError(
            f"{listen} is not an address with a port.",
            remedy="Write it as 127.0.0.1:2378 or [::1]:2378.",
        ) from None
    try:
        start_http_server(address.port, address.host, registry)
    except OSError as error:
        raise SpecError(
            f"Cannot listen on {listen}.",
            why=f"{error.strerror}.",
            remedy=Remedy(
                "Choose another address:", Command("monitor export --listen ADDRESS:PORT")
            ),
        ) from None
