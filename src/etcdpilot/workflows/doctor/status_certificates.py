"""Decides whether certificates give `status` cause for a diagnosis.

It compares the dates that `status` has anyway, and those in files of this machine.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from copy import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.certificates.certificates_here import (
    certificates_here,
    given,
    of_consumers_here,
)
from etcdpilot.state.records import CLIENTS

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClientConfig, TlsCredentials
    from etcdpilot.model.reports.status import Status
    from etcdpilot.model.spec.consumers import ConsumerSpec
    from etcdpilot.model.state.used_certificates import UsedCertificate
    from etcdpilot.workflows.context.cluster_context import ClusterContext

SOON, SOON_FOR_AUTHORITY = timedelta(days=30), timedelta(days=90)
CONSUMER_SECONDS = 3.0
RECENTLY = timedelta(days=1)


async def check_managed(status: Status, context: ClusterContext) -> tuple[Status, bool]:
    """Return the status, and whether a certificate of this cluster expires soon or is rejected.

    It checks those of this machine, the members, `pki client` and the consumers; the last only if
    `upkeep run` has not within a day. The status notes if that of a consumer was not read.
    """
    wanted, now = context.wanted, context.clock.now()
    if not wanted.encrypted or not context.identity.formed:
        return status, False
    own, here = context.connection.credentials, tuple(of_consumers_here())
    files = (*given(own), *here)
    is_own = wanted.issues_certificates and wanted.adopted is None
    soon = min(SOON, wanted.tls.shortest_leaf_lifetime / 3) if is_own else SOON
    if any_expires_soon(files, now) or members_give_cause(status, now + soon):
        return status, True
    if clients_give_cause(context, now) or any_is_refused(here, own):
        return status, True
    has_other_hosts = wanted.abilities.uses_ssh  # `doctor` also finds consumers beside the members
    if not wanted.consumers or were_checked_recently(context, now):
        return replace(
            status, has_unseen_consumers=bool(wanted.consumers) or has_other_hosts
        ), False
    certificates = await asyncio.gather(*map(read_consumer_certificate, wanted.consumers))
    readable = [each for each in certificates if not isinstance(each, Unknown)]
    status = replace(
        status, has_unseen_consumers=len(readable) < len(certificates) or has_other_hosts
    )
    return status, any_expires_soon(readable, now) or any_is_refused(readable, own)


def any_is_refused(files: Sequence[UsedCertificate], own: TlsCredentials | None) -> bool:
    """Tell whether a consumer has a certificate of another CA than the members', or else ours.

    One that does not trust our CA gives cause for the complete check too.
    """
    if not files:
        return False
    from etcdpilot.observing.certificates.consumer_trust import distrusts
    from etcdpilot.observing.certificates.used_certificates import is_refused  # slow to import

    ours = (own.ca,) if own and own.ca else ()
    if any(distrusts(each, ca) for each in files for ca in ours):
        return True
    return any(is_refused(replace(each, authorities=each.authorities or ours)) for each in files)


def clients_give_cause(context: ClusterContext, now: datetime) -> bool:
    """Tell whether a certificate of `pki client` that may be in use is about to expire.

    That is within 30 days or a third of its lifetime, whichever is shorter. Copies whose dates are
    only estimated do not count.
    """
    for client in context.state.read(CLIENTS):
        for copy in client.copies:
            if copy.is_estimate:
                continue
            lifetime = copy.not_after - copy.not_before
            if copy.not_after - now < min(SOON, lifetime / 3):
                return True
    return False


def were_checked_recently(context: ClusterContext, now: datetime) -> bool:
    """Tell whether `upkeep run` has found the certificates in order within the last day.

    That saves the logins to the hosts of the consumers.
    """
    from etcdpilot.model.reports.maintenance import Outcome, Task
    from etcdpilot.state.upkeep import TASKS

    last = context.state.read(TASKS).of(Task.CERTIFICATES)
    return last is not None and last.result.outcome is Outcome.DONE and now - last.ended < RECENTLY


async def read_consumer_certificate(consumer: ConsumerSpec) -> UsedCertificate | Unknown:
    """Read the client certificate that a consumer uses, or say why it could not be read."""
    from etcdpilot.observing.certificates.consumer_certificates import of_listed_consumer

    try:
        async with timeout_after_questions(CONSUMER_SECONDS):
            return await of_listed_consumer(consumer)
    except TimeoutError:
        return Unknown("it did not answer in time")


def check_external(status: Status, config: ClientConfig) -> tuple[Status, bool]:
    """Return the status, and whether a certificate of an external cluster expires soon or is
    rejected. The status notes that consumers on other hosts are not known."""
    if not any(Endpoint.parse(url).secure for url in config.urls.values()):
        return status, False
    now, machines = datetime.now(UTC), certificates_here(config.installed, config.credentials)
    files: list[UsedCertificate] = []
    for machine in machines:
        files += (*machine.files, *machine.of_consumers)
    consumers = [file for machine in machines for file in machine.of_consumers]
    is_due = any_expires_soon(files, now) or members_give_cause(status, now + SOON)
    status = replace(status, has_unseen_consumers=True)
    return status, is_due or any_is_refused(consumers, config.credentials)


def any_expires_soon(files: Iterable[UsedCertificate], now: datetime) -> bool:
    """Tell whether a certificate or a CA in these files has expired, or expires soon.

    Soon is 90 days for a CA. For others it is 30 days or a third of the lifetime, whichever is
    shorter. Files that could not be read do not count.
    """
    for file in files:
        if not isinstance(file.content, Known):
            continue
        for begin, end in file.content.value.periods:
            margin = min(SOON, (end - begin) / 3) if file.purpose else SOON_FOR_AUTHORITY
            if end - now < margin:
                return True
    return False


def members_give_cause(status: Status, limit: datetime) -> bool:
    """Tell whether a member's certificate expires before `limit`, or its TLS handshake failed."""
    answers = status.observed.statuses if status.observed else ()
    if any(
        isinstance(answer, Unknown) and answer.kind is NoAnswer.TLS_FAILED for _, answer in answers
    ):
        return True
    return any(
        row.certificate_expires and row.certificate_expires < limit for row in status.members
    )
