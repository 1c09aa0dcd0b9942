"""Collects the input of a plan: what is recorded, and what hosts and members answer."""

from __future__ import annotations

import asyncio
import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.given import KEY_IS_OUTSIDE
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.recorded_state import open_connection, remember, remember_identity
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import IDENTITY, Identity
from etcdpilot.state.schedules import apply_schedules_members
from etcdpilot.state.users import require_password_files
from etcdpilot.workflows.context.cluster_context import ClusterContext, new_identity

if TYPE_CHECKING:
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.plans.plans import PlanningInput
    from etcdpilot.model.spec.files import Files
    from etcdpilot.model.state.observation import Observation


SETTLED = (MemberState.VOTING, MemberState.DOWN)


async def certificate_name_findings(context: ClusterContext) -> tuple[Finding, ...]:
    """Names for a start with DNS that are missing in installed certificates."""
    from etcdpilot.planning.checks.names import certificate_findings

    if not context.wanted.encrypted:
        return ()
    inputs = await look(context)
    return certificate_findings(context.wanted, inputs.observed)


async def look(
    context: ClusterContext, recorded: RecordedState | None = None, extra: Files | None = None
) -> PlanningInput:
    """Ask etcd for its state, and every host for the files that its member should have, and for
    the `extra` ones; by default those of its scheduled backups. Without `recorded`, only the
    identity of the cluster counts."""
    from etcdpilot.model.plans.plans import PlanningInput
    from etcdpilot.observing.members.cluster import observe
    from etcdpilot.platforms.member_files import all_files, last_certificates
    from etcdpilot.rendering.schedule import kept_schedules

    recorded = recorded or remember_identity(context.identity)
    files = all_files(context.wanted, recorded)
    if context.shared_look is not None:
        return PlanningInput(
            context.wanted, context.shared_look, recorded, context.clock.now(), files
        )
    others = kept_schedules(context.wanted, recorded) if extra is None else extra
    asked = {name: (*each, *others.get(name, ())) for name, each in files.items()}
    observed = await observe(context.wanted, asked, context.hosts, context.connection, recorded)
    last = last_certificates(context.wanted, observed)
    if await expect_http(context, observed) or last:
        asked = {name: (*each, *last.get(name, ())) for name, each in asked.items()}
        observed = await observe(context.wanted, asked, context.hosts, context.connection, recorded)
    observed = await with_doubtful_data(context, observed)
    return PlanningInput(context.wanted, observed, recorded, context.clock.now(), files)


async def with_doubtful_data(context: ClusterContext, observed: Observation) -> Observation:
    """Read the data of stopped members, if they were adopted or their addresses change."""
    wanted = context.wanted
    if not (wanted.abilities.has_shell and (wanted.adopted or wanted.before)):
        return observed
    if observed.stored or observed.membership.quorum.is_complete:
        return observed
    from etcdpilot.observing.installed.stored_data import with_stored_data

    return await with_stored_data(observed, wanted, context.hosts)


async def expect_http(context: ClusterContext, observed: Observation) -> bool:
    """Connect again if hosts show members with http that no record has so: an unfinished change to
    http was taken back. Returns whether there are any."""
    from etcdpilot.planning.converge.encryption import changed_to_http

    members = changed_to_http(context.wanted, observed)
    new = {each.name: each for each in members if each.name not in context.connection.maybe_plain}
    if not new:
        return False
    before = {each.name: each for each in context.wanted.before} | new
    context.wanted = context.hosts.wanted = replace(context.wanted, before=tuple(before.values()))
    old = context.connection
    await old.close()
    context.connection = open_connection(context.wanted, context.state, context.hosts.routes)
    context.connection.before_change = old.before_change
    return True


async def look_at_whole_cluster(context: ClusterContext) -> PlanningInput:
    """The input of a plan. Assumes the token of a new cluster, and the IDs of new members."""
    inputs = await look_with_consumers(context, record_identity(context))
    return record_member_ids(context, await with_users_observed(context, inputs))


