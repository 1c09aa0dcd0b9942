"""Serves metrics and targets over HTTP, or writes the metrics into a file."""

import asyncio
import json
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from copy import replace
from http import HTTPStatus
from pathlib import Path
from typing import NoReturn
from urllib.parse import parse_qs
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

import click
from prometheus_client import CollectorRegistry, generate_latest, make_wsgi_app, start_http_server
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from etcdpilot.console.selecting.cluster_selection import selected_again
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.features.monitor.collector import RepeatedLook, warn
from etcdpilot.features.monitor.exported_metrics import ClusterLook, metrics_of
from etcdpilot.features.monitor.scrape_config import (
    TARGETS_PATH,
    TARGETS_SECONDS,
    Target,
    at,
    of_external_cluster,
    target_group,
    target_of,
)
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.reports.progress import ignore, listener
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.interfaces import is_unread
from etcdpilot.workflows.change.applied_file import as_applied
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.timers.exporter_service import listen_url

HOUR, DAY = 3600.0, 86400.0
SHARE_OF_TIME = 0.002  # in which members are read for the comparison

LIST_SECONDS = 3.0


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


# Tells Prometheus the present members, by its HTTP service discovery.
#
# They come from etcd's member list. The cluster file may have a pending edit, or lack a colleague's
# change, and a target that is no member raises the alerts of a member that is down.


class PresentTargets:
    """Holds the last known targets. They stay while no member answers, so that alerts fire."""

    def __init__(self, chosen: Cluster) -> None:
        self._chosen = chosen
        self.cluster = ""
        self.targets: tuple[Target, ...] = ()
        self.was_asked = False  # by Prometheus, since the last renewal

    async def renew(self) -> None:
        """A failure is not reported, because the next look at the cluster meets it too."""
        self.was_asked = False
        with suppress(EtcdpilotError):
            if self._chosen.owns_configuration:
                await self._ask_own_members(self._chosen)
            else:
                await self._ask_external_members(self._chosen)

    async def _ask_own_members(self, chosen: Cluster) -> None:
        with suppress(EtcdpilotError):  # a mistake in the file leaves the last valid one
            self._chosen = chosen = selected_again(chosen)
        async with opened(chosen, as_it_serves=True) as context:
            wanted = chosen.wanted
            with suppress(EtcdpilotError):
                wanted = as_applied(wanted, context.state)
            self.cluster = wanted.name
            if not self.targets:
                self.targets = tuple(target_of(x) for x in wanted.members if not is_unread(x))
            members = context.connection.client().cluster
            try:
                listed = await members.list(timeout=LIST_SECONDS)
            except EtcdpilotError:  # without a quorum
                listed = await members.list(linearizable=False, timeout=LIST_SECONDS)
        self.targets = targets_of_members(listed.members, wanted)

    async def _ask_external_members(self, chosen: Cluster) -> None:
        async with opened(chosen) as context:
            name, endpoints = context.wanted.name, context.connection.endpoints
            found = of_external_cluster(name, context.wanted.names, endpoints, Selection())
        self.cluster, self.targets = name, found.targets or self.targets


def targets_of_members(entries: Sequence[MemberEntry], wanted: ClusterSpec) -> tuple[Target, ...]:
    """Return a target for each listed member. The cluster file may know a port for its metrics.

    The alerts know a learner only by its metrics, and by its name. So one that has not started is
    left out, and so is one that replaces a voter of the same name.
    """
    voters = {entry.name for entry in entries if not entry.is_learner}
    targets = []
    for entry in entries:
        if entry.is_learner and (not entry.client_urls or entry.name in voters):
            continue
        described = (x for x in (*wanted.members, *wanted.former) if not is_unread(x))
        member = next((x for x in described if entry.is_at(x.advertise_peer_urls)), None)
        if member is not None:
            targets.append(replace(target_of(member), member=entry.name or member.name))
        elif entry.client_urls:
            with suppress(ValueError):  # a Unix socket
                targets.append(at(entry.name, MemberUrl.parse(entry.client_urls[0])))
    return tuple(sorted(targets, key=lambda target: (target.member, target.address)))


def with_discovery(metrics: WSGIApplication, present: PresentTargets) -> WSGIApplication:
    """Add the path of the targets to the application that serves the metrics.

    After an answer other than 200, Prometheus keeps the targets that it has.
    """

    def respond(request: WSGIEnvironment, start: StartResponse) -> Iterable[bytes]:
        if request["PATH_INFO"] != TARGETS_PATH:
            return metrics(request, start)
        present.was_asked = True
        cluster, targets = present.cluster, present.targets
        asked = parse_qs(request.get("QUERY_STRING", "")).get("cluster", [cluster])
        body: object = [target_group(cluster, target) for target in targets]
        status = HTTPStatus.OK
        if not targets:
            status, body = HTTPStatus.SERVICE_UNAVAILABLE, {"error": "No member has answered yet."}
        elif asked != [cluster]:
            status, body = HTTPStatus.NOT_FOUND, {"error": f"This exporter watches {cluster}."}
        start(f"{status.value} {status.phrase}", [("Content-Type", "application/json")])
        return [json.dumps(body).encode()]

    return respond
