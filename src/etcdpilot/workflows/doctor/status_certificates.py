"""Whether certificates give `status` cause for a diagnosis. It compares the dates that it has
anyway, and those in files of this machine."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.libs import pem
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.certificates.certificates_here import (
    certificates_here,
    given,
    of_consumers_here,
)
from etcdpilot.state.records import CLIENTS

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClientConfig
    from etcdpilot.model.reports.status import Status
    from etcdpilot.model.spec.consumers import ConsumerSpec
    from etcdpilot.model.state.used_certificates import UsedCertificate
    from etcdpilot.workflows.context.cluster_context import ClusterContext

SOON, SOON_FOR_AUTHORITY = timedelta(days=30), timedelta(days=90)
CONSUMER_SECONDS = 3.0
RECENTLY = timedelta(days=1)


async def of_cluster(status: Status, context: ClusterContext) -> tuple[Status, bool]:
    """The status with what could not be seen, and whether a certificate is due."""
    wanted, now = context.wanted, context.clock.now()
    if not wanted.encrypted or not context.identity.formed:
        return status, False
    files = (*given(context.connection.credentials), *of_consumers_here())
    is_own = wanted.issues_certificates and wanted.adopted is None
    soon = min(SOON, wanted.tls.leaf_lifetime / 3) if is_own else SOON
    if any_runs_out(files, now) or members_give_cause(status, now + soon):
        return status, True
    if clients_give_cause(context, now):
        return status, True
    if not wanted.consumers or were_checked_recently(context, now):
        return status, False
    found = await asyncio.gather(*map(of_consumer, wanted.consumers))
    seen = [each for each in found if not isinstance(each, Unknown)]
    return replace(status, has_unseen_consumers=len(seen) < len(found)), any_runs_out(seen, now)


def clients_give_cause(context: ClusterContext, now: datetime) -> bool:
    """Tell whether a certificate of `pki client` that may be in use is about to expire."""
    copies = (
        copy
        for client in context.state.read(CLIENTS)
        for copy in client.copies
        if not copy.is_estimate
    )
    return any(x.not_after - now < min(SOON, (x.not_after - x.not_before) / 3) for x in copies)


def were_checked_recently(context: ClusterContext, now: datetime) -> bool:
    """By `upkeep run`, whose task fails if one is about to expire. That saves the logins."""
    from etcdpilot.model.reports.maintenance import Outcome, Task
    from etcdpilot.state.upkeep import TASKS

    last = context.state.read(TASKS).of(Task.CERTIFICATES)
    return last is not None and last.result.outcome is Outcome.DONE and now - last.ended < RECENTLY


async def of_consumer(consumer: ConsumerSpec) -> UsedCertificate | Unknown:
    from etcdpilot.observing.certificates.consumer_certificates import of_listed_consumer

    try:
        async with asyncio.timeout(CONSUMER_SECONDS):
            return await of_listed_consumer(consumer)
    except TimeoutError:
        return Unknown("it did not answer in time")


def are_due(status: Status, config: ClientConfig) -> bool:
    """In an external cluster."""
    if not any(Endpoint.parse(url).secure for url in config.urls.values()):
        return False
    now, machines = datetime.now(UTC), certificates_here(config.installed, config.credentials)
    files = [file for here in machines for file in (*here.files, *here.of_consumers)]
    return any_runs_out(files, now) or members_give_cause(status, now + SOON)


def any_runs_out(files: Iterable[UsedCertificate], now: datetime) -> bool:
    return any(
        end - now < (min(SOON, (end - begin) / 3) if file.purpose else SOON_FOR_AUTHORITY)
        for file in files
        if isinstance(file.content, Known)
        for begin, end in pem.periods(file.content.value)
    )


def members_give_cause(status: Status, limit: datetime) -> bool:
    """A certificate ends before `limit`, or a port is open and its certificate was not accepted."""
    answers = status.observed.statuses if status.observed else ()
    if any(isinstance(x, Unknown) and x.kind is NoAnswer.TLS_FAILED for _, x in answers):
        return True
    return any(
        row.certificate_expires and row.certificate_expires < limit for row in status.members
    )
