"""Tries the passwords with which the consumers of the cluster file log in.

etcd's log of a refused login has no address, so it cannot show which program is locked out.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import REFUSED_PASSWORD
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.users import UserSpec
from etcdpilot.model.state.client_addresses import place
from etcdpilot.observing.members.etcd_users import is_refused
from etcdpilot.state.user_passwords import usable_password
from etcdpilot.workflows.doctor.look import Look

if TYPE_CHECKING:
    from etcdpilot.model.spec.consumers import ConsumerSpec
    from etcdpilot.workflows.context.cluster_context import ClusterContext

LOGIN_SECONDS = 3.0


@dataclass(frozen=True, slots=True)
class ConsumerLogin:
    consumer: ConsumerSpec
    user: UserSpec
    password: str = field(repr=False)  # as its settings have it


async def refusals(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Report the consumers whose logins etcd refuses. Without a quorum it refuses all."""
    if not quorum_of(evidence).holds:
        return evidence
    refused = await refused_logins(await read_logins(look.context.wanted), look.context)
    return replace(evidence, findings=(*evidence.findings, *refused))


async def read_logins(wanted: ClusterSpec) -> list[ConsumerLogin]:
    """Read the logins from the consumers' settings, as far as their hosts answer."""
    logins = await asyncio.gather(*(read_login(each, wanted) for each in wanted.consumers))
    return [login for login in logins if login is not None]


async def read_login(consumer: ConsumerSpec, wanted: ClusterSpec) -> ConsumerLogin | None:
    """Return None also while its settings name another cluster, whose password they then have."""
    from etcdpilot.observing.certificates.consumer_certificates import named_endpoints
    from etcdpilot.observing.installed.consumer_host_files import look_at_consumer
    from etcdpilot.rendering.consumer_files import password_user, present_password

    user = password_user(consumer, wanted)
    if user is None:
        return None
    observed = await look_at_consumer(consumer)
    if not isinstance(observed, Known):
        return None
    named = set(map(place, named_endpoints(consumer, observed.value.files)))
    if named and named.isdisjoint(map(place, wanted.client_urls)):
        return None
    password = present_password(consumer, observed.value, user.name)
    return ConsumerLogin(consumer, user, password) if password else None


async def refused_logins(logins: Sequence[ConsumerLogin], context: ClusterContext) -> list[Finding]:
    """Report each login that etcd refuses. That needs a quorum."""
    auth, seconds = context.connection.client().auth, scaled(LOGIN_SECONDS)
    refusals = await asyncio.gather(
        *(is_refused(x.user.name, x.password, auth, seconds) for x in logins)
    )
    return [
        refusal_of(login, context)
        for login, refused in zip(logins, refusals, strict=True)
        if refused
    ]


def refusal_of(login: ConsumerLogin, context: ClusterContext) -> Finding:
    name = login.user.name
    if usable_password(context.state, login.user) not in (None, login.password):
        remedy = Remedy("Write the right one into its settings:", Command("apply"))
    elif file := login.user.password_file:
        remedy = Remedy(f"Write a new password into {file}, and set it:", Command("apply"))
    else:
        command = Command("apply --new-password {}", name)
        remedy = Remedy("Give etcd and the program a new password:", command)
    return Finding(
        REFUSED_PASSWORD,
        Severity.ERROR,
        login.consumer.title,
        f"etcd refuses the password of the user {name} that {login.consumer.title} has in its settings.",
        "The program is locked out at its next login.",
        remedy,
        denies=HealthQuestion.CLIENTS,
    )
