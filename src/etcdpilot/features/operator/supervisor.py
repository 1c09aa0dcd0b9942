"""The loop of the operator. Watches only wake it: each round reads everything again."""

import asyncio
import signal
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from typing import NoReturn

from etcdpilot.drivers.owned_fields import version_of
from etcdpilot.features.operator.agenda import SETTLE_SECONDS, Agenda, RecorderAgenda, RoundOrder
from etcdpilot.features.operator.backup_stream import wants_recorder
from etcdpilot.features.operator.election import Leadership
from etcdpilot.features.operator.log import log
from etcdpilot.features.operator.manifests import lease_name
from etcdpilot.features.operator.metrics import OperatorMetrics
from etcdpilot.features.operator.workers import Nursery
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import (
    BUDGET,
    CLAIM,
    POD,
    SERVICE,
    KubeChange,
    KubeFailed,
    KubeForbidden,
    KubeKind,
    KubeNotFound,
    KubeObject,
)
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import InternalError, SpecError
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL, COMPONENT_LABEL
from etcdpilot.model.spec.resources import ANNOTATIONS, REQUEST
from etcdpilot.workflows.context.operated_clusters import ETCD_CLUSTER

WATCH_AGAIN_SECONDS = 5.0
FORBIDDEN_AGAIN_SECONDS = 60.0
# Not the temporary pods: a round would wake itself with them.
MEMBER_PODS = f"{CLUSTER_LABEL},{COMPONENT_LABEL}=member"


@dataclass
class Supervisor:
    api: KubeApi
    watched: tuple[str, ...]  # namespaces; none stands for all
    blank: RoundOrder  # without a key
    metrics: OperatorMetrics
    nursery: Nursery
    agenda: Agenda = field(default_factory=Agenda)
    recorders: RecorderAgenda = field(default_factory=RecorderAgenda)
    news: asyncio.Event = field(default_factory=asyncio.Event)
    seen: dict[tuple[str, str, str], object] = field(default_factory=dict)

    async def work(self, leadership: Leadership) -> None:
        """Until one of its parts fails."""
        await leadership.win(log)
        self.metrics.is_leader = True
        log(f"watching {', '.join(self.watched) or 'all namespaces'}")
        parts = [leadership.keep(), self.start_rounds(), self.finish_rounds()]
        for namespace in self.watched or ("",):
            parts += (
                self.watch(ETCD_CLUSTER, namespace, "", self.note_resource),
                self.watch(POD, namespace, MEMBER_PODS, self.note_part),
                self.watch(CLAIM, namespace, CLUSTER_LABEL, self.note_part),
                self.watch(SERVICE, namespace, CLUSTER_LABEL, self.note_part),
                self.watch(BUDGET, namespace, CLUSTER_LABEL, self.note_part),
            )
        await asyncio.gather(*parts)

    async def start_rounds(self) -> NoReturn:
        while True:
            self.news.clear()
            now = time.monotonic()
            for key in self.agenda.start(now):
                self.nursery.order(replace(self.blank, key=key))
            for key in self.recorders.start(now):
                self.nursery.order(replace(self.blank, key=key, records=True))
            pause = min(self.agenda.pause(now), self.recorders.pause(now))
            with suppress(TimeoutError):
                await asyncio.wait_for(self.news.wait(), pause)

    async def finish_rounds(self) -> NoReturn:
        async for order, result in self.nursery.results():
            if order.records:
                self.recorders.finish(order.key, result, time.monotonic())
            else:
                self.agenda.finish(order.key, result, time.monotonic())
                self.metrics.count(order.key, result, time.time())
            if result.is_gone:  # while no watch was open
                self.forget(order.key)
            self.news.set()
        raise InternalError("The process that starts the rounds has exited.")

    async def watch(
        self, kind: KubeKind, namespace: str, labels: str, note: Callable[[KubeChange], None]
    ) -> NoReturn:
        while True:
            try:
                async for change in self.api.watch(kind, namespace, labels=labels):
                    note(change)
            except KubeFailed as error:
                log(f"cannot watch {kind.plural}, and tries again: {error.what} {error.why}")
                if isinstance(error, KubeForbidden) and kind in (SERVICE, BUDGET):
                    await asyncio.sleep(FORBIDDEN_AGAIN_SECONDS)  # the role of an earlier release
            await asyncio.sleep(WATCH_AGAIN_SECONDS)

    def note_resource(self, change: KubeChange) -> None:
        """Our own writes to the status wake nothing."""
        resource, now = change.object, time.monotonic()
        about, status = resource["metadata"], resource.get("status", {})
        key = f"{about['namespace']}/{about['name']}"
        if change.type == "DELETED":
            self.forget(key)
            return
        self.metrics.statuses[key] = status
        self.recorders.wanted.discard(key)
        if wants_recorder(resource):
            self.recorders.wanted.add(key)
        is_known = key in self.agenda.entries
        self.agenda.add(key, now)
        notes = about.get("annotations", {})
        wishes = (about["uid"], about["generation"], *map(notes.get, ANNOTATIONS))
        is_done = status.get("observedGeneration") == about["generation"]
        can_wait = is_done and status.get("phase") != "Changing" and REQUEST not in notes
        if self.is_new((ETCD_CLUSTER.name, key, ""), wishes) and (is_known or not can_wait):
            self.agenda.wake(key, now, anew=True)
        self.news.set()

    def note_part(self, change: KubeChange) -> None:
        """An object of a cluster. New ones come from a round, or replace one that was deleted."""
        about = change.object["metadata"]
        key = f"{about['namespace']}/{about['labels'][CLUSTER_LABEL]}"
        place = (change.object.get("kind", ""), key, about["uid"])
        if change.type == "DELETED":
            self.seen.pop(place, None)
        elif not self.is_new(place, condition_of(change.object)) or change.type == "ADDED":
            return
        self.agenda.wake(key, time.monotonic() + SETTLE_SECONDS)
        self.news.set()

    def is_new(self, place: tuple[str, str, str], facts: object) -> bool:
        before, self.seen[place] = self.seen.get(place), facts
        return before != facts

    def forget(self, key: str) -> None:
        self.agenda.forget(key)
        self.recorders.wanted.discard(key)
        self.metrics.forget(key)
        self.seen.pop((ETCD_CLUSTER.name, key, ""), None)


