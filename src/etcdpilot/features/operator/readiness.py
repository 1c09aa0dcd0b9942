"""Sums a status up in `Ready`, `Reconciling` and `Stalled`, as kstatus reads them. No I/O.

Helm and Flux wait while `Reconciling` is true or `Ready` is not, and fail if `Stalled` is true.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any

from etcdpilot.features.operator.approval import ApprovalState
from etcdpilot.features.operator.conditions import Document, ResourceCondition
from etcdpilot.features.operator.requests import DESTROY, RESTORE
from etcdpilot.model.reports.salvaged_copies import RECOVER_QUORUM

STALLED_PHASES = ("Invalid", "NotStarted", "Destroyed", "StateLost")
ENDPOINT_LAG = timedelta(seconds=30)
NOT_READ = "The endpoints were not read. If this lasts, let the operator list endpointslices."


def readiness(status: Mapping[str, Any], generation: int) -> list[ResourceCondition]:
    """Return the three conditions for this status, and the generation of the present spec."""
    known: dict[str, Document] = {each["type"]: each for each in status.get("conditions", ())}
    progress = known.get("Progressing", {})
    is_changing = progress.get("status") == "True"
    is_judged = status.get("observedGeneration") == generation
    is_applied = status.get("appliedGeneration") == generation
    if not is_judged:
        doing = progress.get("message") if is_changing else ""
        ready = ResourceCondition("Ready", False, "NewSpec", doing or "The spec is being applied.")
        return summary(ready, is_reconciling=True)
    if status.get("phase") in STALLED_PHASES:
        return summary(unready_because(known["Degraded"]), is_stalled=True)

    ready = serving(status, known.get("Available", {}))
    needs_approval = known.get("ApprovalNeeded", {}).get("status") == "True"
    if needs_approval and known["Available"]["status"] == "False" and not is_changing:
        return summary(unready_because(known["ApprovalNeeded"]), is_stalled=True)
    if stops_all_members(status.get("approval") or {}):  # a look at them would come seconds late
        ready = ResourceCondition("Ready", False, "PlanRuns", status["approval"]["request"])
    if not is_applied:
        ready = unready_because(progress)
        if ready.reason == "Refused":
            return summary(ready, is_stalled=True)
    if ready.holds and is_changing:  # maintenance, beside which clients go on
        working = ResourceCondition("Reconciling", True, progress["reason"], progress["message"])
        return [ready, working, ResourceCondition("Stalled", False, ready.reason)]
    return summary(ready, is_reconciling=not ready.holds and status.get("phase") != "Paused")


def expects_endpoints(status: Mapping[str, Any], now: datetime) -> bool:
    """Tell whether only the endpoints are missing, and have not been for long. They follow a pod or
    a Service with a delay, and their change wakes no round."""
    ready = next(each for each in status["conditions"] if each["type"] == "Ready")
    if ready["reason"] != "NoEndpoints":
        return False
    changes = (each["lastTransitionTime"] for each in status["conditions"])
    return now - max(map(datetime.fromisoformat, changes)) < ENDPOINT_LAG


def stops_all_members(approval: Document) -> bool:
    is_running = approval.get("state") == ApprovalState.RUNNING.value
    return is_running and approval["request"].startswith((RESTORE, RECOVER_QUORUM, DESTROY))


def serving(status: Mapping[str, Any], available: Document) -> ResourceCondition:
    """Tell whether a client can write through the Service."""
    if available.get("status") != "True":
        holds = False if available.get("status") == "False" else None
        reason = available.get("reason", "CannotLook")
        return ResourceCondition("Ready", holds, reason, available.get("message", ""))
    endpoints = status.get("clientEndpoints")
    if endpoints is None:
        return ResourceCondition("Ready", None, "CannotLook", NOT_READ)
    if not endpoints:
        message = "The client Service leads to no ready member."
        return ResourceCondition("Ready", False, "NoEndpoints", message)
    return ResourceCondition("Ready", True, "Serving", "Clients can write through the Service.")


def unready_because(cause: Document) -> ResourceCondition:
    return ResourceCondition("Ready", False, cause["reason"], cause["message"])


def summary(
    ready: ResourceCondition, *, is_reconciling: bool = False, is_stalled: bool = False
) -> list[ResourceCondition]:
    """Return all three with the reason of `ready`. Its message is repeated only where it holds."""
    others = (("Reconciling", is_reconciling), ("Stalled", is_stalled))
    return [
        ready,
        *(
            ResourceCondition(kind, holds, ready.reason, ready.message if holds else "")
            for kind, holds in others
        ),
    ]
