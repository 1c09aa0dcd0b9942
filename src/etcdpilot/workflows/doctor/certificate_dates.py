"""Compares the dates of the certificates that a glance can read.

The whole check loads a parser, shakes hands with each port and logs in to the hosts. It is worth
that only if a date is near, or a certificate would be refused.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from copy import replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.certificate_rows import SOON
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    MemberEvidence,
)
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.certificates.certificates_here import (
    certificates_here,
    given,
    of_consumers_here,
)
from etcdpilot.state.records import CLIENTS
from etcdpilot.workflows.doctor.doubts import doubting

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import TlsCredentials
    from etcdpilot.model.spec.consumers import ConsumerSpec
    from etcdpilot.model.state.used_certificates import UsedCertificate
    from etcdpilot.workflows.context.cluster_context import ClusterContext
    from etcdpilot.workflows.doctor.look import Look

SOON_FOR_AUTHORITY = timedelta(days=90)
CONSUMER_SECONDS = 3.0
RECENTLY = timedelta(days=1)


class ReadCertificates(NamedTuple):
    files: list[UsedCertificate]
    of_consumers: list[UsedCertificate]
    has_all_consumers: bool


async def due_or_refused(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add a doubt if a certificate expires soon, or the members would refuse it."""
    context, now, soon = look.context, look.context.clock.now(), SOON
    wanted, own = context.wanted, look.connection.credentials
    if look.own:
        if not (wanted.encrypted and context.identity.formed):
            return evidence
        read = await of_cluster_file(context)
        if wanted.issues_certificates and wanted.adopted is None:
            soon = min(SOON, wanted.tls.shortest_leaf_lifetime / 3)
    else:
        if not any(url.startswith("https:") for url in look.access.urls.values()):
            return evidence
        machines = certificates_here(evidence.installed, own)
        files = [file for machine in machines for file in machine.files]
        consumers = [file for machine in machines for file in machine.of_consumers]
        read = ReadCertificates(files, consumers, has_all_consumers=False)
    evidence = replace(evidence, has_unseen_consumers=not read.has_all_consumers)
    if (
        any_expires_soon((*read.files, *read.of_consumers), now)
        or any(is_due(member, now + soon) for member in evidence.members)
        or (look.own and clients_give_cause(context, now))
        or any_is_refused(read.of_consumers, own)
    ):
        return doubting(evidence, "a certificate that expires soon, or is refused")
    return evidence


async def of_cluster_file(context: ClusterContext) -> ReadCertificates:
    """Read those of this machine, and the consumers' unless `upkeep run` has within a day."""
    wanted = context.wanted
    answers = []
    if wanted.consumers and not were_checked_recently(context, context.clock.now()):
        answers = await asyncio.gather(*map(read_consumer_certificate, wanted.consumers))
    listed = [each for each in answers if not isinstance(each, Unknown)]
    has_other_hosts = wanted.abilities.uses_ssh  # `doctor` also finds consumers beside the members
    return ReadCertificates(
        list(given(context.connection.credentials)),
        [*of_consumers_here(), *listed],
        has_all_consumers=len(listed) == len(wanted.consumers) and not has_other_hosts,
    )


def is_due(member: MemberEvidence, limit: datetime) -> bool:
    """Tell whether a member's certificate expires before `limit`, or its TLS handshake failed."""
    end = member.certificate_end
    return member.no_answer is NoAnswer.TLS_FAILED or (isinstance(end, Known) and end.value < limit)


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
