"""Reverts edits of the Services and the disruption budget, and lists all drift in the status.

That ends no pod, so it needs no plan, and works while a plan is refused. A StatefulSet is left to
the planner.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass

from etcdpilot.drivers.owned_fields import version_of, write_owned
from etcdpilot.drivers.pod_objects import MemberObjects, reference
from etcdpilot.drivers.pod_services import SharedObjects
from etcdpilot.features.operator.approval import digest_of
from etcdpilot.features.operator.status_writer import ResourceReport
from etcdpilot.kube.api_client import address_of
from etcdpilot.kube.api_types import SERVICE, KubeConflict, KubeForbidden, KubeObject
from etcdpilot.kube.objects import annotations_of, part
from etcdpilot.model.state.edited_objects import REVERT, WRITTEN_ANNOTATION, Drift
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.operated_clusters import is_paused


@dataclass(frozen=True)
class LiveObjects:
    shared: Sequence[KubeObject | None]  # in the order of `SharedObjects.places`
    stateful_sets: Sequence[KubeObject]

    @property
    def version(self) -> str:
        return digest_of(*(x and version_of(x) for x in (*self.shared, *self.stateful_sets)))


async def revert_drift(report: ResourceReport, cluster: Cluster) -> None:
    """Compare the objects, unless they are the very ones that have matched before."""
    state, shared = StateFolder(cluster.state), SharedObjects(cluster.wanted)
    identity = state.identity()
    if identity is None or not identity.formed:
        return
    live = LiveObjects(*await asyncio.gather(shared.read(), shared.members()))
    if report.status.get("comparedObjects") == live.version and "drift" not in report.status:
        return
    drift = dated(report, await drift_in(live, shared))
    record(report, drift, live)
    new = [each for each in drift if not each.may_be_old]
    if not new or state.operations() or is_paused(report.read_again() or report.resource):
        return
    is_locked = state.store.holder() is not None
    for each in new:
        with suppress(KubeConflict):  # it was edited again, which wakes the next round
            if await revert(each, live, shared, len(identity.member_ids), is_locked=is_locked):
                report.event("DriftReverted", f"{each.sentence} That was reverted.")
                drift.remove(each)
                record(report, drift, live)


async def drift_in(live: LiveObjects, shared: SharedObjects) -> list[Drift]:
    wanted = shared.wanted
    members = await asyncio.gather(
        *(MemberObjects.read(shared.api, wanted, each) for each in wanted.members)
    )
    return [*await shared.drift_in(live.shared), *filter(None, (x.drift for x in members))]


def dated(report: ResourceReport, drift: Sequence[Drift]) -> list[Drift]:
    """An edit is old only if it was there at our first comparison. So the objects of an earlier
    release are protected from then on, without being written."""
    if "comparedObjects" not in report.status:
        return list(drift)
    old = {each["object"] for each in report.status.get("drift", ()) if each["old"]}
    return [replace(x, may_be_old=x.may_be_old and x.reference in old) for x in drift]


def record(report: ResourceReport, drift: Sequence[Drift], live: LiveObjects) -> None:
    known = {each["what"] for each in report.status.get("drift", ())}
    entries = [{"object": x.reference, "what": x.sentence, "old": x.may_be_old} for x in drift]
    report.write({"drift": entries or None, "comparedObjects": live.version})
    for each in drift:
        if each.sentence not in known:
            report.event("Drift", each.sentence, is_warning=True)


async def revert(
    drift: Drift, live: LiveObjects, shared: SharedObjects, members: int, *, is_locked: bool
) -> bool:
    """Tell whether it was reverted. Whoever has the lock may be changing the number of members, or
    deleting objects. Only the contents of the Services never depend on that."""
    for found in live.stateful_sets:
        if reference(found) == drift.reference and WRITTEN_ANNOTATION not in annotations_of(found):
            release = {"metadata": {"annotations": {WRITTEN_ANNOTATION: REVERT}}}
            await shared.api.patch(*address_of(found), release)  # the planner takes it for old
    documents = shared.documents(max(len(live.stateful_sets), members))
    for wanted, present in zip(documents, live.shared, strict=True):
        is_free = not is_locked or (present is not None and wanted["kind"] == SERVICE.name)
        if reference(wanted) == drift.reference and is_free:
            version = part(present, "metadata").get("resourceVersion", "")
            await write_owned(shared.api, wanted, version)
            return True
    return False


async def client_endpoints(cluster: Cluster) -> int | None:
    """Count the ready pods behind the client Service. None with the role of an earlier release."""
    try:
        return await SharedObjects(cluster.wanted).count_endpoints()
    except KubeForbidden:
        return None
