"""Report, renew and rescue certificates, and issue them to clients."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import LeftUnhealthy
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.model.steps.certificate_steps import IssueOperatorCertificate
from etcdpilot.model.steps.steps import WriteFiles
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.members.signs import Hosts
from etcdpilot.observing.probes.served_certificates import ports_of_cluster
from etcdpilot.observing.state_reading import operator, remember
from etcdpilot.planning.checks.certificate_needs import authority_names
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.issued_certificates import issued_clients
from etcdpilot.state.records import MACHINES
from etcdpilot.state.restores import begun
from etcdpilot.state.rotation_authorities import all_authorities
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.change.purposes import PendingEdits, edits_of_issuing, edits_of_rotation
from etcdpilot.workflows.context.cluster import Cluster, need_credentials
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.dry_run import end_if_dry
from etcdpilot.workflows.context.machines import machines_in

if TYPE_CHECKING:
    from etcdpilot.model.reports.certificate_rows import CertificateReport
    from etcdpilot.pki.client_options import ClientOptions
    from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome, NextStage

PORT_SECONDS = 3.0


async def report(
    context: ClusterContext, hosts: Awaitable[Hosts] | None = None
) -> CertificateReport:
    """All certificates: on this machine, on the hosts of members and consumers, and those that the
    members show. `hosts`: a look at them that is under way."""
    wanted, connection = context.wanted, context.connection
    if not wanted.has_hosts:
        from etcdpilot.observing.certificates.external_certificates import (
            look_at_external_certificates,
        )

        ports, own = tuple(ports_of_cluster(wanted, connection)), connection.credentials
        now = context.clock.now()
        return await look_at_external_certificates(
            wanted.name, ports, own, now, context.installed, PORT_SECONDS
        )
    from etcdpilot.observing.certificates.cluster_certificates import look_at_certificates

    recorded = remember(context.state, context.identity)
    return await look_at_certificates(
        wanted, context.state, context.hosts, connection, recorded, context.clock.now(), hosts
    )


async def renew(
    context: ClusterContext, *, everything: bool = False, without: frozenset[str] = frozenset()
) -> Plan:
    """Plan to issue the leaves again that are about to expire, or `everything`. Nothing else
    changes, and no member restarts. `without`: members and consumers whose due renewal waits."""
    from etcdpilot.applying.client_issuing import clients_here
    from etcdpilot.planning.commands.rotation_plan import due_renewals_plan, renewal_plan

    if context.wanted.tls.issuer.renews_on_hosts:
        from etcdpilot.planning.commands.kubeadm_plans import renewal_on_nodes_plan

        inputs = await planning_input.look_at_whole_cluster(context)
        return renewal_on_nodes_plan(inputs, everything=everything)
    clients = tuple(client for client, _ in clients_here(context.state))
    inputs = await planning_input.look_at_whole_cluster(context)
    if everything:
        return renewal_plan(inputs, clients)
    return due_renewals_plan(inputs, clients, without)


def rescue(*, new_authority: bool) -> Change:
    """Repair a cluster whose certificates have expired, or whose CA keys are lost.

    If the operator's certificate has expired, a first stage renews only that: with a valid one, the
    cluster may turn out to be healthy. The consumers follow once the members answer.
    """

    def stage(*, new_authority: bool = False, then: NextStage | None = None) -> Change:
        from etcdpilot.workflows.change.change_interface import Change, Goal  # not for `pki status`

        plan = partial(plan_rescue, new_authority=new_authority)
        return Change(
            "pki rescue", plan, goal=Goal.KEEP_HEALTHY, then=then, applies=edits_of_rescue
        )

    async def members(context: ClusterContext, before: ChangeOutcome) -> Change | None:
        if [type(step) for step in context.done] == [IssueOperatorCertificate]:
            return stage(then=consumers)
        return await consumers(context, before)

    async def consumers(context: ClusterContext, before: ChangeOutcome) -> Change | None:
        return stage() if before.steps and context.wanted.consumers else None

    return stage(new_authority=new_authority, then=members)


async def edits_of_rescue(pending: PendingEdits) -> Collection[SettingChange]:
    """Select the edits of a rotation, and the new hosts of members that have lost theirs."""
    from etcdpilot.workflows.change.restore_edits import RestoreEdits

    return (*await edits_of_rotation(pending), *await RestoreEdits(lost=()).new_hosts(pending))


async def plan_rescue(context: ClusterContext, *, new_authority: bool) -> Plan:
    from etcdpilot.planning.commands.rescue_plan import rescue_plan

    if context.wanted.tls.issuer.renews_on_hosts:
        from etcdpilot.planning.commands.kubeadm_plans import rescue_on_nodes_plan

        inputs = await planning_input.look(context, planning_input.record_identity(context))
        return rescue_on_nodes_plan(inputs, new_authority=new_authority, goes_on=bool(context.done))
    await recover_identity(context)
    inputs = await planning_input.look_with_consumers(
        context, planning_input.record_identity(context)
    )
    return rescue_plan(inputs, new_authority=new_authority)


def is_lost(context: ClusterContext) -> bool:
    """Whether the state directory has no authorities, so that the members cannot be asked."""
    wanted = context.wanted
    needs_keys = wanted.encrypted and not wanted.tls.issuer.renews_on_hosts
    return needs_keys and not context.state.authorities()


async def recover_identity(context: ClusterContext) -> None:
    """If the state directory is lost, read the identity of the cluster from its hosts. Not during
    a restore: they may still have that of the old cluster."""
    if not is_lost(context) or begun(context.state):
        return
    from etcdpilot.workflows.change.lost_identity import assume_identity_of_hosts

    await assume_identity_of_hosts(context)


def has_run_without_tls(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Whether the cluster is about to change from http to https. Its clients need certificates
    before the first member changes."""
    urls = [url for each in machines_in(MACHINES, state) for url in each.advertise_peer_urls]
    has_run = bool(urls) and all(url.startswith("http://") for url in urls)
    has_authorities = bool(all_authorities(state))  # perhaps without their keys
    return has_run and not has_authorities and wanted.issues_certificates


