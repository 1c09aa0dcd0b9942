"""Records a person's word about a loss. No member changes, but the word needs an approval: its
digest covers these very losses, so a request that stays in Git accepts no later one."""

from collections.abc import Awaitable, Callable
from functools import partial

from msgspec import Struct

from etcdpilot.model.findings import HealthQuestion
from etcdpilot.model.reports.depth import Depth
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.backup.prune import end_old_cluster
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.repair.loss_questions import accept


class PendingConsent(Struct, frozen=True):
    step: str
    warnings: tuple[str, ...]
    subject: tuple[str, ...]  # what is given up, by names that stay the same while clients write
    record: Callable[[], Awaitable[None]]


async def consent_to_lost_writes(cluster: Cluster) -> PendingConsent | None:
    """Prepare `repair --accept-data-loss` for a cluster that works. None if it lacks no write."""
    async with cluster.open() as context:
        diagnosis = await diagnose(context, Depth.HOSTS)
    losses = [each for each in diagnosis.findings if each.denies is HealthQuestion.DATA]
    past = diagnosis.evidence.past
    if not losses or past is None:
        return None
    return PendingConsent(
        "go on without the lost writes",
        (*(each.what for each in losses), "The backups that have them can expire afterwards."),
        tuple(each.backup.name for each in past.backups.missed),
        partial(accept, diagnosis.evidence, cluster),
    )


async def consent_to_ended_cluster(cluster: Cluster) -> PendingConsent | None:
    """Prepare `backup prune --old-cluster-ended`. None if no former cluster may still run."""
    ids = tuple(each.cluster_id for each in StateFolder(cluster.state).former() if each.may_run)
    if not ids:
        return None

    async def record() -> None:
        end_old_cluster(cluster)

    step = f"record that the cluster with the ID {', '.join(ids)} is gone for good"
    return PendingConsent(step, ("`backup.keep` then applies to its backups too.",), ids, record)