async def look_with_consumers(context: ClusterContext, recorded: RecordedState) -> PlanningInput:
    """Also at the programs that use the cluster."""
    if not context.wanted.consumers:
        return await look(context, recorded)
    from etcdpilot.observing.installed.consumer_files import look_at_consumers

    inputs, consumers = await asyncio.gather(
        look(context, recorded), look_at_consumers(context.wanted, context.state)
    )
    return replace(inputs, observed=replace(inputs.observed, consumers=consumers))


async def with_users_observed(context: ClusterContext, inputs: PlanningInput) -> PlanningInput:
    """With the users of etcd, if the cluster file lists users and most members answer."""
    auth = context.wanted.auth
    if auth is None:
        return inputs
    from etcdpilot.observing.members.users import look_at_users

    require_password_files(context.state, auth)
    if not inputs.observed.membership.quorum.holds:
        return inputs
    users = await look_at_users(
        context.wanted, auth, context.connection, context.state, inputs.recorded.cluster_id
    )
    return replace(inputs, observed=replace(inputs.observed, users=users))


def record_identity(context: ClusterContext) -> RecordedState:
    """Choose the token of a new cluster, with the IDs that etcd computes from it. It is recorded
    before the first step."""
    import secrets

    before = context.external_identity or context.state.identity()
    if before is None:
        identity = new_identity(
            context.wanted, context.wanted.token or f"{context.wanted.name}-{secrets.token_hex(16)}"
        )
    else:
        identity = before if before.formed else updated_identity(context.wanted, before)
    if identity != before:
        context.state.assume(IDENTITY, identity)
    return with_provided(context, remember(context.state, identity))


def with_provided(context: ClusterContext, recorded: RecordedState) -> RecordedState:
    """`recorded`, with the certificates or the signer that the user provides, and with the backups
    that the cluster file asks of members."""
    on_members = recorded.members_back_up or apply_schedules_members(context.wanted)
    recorded = replace(recorded, members_back_up=on_members)
    issuer = context.wanted.tls.issuer
    authorities = (
        replace(each, is_outside=is_outside(context.state, each.name))
        for each in recorded.authorities
    )
    recorded = replace(recorded, authorities=tuple(authorities))
    if not (issuer.provided_files or issuer.provided_authority):
        return recorded
    from etcdpilot.observing.certificates.given_certificates import with_given

    return with_given(recorded, context.wanted, context.state.places.root, context.clock.now())


def is_outside(state: StateFolder, authority: str) -> bool:
    return state.read(state.signing_place(authority).key) == KEY_IS_OUTSIDE.encode()


def record_member_ids(context: ClusterContext, inputs: PlanningInput) -> PlanningInput:
    """Record the IDs of members that joined later, which only the cluster knows."""
    from etcdpilot.platforms.member_files import all_files

    ids = listed_member_ids(inputs)
    if ids == inputs.recorded.member_ids:
        return inputs
    context.state.assume(IDENTITY, replace(context.identity, member_ids=ids))
    recorded = replace(inputs.recorded, member_ids=ids)
    return replace(inputs, recorded=recorded, files=all_files(context.wanted, recorded))


def listed_member_ids(inputs: PlanningInput) -> tuple[tuple[str, str], ...]:
    """The names and IDs of this cluster's voters in the member list. If no member answers, those
    that are recorded."""
    wanted, recorded = inputs.wanted, inputs.recorded
    if not inputs.entries or not recorded.formed:
        return recorded.member_ids
    known = {*dict(recorded.member_ids).values(), *(member.retire for member in wanted.members)}
    ours = {*wanted.names, *wanted.former_names}
    ids = []
    for name, entry in sorted(inputs.entries.items()):
        is_ours = name in ours or as_hex(entry.id) in known
        if is_ours and inputs.observed.membership.state_of(name) in SETTLED:
            ids.append((name, as_hex(entry.id)))
    return tuple(ids)


def updated_identity(wanted: ClusterSpec, identity: Identity) -> Identity:
    """The identity of a cluster that has not formed yet, with new IDs if the token or the peer URLs
    have changed in the cluster file."""
    new = new_identity(wanted, wanted.token or identity.token)
    if new.token == identity.token:
        return replace(new, tried=identity.tried)
    return replace(
        new, tried=(*identity.tried, hashlib.sha256(identity.token.encode()).hexdigest())
    )
