"""Carries out the consumers' steps of a restore or a rebuild. The last one completes it."""

from etcdpilot.applying import consumer_updates, patroni_restart
from etcdpilot.applying.cluster_switch import complete
from etcdpilot.applying.consumer_checks import RESTARTED_SECONDS
from etcdpilot.applying.context import StepContext
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.steps.consumer_steps import HoldPatroni, RestartConsumer, RestartPatroni
from etcdpilot.state.records import CONSUMER_RESTARTS
from etcdpilot.state.restores import unfinished


async def carry_out(
    step: HoldPatroni | RestartPatroni | RestartConsumer, context: StepContext
) -> None:
    match step:
        case HoldPatroni():
            await patroni_restart.hold(step, context)
            return
        case RestartPatroni():
            await restart_patroni(step, context)
        case RestartConsumer():
            with consumer_updates.leaving_on_failure(step.update.consumer, context):
                await consumer_updates.update(step.update, context, RESTARTED_SECONDS)
    restore = unfinished(context.state)
    if step.ends_restore and restore is not None and context.is_proven:
        complete(restore, context)


async def restart_patroni(step: RestartPatroni, context: StepContext) -> None:
    """Also after another step has failed: if the old cluster goes on, so must Patroni.

    Only a retry, which `apply` plans for nothing else, fails if a cluster is left.
    """
    is_restored = step.follows_restore and context.is_proven
    if step.follows_restore and not is_restored and not await old_cluster_goes_on(context):
        raise ClusterFailed(
            "Patroni was not restarted, because the restore is not complete.",
            remedy="Run the same command again.",
        )
    await patroni_restart.restart(step, context, only_held=not is_restored)
    if not step.is_retry:
        return
    record = context.state.read(CONSUMER_RESTARTS)
    retried = record.of([each for each in context.wanted.consumers if each.name in step.programs])
    for what, why, remedy in retried.problems():
        raise HostFailed(step.programs[0], what, why=why, remedy=Remedy(remedy))


async def old_cluster_goes_on(context: StepContext) -> bool:
    """Tell whether a failed restore has held Patroni back, but has not begun to stop etcd."""
    if unfinished(context.state) or not context.state.read(CONSUMER_RESTARTS).held:
        return False
    return (await context.membership()).quorum.holds
