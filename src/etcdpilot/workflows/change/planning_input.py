"""Collects the input of a plan: what is recorded, and what hosts and members answer."""

import asyncio
import secrets
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.issuers import KEY_IS_OUTSIDE
from etcdpilot.model.spec.revocations import EMPTY_LIST
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.restore_record import token_hash
from etcdpilot.observing.members.cluster_observation import observe
from etcdpilot.observing.state_reading import open_connection, remember, remember_identity
from etcdpilot.platforms.member_files import all_files, last_certificates
from etcdpilot.rendering.certificate_files import with_lists_to_read
from etcdpilot.rendering.schedule import kept_schedules
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.passphrases import has_ca_passphrase
from etcdpilot.state.records import IDENTITY, OPEN_WATCHES, REVOKED, Identity
from etcdpilot.state.schedules import members_were_asked
from etcdpilot.state.user_passwords import unusable_passwords
from etcdpilot.workflows.change.lost_hosts import notice_returns
from etcdpilot.workflows.change.revocation_records import note_seen_certificates, with_whole_list
from etcdpilot.workflows.context.cluster_context import ClusterContext, new_identity

if TYPE_CHECKING:
    from etcdpilot.model.findings import Finding


SETTLED = (MemberState.VOTING, MemberState.DOWN)


async def certificate_name_findings(context: ClusterContext) -> tuple[Finding, ...]:
    """Report the SANs that DNS discovery needs, and that the installed certificates lack."""
    from etcdpilot.planning.checks.dns_checks import certificate_findings

    if not context.wanted.encrypted:
        return ()
    inputs = await look(context)
    return certificate_findings(context.wanted, inputs.observed)


async def look(context: ClusterContext, recorded: RecordedState | None = None) -> PlanningInput:
    """Observe the members and their hosts, and return all that a planner needs.

    Each host is asked for the files that its member should have, and for those of its backup
    timer. Without `recorded`, only the cluster's identity is loaded.
    """
    recorded = recorded or remember_identity(context.identity)
    files = all_files(context.wanted, recorded)
    if shared := context.terms.shared_look:
        inputs = PlanningInput(context.wanted, shared, recorded, context.clock.now(), files)
        return with_whole_list(context.state, inputs)
    extra_files = kept_schedules(context.wanted, recorded)
    to_read = {name: (*each, *extra_files.get(name, ())) for name, each in files.items()}
    to_read = with_lists_to_read(context.wanted, to_read)
    observed = await observe(context.wanted, to_read, context.hosts, context.connection, recorded)
    last_used = last_certificates(context.wanted, observed)
    with_http = await expecting_http(context, observed)
    if with_http or last_used:
        context = with_http or context
        to_read = {name: (*each, *last_used.get(name, ())) for name, each in to_read.items()}
        observed = await observe(
            context.wanted, to_read, context.hosts, context.connection, recorded
        )
    observed = await with_doubtful_data(context, observed)
    wanted, now = context.wanted, context.clock.now()
    inputs = PlanningInput(wanted, observed, recorded, now, files, looked_at=wanted)
    notice_returns(context, inputs)
    return with_whole_list(context.state, inputs)


async def with_doubtful_data(context: ClusterContext, observed: Observation) -> Observation:
    """Add what the data directories of stopped members contain to the observation.

    They are read only if a voter is down, and the cluster was adopted or its addresses change: then
    the cluster file may not describe that data. Volumes of pods are never read.
    """
    wanted = context.wanted
    if not (wanted.abilities.has_shell and (wanted.adopted or wanted.before)):
        return observed
    if observed.stored or observed.membership.quorum.is_complete:
        return observed
    from etcdpilot.observing.installed.adoptable_members import with_stored_data

    return await with_stored_data(observed, wanted, context.hosts)


async def expecting_http(context: ClusterContext, observed: Observation) -> ClusterContext | None:
    """Reconnect without TLS to members that unexpectedly serve http, or return None if none does.

    That happens if an unfinished change to http was taken back in the cluster file.
    """
    from etcdpilot.planning.converge.encryption import changed_to_http

    wanted = context.wanted
    unexpected = {each.name: each for each in changed_to_http(wanted, observed)}
    for member in (*wanted.members, *wanted.before):
        if member.name in unexpected and member.advertise_client_urls[0].startswith("http:"):
            unexpected.pop(member.name, None)
    if not unexpected:
        return None
    before = {each.name: each for each in wanted.before} | unexpected
    wanted = replace(wanted, before=tuple(before.values()))
    context = context.aimed_at(wanted)
    await context.connection.reopen_as(open_connection(wanted, context.state, context.hosts.routes))
    return context


async def look_at_whole_cluster(context: ClusterContext) -> PlanningInput:
    """Observe members, hosts, consumers and users, and return the input for planning `apply`.

    The token of a new cluster and the IDs of new members are kept in memory, until the user agrees.
    """
    inputs = await look_with_consumers(context, record_identity(context))
    note_seen_certificates(context.state, inputs)
    forget_ended_watches(context, inputs)
    return record_member_ids(context, await with_users_observed(context, inputs))