def issue_client(chosen: Cluster, options: ClientOptions) -> IssuedClient:
    """Issue a certificate for a client."""
    from etcdpilot.applying import client_issuing
    from etcdpilot.applying.certificate_issuing import make_missing
    from etcdpilot.workflows.pki.deliveries import changing_clients, write_journal

    wanted, clock = chosen.wanted, SystemClock()
    need_credentials(chosen, "pki client")
    end_if_dry(f"Would write {options.certificate}, {options.key} and {options.trusted}.")
    with changing_clients(chosen, "pki client") as held:
        if has_run_without_tls(wanted, held):
            make_missing(authority_names(wanted), wanted, held, clock.now())
        issued = client_issuing.issue_client(wanted, held, options, clock.now())
        user = f" for {issued.common_name}" if issued.common_name else ""
        words = f"issue a client certificate {options.name}{user}, {issued.fingerprint}"
        write_journal(held, "client", words)
    return issued


class Renewed(Struct, frozen=True):
    valid_until: datetime | None
    clients: tuple[IssuedClient, ...]
    left_out: tuple[IssuedClient, ...]  # their files are not where they were written
    superseded: tuple[IssuedClient, ...] = ()  # a consumer had a copy, and has its own now


def renewal(show: Callable[[Renewed], None] = lambda renewed: None) -> Change:
    """Issue all leaves again, without restarts."""
    from etcdpilot.applying.client_issuing import clients_here
    from etcdpilot.workflows.change.change_interface import Change, Goal  # not for `pki status`

    before: list[IssuedClient] = []

    async def plan(context: ClusterContext) -> Plan:
        if not context.done:
            before[:] = issued_clients(context.state)
        return await renew(context, everything=True)

    async def compare(context: ClusterContext, outcome: ChangeOutcome) -> None:
        old = {each.fingerprint for each in before}
        after = issued_clients(context.state)
        new = tuple(each for each in after if each.fingerprint not in old)
        here = [client for client, _ in clients_here(context.state)]
        absent = tuple(each for each in after if each not in new and each not in here)
        places = {(each.name, each.directory) for each in after}
        superseded = tuple(each for each in before if (each.name, each.directory) not in places)
        own = operator(context.state)
        show(Renewed(own.not_after if own else None, new, absent, superseded))

    return Change(
        "pki renew",
        plan,
        goal=Goal.KEEP_HEALTHY,
        then=compare,
        shortfall=left_out_hosts,
        applies=edits_of_issuing,
    )


async def left_out_hosts(context: ClusterContext) -> LeftUnhealthy | None:
    """Report the members that a renewal of all certificates has not reached."""
    renewed = (step.certified for step in context.done if isinstance(step, WriteFiles))
    absent = tuple(sorted(context.wanted.names.difference(*renewed)))
    if not absent or not context.wanted.issues_certificates:
        return None
    return LeftUnhealthy(
        f"The certificates of {listed(absent)} were not renewed, because the host is unreachable.",
        remedy=Remedy("Once it is reachable:", Command("pki renew")),
    )


def other_places(chosen: Cluster, client: IssuedClient) -> list[IssuedClient]:
    """List the certificates with the name of this client that are watched in other directories."""
    from etcdpilot.state.issued_certificates import issued_clients, place_of

    named = (each for each in issued_clients(StateFolder(chosen.state)) if each.name == client.name)
    return [each for each in named if place_of(each) != place_of(client)]
