"""Gets the plan that waits for a person, for the command line."""

import time

from etcdpilot.features.operator.approval import Approval, ApprovalState, approval_in
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import KubeObject
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.spec.resources import PAUSED, REQUEST, ResourceName
from etcdpilot.workflows.context.operated_clusters import ETCD_CLUSTER, is_paused

PLANNING_SECONDS = 120


def waiting_plan(api: KubeApi, name: ResourceName, resource: KubeObject) -> Approval:
    """Waits while the operator plans a request. Refused if there is no plan."""
    for _ in range(PLANNING_SECONDS):
        asked = resource["metadata"].get("annotations", {}).get(REQUEST, "").strip()
        status, approval = resource.get("status", {}), approval_in(resource)
        if status.get("finishedRequest") == asked:
            asked = ""
        if approval is not None and approval.is_open and approval.asked == asked:
            if approval.state is ApprovalState.WAITING:
                return approval
            raise Refused(
                f"The plan {approval.digest} is approved already, and runs.", code="REF-005"
            )
        if not asked or is_paused(resource) or status.get("failedRequest") == asked:
            break
        time.sleep(1)
        now = api.blocking(api.get(ETCD_CLUSTER, name.namespace, name.name))
        resource = now or resource
    raise no_plan(name, resource)


def no_plan(name: ResourceName, resource: KubeObject) -> Refused:
    what = f"No plan of {name.key} waits for approval."
    if is_paused(resource):
        going_on = Remedy("To end the pause:", name.annotate(PAUSED, None))
        return Refused(what, why="The operator is paused.", remedy=going_on, code="REF-005")
    problems = resource.get("status", {}).get("problems", ())
    return Refused(
        what,
        why="\n".join(
            text for each in problems[:1] for text in (each["what"], each.get("why", ""))
        ),
        remedy=Remedy("To see what the operator has done:", name.kubectl("describe")),
        code="REF-005",
    )