def forget_ended_watches(context: ClusterContext, inputs: PlanningInput) -> None:
    """Drop the members that have started since from the record, while their hosts show that."""
    if inputs.recorded.open_watches is not None:
        from etcdpilot.planning.converge.watch_restarts import open_watches

        context.state.assume(OPEN_WATCHES, open_watches(inputs))


async def look_with_consumers(context: ClusterContext, recorded: RecordedState) -> PlanningInput:
    """Observe the cluster and, at the same time, the configuration files of its consumers."""
    if not context.wanted.consumers:
        return await look(context, recorded)
    from etcdpilot.observing.installed.consumer_host_files import look_at_consumers

    inputs, consumers = await asyncio.gather(
        look(context, recorded), look_at_consumers(context.wanted, context.state)
    )
    return replace(inputs, observed=replace(inputs.observed, consumers=consumers))


async def with_users_observed(context: ClusterContext, inputs: PlanningInput) -> PlanningInput:
    """Add etcd's users and roles to the inputs, if the file has `auth` and there is a quorum."""
    auth = context.wanted.auth
    if auth is None:
        return inputs
    from etcdpilot.observing.members.etcd_users import look_at_users

    if not inputs.has_quorum:
        return inputs
    users = await look_at_users(
        context.wanted, auth, context.connection, context.state, inputs.recorded.cluster_id
    )
    return replace(inputs, observed=replace(inputs.observed, users=users))


def record_identity(context: ClusterContext) -> RecordedState:
    """Load the recorded state. For a new cluster, first choose its token and compute its IDs.

    A new identity is kept in memory, and written before the first step.
    """
    wanted = context.wanted
    stored = context.known_identity
    if stored is None:
        token = wanted.token or f"{wanted.name}-{secrets.token_hex(16)}"
        identity = new_identity(wanted, token)
        begin_revocation_list(context)
    elif stored.formed:
        identity = stored
    else:
        identity = updated_identity(wanted, stored)
    if identity != stored:
        context.state.assume(IDENTITY, identity)
    return with_provided(context, remember(context.state, identity))


def begin_revocation_list(context: ClusterContext) -> None:
    """Give a new cluster its list from the start, because adding one takes a rolling restart."""
    if context.wanted.tls.issuer.issues_here and context.state.read(REVOKED) is None:
        context.state.assume(REVOKED, EMPTY_LIST)


def with_provided(context: ClusterContext, recorded: RecordedState) -> RecordedState:
    """Add the certificates or the signer that the user provides to the recorded state.

    It also notes which CA keys are kept elsewhere, which passwords cannot be read, and whether the
    members take backups themselves.
    """
    recorded = replace(
        recorded,
        members_back_up=members_were_asked(context.wanted, context.state),
        has_ca_passphrase=has_ca_passphrase(),
    )
    if context.wanted.auth is not None:
        unusable = tuple(unusable_passwords(context.state, context.wanted.auth))
        recorded = replace(recorded, unusable_passwords=unusable)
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
    """Tell whether the private key of this CA is kept outside the state, by an external signer."""
    return state.read(state.signing_place(authority).key) == KEY_IS_OUTSIDE.encode()


def record_member_ids(context: ClusterContext, inputs: PlanningInput) -> PlanningInput:
    """Record the IDs of members that joined later, which only the cluster knows."""
    ids = listed_member_ids(inputs)
    if ids == inputs.recorded.member_ids:
        return inputs
    context.state.assume(IDENTITY, replace(context.identity, member_ids=ids))
    recorded = replace(inputs.recorded, member_ids=ids)
    return replace(inputs, recorded=recorded, files=all_files(context.wanted, recorded))


def listed_member_ids(inputs: PlanningInput) -> tuple[tuple[str, str], ...]:
    """Return the names and IDs of our voters in etcd's member list, sorted by name.

    If no member answers, or the cluster has not formed, the recorded ones are returned.
    """
    wanted, recorded = inputs.wanted, inputs.recorded
    if not inputs.entries or not recorded.formed:
        return recorded.member_ids
    known_ids = {*dict(recorded.member_ids).values(), *(member.retire for member in wanted.members)}
    our_names = {*wanted.names, *wanted.former_names}
    ids = []
    for name, entry in sorted(inputs.entries.items()):
        is_ours = name in our_names or as_hex(entry.id) in known_ids
        if is_ours and inputs.observed.membership.state_of(name) in SETTLED:
            ids.append((name, as_hex(entry.id)))
    return tuple(ids)


def updated_identity(wanted: ClusterSpec, identity: Identity) -> Identity:
    """Recompute the IDs of a cluster that has not formed yet, from its token and peer URLs.

    Both may have changed in the cluster file. The digest of a replaced token is remembered.
    """
    new = new_identity(wanted, wanted.token or identity.token)
    if new.token == identity.token:
        return replace(new, tried=identity.tried)
    return replace(new, tried=(*identity.tried, token_hash(identity.token)))
