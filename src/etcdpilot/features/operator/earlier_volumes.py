"""Finds the volumes that an earlier cluster of this name has left, and the one to start from."""

import asyncio
from collections.abc import Sequence
from datetime import UTC, datetime

from etcdpilot.backups.stream.recorded_moments import NewestData
from etcdpilot.drivers.pod_claims import ASIDE_ANNOTATION, Claim
from etcdpilot.features.operator.status_writer import ResourceReport
from etcdpilot.kube.api_types import CLAIM, POD
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.copies import NO_COPIES, DataCopy
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.unused_data import CLAIM_PREFIX, kept_name
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL, DATA_LABEL, ClaimState, pod_name
from etcdpilot.model.spec.resources import ResourceName
from etcdpilot.observing.starts.data_files import data_at
from etcdpilot.observing.starts.kept_layout import time_in_name
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.copy_sites import claim_site, impatient_shell
from etcdpilot.workflows.context.store_survey import chains_without_state, survey_stores

STORE_SECONDS = 60.0
VOLUMES = "volumes"  # as `spec.start.from`


async def earlier_claims(report: ResourceReport) -> list[Claim]:
    """Return the claims of this name that may have data, except those that `destroy` gave up."""
    name = report.name
    documents = await report.api.list(CLAIM, name.namespace, labels=f"{CLUSTER_LABEL}={name.name}")
    claims = [claim for claim in map(Claim, documents) if claim.may_have_data]
    destroyed = [when for claim in claims if (when := destroyed_at(claim, name))]
    if not destroyed:
        return claims
    later = (claim for claim in claims if claim.created > max(destroyed))
    return [claim for claim in later if destroyed_at(claim, name) is None]


def destroyed_at(claim: Claim, name: ResourceName) -> datetime | None:
    """Return when `destroy` has set this claim aside, which it notes as NAME-TIME."""
    note = claim.noted(ASIDE_ANNOTATION)
    return time_in_name(note) if note.rpartition("-")[0] == name.name else None


def last_used(claims: Sequence[Claim]) -> list[Claim]:
    """Return those of the cluster that ran last. Each restore has given it another ID."""
    newest = max(claims, key=lambda claim: (claim.state is ClaimState.CURRENT, claim.created))
    own = [claim for claim in claims if claim.cluster_id in ("", newest.cluster_id)]
    return [claim for claim in own if claim.state is ClaimState.CURRENT] or own


def copy_name(claim: Claim) -> str:
    return kept_name(claim.member, CLAIM_PREFIX + claim.name)


async def require_unused(report: ResourceReport, claims: Sequence[Claim]) -> None:
    """Refuse while a pod of the earlier cluster is left, because it may still take writes."""
    name = report.name
    for member in sorted({claim.member for claim in claims}):
        pod = pod_name(name.name, member)
        if await report.api.get(POD, name.namespace, pod) is not None:
            raise Refused(
                f"The pod {pod} of the earlier cluster still exists.",
                remedy=Remedy("Delete it:", name.in_namespace("delete", "pod", pod)),
                code="TOOL-004",
            )


async def set_aside(report: ResourceReport, claims: Sequence[Claim]) -> None:
    """Label these claims as kept copies. The new cluster gets claims of its own."""
    note = f"aside-{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
    change = {
        "labels": {DATA_LABEL: ClaimState.ASIDE.value},
        "annotations": {ASIDE_ANNOTATION: note},
    }
    for claim in claims:
        if claim.state is ClaimState.CURRENT:
            await report.api.patch(CLAIM, report.name.namespace, claim.name, {"metadata": change})


async def newest_volume(name: ResourceName, cluster: Cluster, claims: Sequence[Claim]) -> str:
    """Name the volume that has the committed writes of all others. Refused if that is unknown."""
    if not claims:
        raise Refused(
            f"No volume has data of {name.name}.",
            remedy=Remedy("Correct `spec.start.from`, or remove it:", name.patch({"start": None})),
            code="TOOL-004",
        )
    claims = last_used(claims)
    async with cluster.open() as context:
        readings = await asyncio.gather(*(read_volume(context, claim) for claim in claims))
    copies = [each.value for each in readings if isinstance(each, Known)]
    unread = [each.why for each in readings if isinstance(each, Unknown)]
    complete = [copy for copy in copies if lacks_no_write(copy, copies)]
    if complete and not unread:
        newest = max(complete, key=lambda copy: copy.log.last)
        await require_no_newer_backup(name, cluster, newest)
        return newest.name
    ranked = sorted(
        copies, key=lambda copy: (not copy.storage.is_damaged, copy.log.last), reverse=True
    )
    best = ranked[0].name if ranked else copy_name(claims[0])
    raise Refused(
        "It is unknown which volume has all acknowledged writes.",
        why="\n".join((*unread, *map(summary_of, ranked))),
        remedy=Remedy(
            "To start from one, and give up the writes that only the others have:",
            name.patch({"start": {"from": best}}),
        ),
        code="TOOL-004",
    )


async def require_no_newer_backup(name: ResourceName, cluster: Cluster, volume: DataCopy) -> None:
    """Refuse if a store has later writes, as after the volumes came back from an old snapshot."""
    survey = await survey_stores(cluster.wanted, cluster.state, seconds=STORE_SECONDS)
    reasons = list(survey.unknown)
    if survey.stores:
        newest = NewestData.of(*await chains_without_state(survey.stores, name.name).own())
        _, revision = max(newest.saved_to, newest.recorded_to)
        if revision > (volume.content.highest_revision or 0):
            reasons.append(f"The backups have revision {revision}, and it has {volume.revision}.")
    if reasons:
        raise Refused(
            f"{volume.name} may not have the newest data.",
            why="\n".join(reasons),
            remedy=Remedy(
                "To start from the backups:",
                name.patch({"start": {"from": "latest"}}),
                "To start from that volume all the same:",
                name.patch({"start": {"from": volume.name}}),
            ),
            code="TOOL-004",
        )


async def read_volume(context: ClusterContext, claim: Claim) -> Known[DataCopy] | Unknown:
    site, name = claim_site(context, claim), copy_name(claim)
    try:
        async with impatient_shell(site) as run:
            data = await data_at(run, site.place, runs=False)
    except HostFailed as error:
        data = Unknown(error.summary)
    if isinstance(data, Unknown):
        return Unknown(f"{name} cannot be read: {data.why}")
    return Known(DataCopy(name, "").with_files(data.value))


def lacks_no_write(copy: DataCopy, copies: Sequence[DataCopy]) -> bool:
    relations = (NO_COPIES.compare(copy, other) for other in copies if other is not copy)
    return not copy.storage.is_damaged and Relation.DIFFERS not in relations


def summary_of(copy: DataCopy) -> str:
    damage = ", and is damaged" if copy.storage.is_damaged else ""
    return f"{copy.name} has raft index {copy.log.last}{damage}."
