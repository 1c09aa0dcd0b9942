"""Shows in a plan which backups a narrower retention deletes."""

import sys
from copy import replace

from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.plans.plans import Plan, RetentionCut
from etcdpilot.model.spec.backup_settings import StreamSpec
from etcdpilot.model.state.generations import Generation
from etcdpilot.model.state.retention_settings import Retention
from etcdpilot.model.units import plural
from etcdpilot.state.records import LAST_BACKUP
from etcdpilot.workflows.change.applied_retention import agreed_settings, cuts_of, recorded_file
from etcdpilot.workflows.context.backup_stores import stores_of
from etcdpilot.workflows.context.cluster_context import ClusterContext

MOST_NAMES = 50
WIDER = (
    "The cluster file keeps more backups than before. That counts already, and `apply` records it."
)
KEEP_ALL = RetentionPolicy(last=sys.maxsize)


async def with_retention_cut(
    context: ClusterContext, plan: Plan, newest: Generation | None
) -> Plan:
    """Add what the cluster file keeps less than before, so that the user is asked about it.

    If the earlier retention is unknown, that is any backup which the present one deletes.
    """
    wanted, state = context.wanted, context.state
    applied = recorded_file(wanted, state, newest)
    agreed = agreed_settings(state, applied)
    cuts, retention = cuts_of(wanted, state, agreed), Retention.of(wanted.backup)
    if agreed is None and retention.keep and state.read(LAST_BACKUP):
        cuts = [f"backup.keep: not recorded → {retention.keep_text}"]
    if applied and not cuts and retention != Retention.parse(applied.settings):
        return replace(plan, warnings=(*plan.warnings, WIDER))
    if not cuts or plan.refusals:
        return plan
    cut = await with_deletions(RetentionCut(tuple(cuts)), context)
    if agreed is None and not cut.backups:
        return plan
    return replace(plan, retention=cut, warnings=(*plan.warnings, cut_text(cut)))


async def with_deletions(cut: RetentionCut, context: ClusterContext) -> RetentionCut:
    """List what the cluster file's retention deletes. A store that fails holds up no change."""
    # The stores bring the libraries for encryption and clouds, which most plans do not need.
    from etcdpilot.workflows.backup.prune import prune

    wanted, root = context.wanted, context.state.root
    retention = Retention.of(wanted.backup)
    keep, stream = retention.keep or KEEP_ALL, StreamSpec(retention.stream)
    try:
        stores = stores_of(wanted, root)
    except EtcdpilotError as error:
        return replace(cut, not_listed=(error.summary,))
    names: set[str] = set()
    problems: list[str] = []
    segments = 0
    for store in stores:
        try:
            pruned = await prune(
                store, wanted.name, keep, root, delete=False, at_once=True, stream=stream
            )
        except EtcdpilotError as error:
            problems.append(error.summary)
            continue
        names.update(each.name for each in pruned.gone)
        segments = max(segments, pruned.segments)
        if pruned.warnings:
            problems.append(f"It is unclear which backups in {store.url} are of this cluster.")
    return replace(cut, backups=tuple(sorted(names)), segments=segments, not_listed=tuple(problems))


def cut_text(cut: RetentionCut) -> str:
    lines = ["The retention of backups gets narrower:", *cut.settings]
    if cut.backups:
        lines.append(f"Pruning will delete {plural(len(cut.backups), 'backup')} for good:")
        lines += cut.backups[:MOST_NAMES]
        if len(cut.backups) > MOST_NAMES:
            lines.append(f"and {len(cut.backups) - MOST_NAMES} more")
    if cut.segments:
        lines.append(f"Pruning will delete {plural(cut.segments, 'segment')} of recorded changes.")
    lines += [f"Not all that it deletes can be listed. {why}" for why in cut.not_listed]
    if not (cut.backups or cut.segments or cut.not_listed):
        lines.append("Nothing in the backup store is due for deletion yet.")
    return "\n".join(lines)
