"""Writes the Secret of a program in Kubernetes, and restarts the workloads that read it."""

import posixpath
from collections.abc import Sequence
from functools import partial

from etcdpilot.applying.context import StepContext
from etcdpilot.hosts.secret_host import SecretHost
from etcdpilot.model.advice import THEN_AGAIN, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.consumers import ConsumerSpec
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.observing.clock import until
from etcdpilot.rendering.consumer_connections import ConsumerAccess, settings_in_secret

ROLLOUT_SECONDS = 600.0  # the default deadline of a Deployment


async def update_secret(
    consumer: ConsumerSpec,
    files: Sequence[FileToWrite],
    access: ConsumerAccess,
    context: StepContext,
    seconds: float | None = None,
) -> None:
    """The Secret says that a restart is needed until all workloads are through, so an interrupted
    step is repeated. A restored cluster has a new ID, with which they restart too."""
    host = SecretHost(consumer)
    changes: dict[str, bytes | None] = {posixpath.basename(x.path): x.data for x in files}
    if access.urls:
        changes |= {key: text.encode() or None for key, text in settings_in_secret(access).items()}
    digest = await host.put(changes)
    for workload in host.secret.workloads:
        if context.lock is not None:
            await context.lock.require()
        await host.roll(workload, f"{digest}-{context.recorded.cluster_id}")
        await until_rolled(host, workload, context, seconds or ROLLOUT_SECONDS)
    await host.note_read()


async def until_rolled(
    host: SecretHost, workload: str, context: StepContext, seconds: float
) -> None:
    def late(why: str) -> HostFailed:
        return HostFailed(
            host.consumer.title,
            f"{workload} has not restarted with the new Secret {host.secret}: {why}.",
            remedy=Remedy(
                "Other consumers and the cluster were not changed after that.",
                "Find the cause:",
                host.secret.pods.kubectl("describe {}", workload),
                THEN_AGAIN,
                "To go on without it, remove it from `workloads` in the cluster file.",
            ),
        )

    lack = partial(host.why_not_rolled, workload)
    show = context.showing(f"{workload}: {{}}")
    await until(lack, context.clock, seconds, late=late, pause=0.5, show=show)
