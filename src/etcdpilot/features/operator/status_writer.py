"""Writes the status and the events of one resource. It never writes anything else of it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from etcdpilot.features.operator.conditions import (
    LONGEST,
    ResourceCondition,
    has_quorum,
    quorum_fields,
    timestamp,
    with_conditions,
)
from etcdpilot.features.operator.log import log
from etcdpilot.features.operator.manifests import NAME
from etcdpilot.kube.client import KubeApi
from etcdpilot.kube.errors import KubeFailed
from etcdpilot.kube.interface import EVENT, KubeObject
from etcdpilot.model.plans.events import Event, Started
from etcdpilot.model.spec.resources import ResourceName
from etcdpilot.state.runs import request_stop, runs
from etcdpilot.workflows.context.resources import ETCD_CLUSTER, is_paused

if TYPE_CHECKING:
    from etcdpilot.model.errors import ClusterFailed
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.workflows.context.cluster_context import ClusterContext


@dataclass
class ResourceReport:
    """`resource`: as it was when the round began, with the status as it is now. `on_progress`
    is called with each step."""

    api: KubeApi
    name: ResourceName
    resource: KubeObject
    on_progress: Callable[[], object] = lambda: None

    @property
    def status(self) -> dict[str, Any]:
        found: dict[str, Any] = self.resource.get("status", {})
        return found

    def annotation(self, name: str) -> str:
        return str(self.resource["metadata"].get("annotations", {}).get(name, "")).strip()

    def condition(self, kind: str) -> dict[str, Any]:
        return next((x for x in self.status.get("conditions", ()) if x["type"] == kind), {})

    def write(
        self, fields: Mapping[str, Any], *conditions: ResourceCondition, version: str = ""
    ) -> None:
        """Only what differs. None removes a field. With a `version`, KubeConflict if the resource
        has another one."""
        about, before = self.resource["metadata"], self.status.get("conditions", [])
        merged = with_conditions(before, conditions, about["generation"], datetime.now(UTC))
        wanted = {**fields, "conditions": merged}
        changed = {name: each for name, each in wanted.items() if each != self.status.get(name)}
        if not changed:
            return
        only_if = {"uid": about["uid"]} | ({"resourceVersion": version} if version else {})
        change = {"metadata": only_if, "status": changed}
        written = self.api.blocking(
            self.api.patch(ETCD_CLUSTER, self.name.namespace, self.name.name, change, part="status")
        )
        self.resource = {**self.resource, "status": written.get("status", {})}

    def event(self, reason: str, message: str, *, is_warning: bool = False) -> None:
        """It also goes to the log. No change fails because its event could not be written."""
        log(f"{self.name.key}: {message}")
        now, place = timestamp(datetime.now(UTC)), {"namespace": self.name.namespace}
        about = {"apiVersion": ETCD_CLUSTER.api_version, "kind": ETCD_CLUSTER.name}
        about |= {**place, "name": self.name.name, "uid": self.resource["metadata"]["uid"]}
        event = {
            "apiVersion": EVENT.api_version,
            "kind": EVENT.name,
            "metadata": {**place, "generateName": f"{self.name.name}."},
            "involvedObject": about,
            "type": "Warning" if is_warning else "Normal",
            "reason": reason,
            "message": message[:LONGEST],
            "source": {"component": NAME},
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        }
        with suppress(KubeFailed):
            self.api.blocking(self.api.create(event))


@dataclass
class StatusDialog:
    """Agrees to every plan, and shows its steps in the status. A pause, or the deletion of the
    resource, ends the change after the step that runs, if it `may_stop`."""

    report: ResourceReport
    root: Path
    may_stop: bool = True
    steps: tuple[str, ...] = ()
    has_begun: bool = False
    was_called_off: bool = False

    def show_plan(self, plan: Plan) -> None:
        """A step may take minutes, so the quorum that the plan has found is written first."""
        self.steps, quorum = tuple(each.step.title for each in plan.steps), plan.start.quorum
        if plan.steps:
            with suppress(KubeFailed):
                self.report.write(quorum_fields(quorum), has_quorum(quorum))

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        """The spec is the agreement."""

    def show_event(self, event: Event) -> None:
        self.report.on_progress()
        if not isinstance(event, Started):
            return
        self.has_begun, title = True, event.step.title
        self.report.event("Step", f"Step {event.number}: {title}")
        fields = {"phase": "Changing", "plan": {"steps": self.steps, "step": event.number}}
        with suppress(KubeFailed):
            self.report.write(fields, ResourceCondition("Progressing", True, "Changing", title))
        if self.may_stop and self.is_called_off():
            self.was_called_off = True
            for run in runs(self.root, 1):
                request_stop(self.root, run.id)

    def is_called_off(self) -> bool:
        api, name = self.report.api, self.report.name
        try:
            now = api.blocking(api.get(ETCD_CLUSTER, name.namespace, name.name))
        except KubeFailed:
            return False
        return now is None or is_paused(now)

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """The round judges the cluster at its end."""