def condition_of(part: KubeObject) -> tuple[object, ...]:
    """Return what a round must see again if it changes."""
    if part.get("kind") in (SERVICE.name, BUDGET.name):
        return (version_of(part),)
    status = part.get("status", {})
    ready = [each["status"] for each in status.get("conditions", ()) if each["type"] == "Ready"]
    return status.get("phase"), ready, "deletionTimestamp" in part["metadata"]


async def supervise(
    api: KubeApi, watched: tuple[str, ...], blank: RoundOrder, metrics: OperatorMetrics
) -> None:
    """Until SIGTERM. Rounds are then killed where they are: the next operator finishes them."""
    await require_definition(api, watched)
    identity = socket.gethostname() + ("" if api.inside else f":{blank.folder}")
    leadership = Leadership(api, api.namespace, lease_name(watched), identity)
    nursery = await Nursery.start()
    supervisor = Supervisor(api, watched, blank, metrics, nursery)
    working = asyncio.create_task(supervisor.work(leadership))
    for each in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(each, working.cancel)
    beating = asyncio.create_task(metrics.beat())
    try:
        with suppress(asyncio.CancelledError):
            await working
    finally:
        beating.cancel()
        nursery.kill()
        await nursery.process.wait()
        await leadership.resign()


async def require_definition(api: KubeApi, watched: tuple[str, ...]) -> None:
    for namespace in watched or ("",):
        try:
            await api.list(ETCD_CLUSTER, namespace, fields="metadata.name=none")
        except KubeNotFound:
            raise SpecError(
                f"{api.server} does not know the kind {ETCD_CLUSTER.name}.",
                remedy=Remedy(
                    "Install its definition:",
                    Command("operator manifests --only definition | kubectl apply -f -"),
                ),
            ) from None
