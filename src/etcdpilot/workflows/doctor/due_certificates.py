"""Compares the dates of the certificates that a glance can read.

The whole check loads a parser, shakes hands with each port and logs in to the hosts. It is worth
that only if a date is near, or a certificate would be refused.
"""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.hosts.foreign.this_machine"]

import asyncio
from copy import replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.certificate_rows import SOON, URGENT_FOR_AUTHORITY, is_ending, margin
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    MemberEvidence,
)
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.certificates.certificates_here import (
    certificates_here,
    given,
    of_consumers_on,
)
from etcdpilot.state.records import CLIENTS
from etcdpilot.workflows.doctor.doubts import doubting

if TYPE_CHECKING:
    from etcdpilot.model.spec.consumers import ConsumerSpec
    from etcdpilot.workflows.context.cluster_context import ClusterContext
    from etcdpilot.workflows.doctor.look import Look

CONSUMER_SECONDS = 3.0
RECENTLY = timedelta(days=1)


async def due_or_refused(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add a doubt if a certificate expires soon, or the members would refuse it."""
    context, now, soon = look.context, look.context.clock.now(), SOON
    wanted, own = context.wanted, look.connection.credentials
    if look.own:
        if not (wanted.encrypted and context.identity.formed):
            return evidence
        listed = await of_listed_consumers(context)
        files, consumers = list(given(own)), [*of_consumers_on(LocalMachine()), *listed]
        # `doctor` also finds consumers on the hosts of the members.
        has_unseen = len(listed) < len(wanted.consumers) or wanted.abilities.uses_ssh
        if wanted.issues_certificates and wanted.adopted is None:
            soon = margin(wanted.tls.shortest_leaf_lifetime)
    else:
        if not any(url.startswith("https:") for url in look.access.urls.values()):
            return evidence
        machines = certificates_here(evidence.installed, own)
        files = [file for machine in machines for file in machine.files]
        consumers = [file for machine in machines for file in machine.of_consumers]
        has_unseen = True
    evidence = replace(evidence, has_unseen_consumers=has_unseen)
    if (
        any(ends_soon(file, now, needs_person=wanted.tls.issuer.needs_person) for file in files)
        or any(ends_soon(file, now) or fails_handshake(file, own) for file in consumers)
        or any(is_due(member, now + soon) for member in evidence.members)
        or (look.own and clients_give_cause(context, now))
    ):
        return doubting(evidence, "a certificate that expires soon, or is refused")
    return evidence


async def of_listed_consumers(context: ClusterContext) -> list[UsedCertificate]:
    """Read the certificates of those that answer, unless `upkeep run` has within a day."""
    consumers = context.wanted.consumers
    if not consumers or were_checked_recently(context, context.clock.now()):
        return []
    answers = await asyncio.gather(*map(read_consumer_certificate, consumers))
    return [each for each in answers if not isinstance(each, Unknown)]


def is_due(member: MemberEvidence, limit: datetime) -> bool:
    """Tell whether a member's certificate expires before `limit`, or its TLS handshake failed."""
    end = member.certificate_end
    return member.no_answer is NoAnswer.TLS_FAILED or (isinstance(end, Known) and end.value < limit)


def ends_soon(file: UsedCertificate, now: datetime, *, needs_person: bool = False) -> bool:
    """Tell whether the whole check would report its leaf, or make an error of a CA in the file."""
    if not isinstance(file.content, Known):
        return False
    periods = list(file.content.value.periods)
    if file.purpose and is_ending(*periods.pop(0), now, needs_person=needs_person):
        return True
    return any(end - now < URGENT_FOR_AUTHORITY for _, end in periods)


def fails_handshake(consumer: UsedCertificate, own: TlsCredentials | None) -> bool:
    """Tell whether it has a certificate of another CA than the members', or does not trust ours.

    Our CA stands in for those of the members, if these were not read.
    """
    from etcdpilot.pki.certificate_parser import rejects  # slow to import

    ours = own.ca if own else b""
    if consumer.trusts and rejects(consumer.trusts.pem, ours):
        return True
    return any(rejects(each, consumer.pem) for each in consumer.authorities or (ours,))


def clients_give_cause(context: ClusterContext, now: datetime) -> bool:
    """Tell whether a certificate of `pki client` that may be in use is about to expire.

    Copies whose dates are only estimated do not count.
    """
    copies = (copy for client in context.state.read(CLIENTS) for copy in client.copies)
    dated = (copy for copy in copies if not copy.is_estimate)
    return any(is_ending(x.not_before, x.not_after, now, needs_person=True) for x in dated)


def were_checked_recently(context: ClusterContext, now: datetime) -> bool:
    """Tell whether `upkeep run` has found the certificates in order within the last day.

    That saves the logins to the hosts of the consumers.
    """
    from etcdpilot.model.reports.upkeep_tasks import Outcome, Task
    from etcdpilot.state.upkeep_notes import TASKS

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
