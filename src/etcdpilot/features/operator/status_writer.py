"""Writes the status and the events of one resource. It never writes anything else of it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from etcdpilot.clusterfile.resource import revision_of
from etcdpilot.features.operator import conditions
from etcdpilot.features.operator.approval import approval_in
from etcdpilot.features.operator.conditions import (
    LONGEST,
    Document,
    ResourceCondition,
    available,
    for_reader,
    timestamp,
    unknown,
)
from etcdpilot.features.operator.log import log
from etcdpilot.features.operator.manifests import NAME
from etcdpilot.features.operator.readiness import readiness
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import EVENT, KubeFailed, KubeObject
from etcdpilot.model.errors import Busy, ClusterFailed
from etcdpilot.model.plans.events import Done, Event, Failed, Planned, Started
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.way_back import WayBack
from etcdpilot.model.spec.resources import ResourceName
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.workflows.change.change_interface import Dialog
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.operated_clusters import ETCD_CLUSTER, is_paused


@dataclass
class ResourceReport:
    """`resource`: as it was when the round began, with the status as it is now. `on_progress`
    is called with each step."""

    api: KubeApi
    name: ResourceName
    resource: KubeObject
    on_progress: Callable[[], object] = lambda: None
    in_step: StatusDialog | None = None  # that of the step that runs

    def __post_init__(self) -> None:
        self.announced: list[Document] = list(self.status.get("problems", ()))
        self.first_warnings: tuple[str, ...] = tuple(self.status.get("warnings", ()))

    @property
    def status(self) -> dict[str, Any]:
        found: dict[str, Any] = self.resource.get("status", {})
        return found

    @property
    def generation(self) -> int:
        return int(self.resource["metadata"]["generation"])

    def read_again(self) -> KubeObject | None:
        return self.api.blocking(self.api.get(ETCD_CLUSTER, self.name.namespace, self.name.name))

    def annotation(self, name: str) -> str:
        return str(self.resource["metadata"].get("annotations", {}).get(name, "")).strip()

    def condition(self, kind: str) -> dict[str, Any]:
        return next((x for x in self.status.get("conditions", ()) if x["type"] == kind), {})

    def judge(self, quorum: Quorum, alarms: tuple[str, ...] = ()) -> list[ResourceCondition]:
        """Return the conditions in the middle of a round. A change may stop one member, and only
        the end of the round can tell that nothing is wrong."""
        serving, before = available(quorum, alarms), self.condition("Degraded")
        is_fine = serving.holds and quorum.is_complete
        is_changing = "plan" in self.status
        is_planned = is_changing and serving.holds and quorum.answering == quorum.voters - 1
        if before.get("status") == "True":
            is_current = before["observedGeneration"] == self.generation
            is_unchanged = self.condition("Available").get("message") == serving.message
            if is_current and (is_unchanged or before["reason"] != "Unhealthy"):
                return [serving]
            is_planned = False
        if not (is_fine or is_planned) and "clusterID" in self.status:
            return [serving, ResourceCondition("Degraded", True, "Unhealthy", serving.message)]
        return [serving, *unknown("Changing", "Degraded")] if is_changing else [serving]

    def write(self, fields: Mapping[str, Any], *new: ResourceCondition, version: str = "") -> None:
        """Only what differs. None removes a field. With a `version`, KubeConflict if the resource
        has another one. `Ready`, `Reconciling` and `Stalled` follow from the rest in each write."""
        about, before = self.resource["metadata"], self.status.get("conditions", [])
        now = datetime.now(UTC)
        merged = conditions.with_conditions(before, new, self.generation, now)
        summary = readiness({**self.status, **fields, "conditions": merged}, self.generation)
        merged = conditions.with_conditions(merged, summary, self.generation, now)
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

    def write_problems(
        self, problems: Sequence[Document], fields: Mapping[str, Any], *others: ResourceCondition
    ) -> None:
        """Write the verdict of a round, and an event for each new problem."""
        was_healthy = self.condition("Degraded").get("status") == "False"
        dated, new, now = [], [], timestamp(datetime.now(UTC))
        for problem in problems:
            same = (each for each in self.announced if conditions.is_same_problem(problem, each))
            earlier = next(same, {})
            dated.append({**problem, "since": earlier.get("since", now)})
            if not earlier and len(dated) <= conditions.MOST_PROBLEMS:
                new.append(dated[-1])
        fields = {
            **fields,
            **conditions.problem_fields(dated),
            "observedGeneration": self.generation,
        }
        approval = conditions.approval_needed(approval_in(self.resource), self.name)
        self.write({"plan": None, **fields}, *others, conditions.degraded(dated), approval)
        self.announced += new
        for problem in new:
            self.event(problem["reason"], conditions.message_of(problem), is_warning=True)
        if not (problems or was_healthy):
            self.event("Healthy", "The cluster is healthy.")

    def end_outage(self) -> None:
        """Drop the problems of an outage in the middle of a round, because all members work."""
        before, degraded = self.status.get("problems", []), self.condition("Degraded")
        left = [each for each in before if each.get("kind") == "other"]
        if left != before or (not left and degraded.get("status") == "True"):
            verdict = [conditions.degraded(left)] if left else unknown("Recovering", "Degraded")
            self.write({**conditions.problem_fields(left), "nextStep": None}, *verdict)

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
    """Agrees to every plan, and shows its steps in the status. A pause, a new spec or the deletion
    of the resource ends the change after the step that runs."""

    report: ResourceReport
    policy: Dialog | None = None  # that of the maintenance, which may decline
    may_pause: bool = True
    steps: tuple[str, ...] = ()
    has_begun: bool = False
    planned: int = 0  # steps of the present plan, which may not have been shown

    def show_plan(self, plan: Plan) -> None:
        """The quorum that the plan has found is written first. It says nothing of alarms."""
        self.steps, quorum = tuple(each.step.title for each in plan.steps), plan.start.quorum
        if plan.steps and not quorum.is_complete:
            with suppress(KubeFailed):
                self.report.write(conditions.quorum_fields(quorum), *self.report.judge(quorum))

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        if self.policy is not None:
            await self.policy.ask(context, plan)
        of_spec = set(map(str, context.warnings))  # the status has these
        for warning in (each for each in plan.warnings if each not in of_spec):
            self.report.event("PlanWarning", for_reader(warning, self.report.name), is_warning=True)

    def show_event(self, event: Event) -> None:
        self.report.on_progress()
        match event:
            case Planned(steps):
                self.planned = steps
                self.require_going_on()
            case Started():
                self.show_start(event)
            case Done() | Failed():
                self.report.in_step = None
                if isinstance(event, Done) and event.number < self.planned:
                    self.require_going_on()

    def show_start(self, event: Started) -> None:
        report, title = self.report, event.step.title
        self.has_begun, report.in_step = True, self
        report.event("Step", f"Step {event.number}: {title}")
        fields = {"phase": "Changing", "plan": {"steps": self.steps, "step": event.number}}
        changing = [ResourceCondition("Progressing", True, "Changing", title)]
        if report.condition("Degraded").get("status") != "True":
            changing += unknown("Changing", "Degraded")
        with suppress(KubeFailed):
            report.write(fields, *changing)

    def require_going_on(self) -> None:
        now = self.report.read_again()
        if self.is_superseded(now) or (now and is_paused(now) and self.may_pause):
            raise Busy("The change was stopped between two steps.")

    def is_superseded(self, now: KubeObject | None) -> bool:
        return now is None or revision_of(now) != revision_of(self.report.resource)

    def show_way_back(self, ways: Sequence[WayBack]) -> None:
        """It stays in the status until the next one, because events expire within an hour."""
        advice = [for_reader(each.remedy, self.report.name) for each in ways]
        for text in advice:
            self.report.event("WritesGivenUp", text, is_warning=True)
        entries = [{"copy": x.copy.name, "advice": y} for x, y in zip(ways, advice, strict=True)]
        self.report.write({"wayBack": entries})

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """The round judges the cluster at its end."""


class SpecDialog(StatusDialog):
    """Also records the spec that it applies, as soon as that has taken effect on a member."""

    def show_event(self, event: Event) -> None:
        if isinstance(event, Done):
            takes_effect = event.step.traits & (Trait.STARTS | Trait.TAKES_ACCESS)
            if takes_effect or isinstance(event.step, RemoveMember):
                with suppress(KubeFailed):
                    self.report.write({"runningSpec": self.report.status["validSpec"]})
        super().show_event(event)
