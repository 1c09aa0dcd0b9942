"""Collects the status and the health of a cluster."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.model.spec.embedded_etcd"]

import asyncio
from copy import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.diagnosing.glance import at_a_glance
from etcdpilot.etcd.cluster_connection import ClientConfig, ClusterConnection
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.space import DEFAULT_QUOTA
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.status import Status
from etcdpilot.model.spec.embedded_etcd import manager_shown_by
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.members.leader_calls import try_leader_calls
from etcdpilot.observing.members.membership import membership
from etcdpilot.observing.members.signs import with_processes
from etcdpilot.observing.members.status import look_at_status
from etcdpilot.observing.recorded_state import remember_identity
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.stopped_members import recorded_stops
from etcdpilot.workflows.change.known_backups import known_backups
from etcdpilot.workflows.change.returned_members import HOST_SECONDS, answering_on_left_hosts

if TYPE_CHECKING:
    from etcdpilot.model.spec.managers import Manager
    from etcdpilot.model.state.observation import HostObservation
    from etcdpilot.model.state.rotation import Rotation
    from etcdpilot.workflows.context.cluster_context import ClusterContext


async def status_of_cluster(context: ClusterContext, *, with_hosts: bool = False) -> Status:
    """Return the status of all members, in about a second even if some are down.

    With `with_hosts`, the hosts of silent members are also asked whether their etcd runs, and the
    members of a healthy cluster whether they reach their leader.
    """
    recorded = remember_identity(context.identity)
    status, elsewhere = await asyncio.gather(
        look_at_status(context.wanted.roster, context.connection, recorded),
        answering_on_left_hosts(context),
    )
    status = replace(status, returned=(*status.returned, *elsewhere))
    if with_hosts:
        status = await with_leader_calls(status, context.connection)
    if with_hosts and (stopped := members_to_check_on_hosts(status, context)):
        status = await with_host_checks(stopped, status, context)
    status = replace(with_quotas_of_file(status, context), backups=known_backups(context))
    stops = () if status.healthy else recorded_stops(context.state)
    status = replace(status, stopped=tuple(dict(stops)))
    return at_a_glance(
        status, context.clock.now(), managed=True, stops=stops, shown_manager=context.wanted.manager
    )


async def with_leader_calls(status: Status, connection: ClusterConnection) -> Status:
    """Add whether a member of a cluster that seems healthy leaves a request about a lease open."""
    if not (status.healthy and status.inquiry and len(status.members) > 1):
        return status
    calls = await try_leader_calls(connection, status.inquiry.members)
    return replace(status, fails_leases=any(call.checked and not call.holds for call in calls))


def with_quotas_of_file(status: Status, context: ClusterContext) -> Status:
    """Fill in each member's database quota from the cluster file, where etcd reports none.

    Before etcd 3.6, only the metrics have the quota, and they take too long for `status`.
    """
    wanted = context.wanted
    if not wanted.has_hosts or wanted.abilities.follows_manager:
        return status
    quotas = {each.name: each.quota or DEFAULT_QUOTA for each in wanted.members}
    rows = []
    for row in status.members:
        if row.db_size:
            row = replace(row, db_size_quota=row.db_size_quota or quotas.get(row.name))
        rows.append(row)
    return replace(status, members=tuple(rows))


def members_to_check_on_hosts(status: Status, context: ClusterContext) -> list[str]:
    """Name the cluster file's members that seem gone, and whose hosts would answer at once.

    The sign of that is a closed client port, or a tunnel. Members that never started are left out.
    """
    if status.inquiry is None or not context.wanted.has_hosts:
        return []
    standings, endpoints = status.inquiry.standings, context.connection.endpoints
    return [
        name
        for name, signs in status.inquiry.signs.items()
        if name in context.wanted.names and standings[name].is_gone and not signs.never_started
        if signs.client_port.is_closed or (name in endpoints and endpoints[name].behind)
    ]


async def with_host_checks(names: list[str], status: Status, context: ClusterContext) -> Status:
    """Ask the hosts of these members whether etcd runs, and correct their states in the status."""
    from etcdpilot.observing.members.cluster import look

    async def host_of(name: str) -> Known[HostObservation] | Unknown:
        """Observe one member's host, with a timeout."""
        try:
            async with timeout_after_questions(HOST_SECONDS):
                return await look(context.wanted, name, (), context.hosts)
        except TimeoutError:
            return Unknown("it did not answer in time")

    assert status.observed is not None and status.inquiry is not None
    hosts = tuple(zip(names, await asyncio.gather(*map(host_of, names)), strict=True))
    recorded, roster = remember_identity(context.identity), context.wanted.roster
    inquiry = replace(status.inquiry, members=with_processes(status.inquiry.members, hosts))
    now = membership(roster, status.observed, recorded, inquiry)
    return replace(
        status,
        members=tuple(replace(row, state=now.word_for(row.name)) for row in status.members),
        inquiry=inquiry,
    )


NOTHING_RECORDED = RecordedState(token="", cluster_id="", member_ids=())


async def status_of_external_cluster(config: ClientConfig, name: str = "") -> Status:
    """Return the status of a cluster that is known only by its endpoints.

    Without `name`, its ID is shown.
    """
    from etcdpilot.workflows.context.external import open_members

    async with open_members(config) as (cluster, connection):
        status = await look_at_status(cluster.roster, connection, NOTHING_RECORDED)
        status = await with_leader_calls(status, connection)
        shown = None if status.healthy else await manager_shown_at(status, connection)
    status = replace(status, name=name or status.name)
    return at_a_glance(status, datetime.now(UTC), installed=config.installed, shown_manager=shown)


async def manager_shown_at(status: Status, connection: ClusterConnection) -> Manager | None:
    """Tell what manages this etcd, such as k3s, from the command line of a member that answers."""
    from etcdpilot.observing.members.member_status import ANSWER_SECONDS
    from etcdpilot.observing.probes.metrics import read_arguments
    from etcdpilot.observing.probes.pages import context_of, page, read_page
    from etcdpilot.rendering.process_options import command_line_options

    for name in list(status.observed.answers if status.observed else ())[:1]:
        endpoint, context = connection.endpoints[name], context_of(connection)
        variables = await page(endpoint, "/debug/vars", context, scaled(ANSWER_SECONDS))
        words = read_page(variables, read_arguments)
        if isinstance(words, Known):
            return manager_shown_by(command_line_options(words.value))
    return None


class UnfinishedWork(Struct, frozen=True):
    """The interrupted operations of which `status` reminds the user."""

    destruction: bool = False
    rotation: Rotation | None = None
    restore: OpenOperation | None = None  # or a recovery, once it has stopped the old cluster


def unfinished_work(root: Path) -> UnfinishedWork:
    """Read from the state directory whether a destroy, CA rotation or restore is unfinished."""
    state = StateFolder(root)
    try:
        return UnfinishedWork(state.is_being_destroyed, state.rotation(), begun_restore(state))
    except SpecError:  # a damaged record: `pki status` and `doctor` report it
        return UnfinishedWork()


def begun_restore(state: StateFolder) -> OpenOperation | None:
    """Return the open restore or recovery, from its first stop until its last check."""
    operation = state.operation(OperationKind.RESTORE)
    if operation is None:
        return None
    from etcdpilot.state.restores import begun

    has_started = operation.restore is not None and operation.restore.started
    return operation if has_started or begun(state) else None
