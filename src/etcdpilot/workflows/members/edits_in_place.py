"""Carries out the edits of findings on members that somebody else runs, also if none answers."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from functools import partial

from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.model.edits import MemberEdit, Rejoin
from etcdpilot.model.etcd.etcd_values import why_not_meant
from etcdpilot.model.spec.cluster_spec import ClientAccess, RosterEntry
from etcdpilot.model.spec.external_cluster import external_cluster
from etcdpilot.observing.installed.routes import distinct_url
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, ask
from etcdpilot.state.directory import StateFolder, state_home
from etcdpilot.state.lock import locked
from etcdpilot.state.records import Identity
from etcdpilot.state.runs import recorded
from etcdpilot.workflows.change.change_interface import Change, Dialog, Goal, Stage
from etcdpilot.workflows.change.cluster_lock import hosts_locked
from etcdpilot.workflows.change.machine_locks import machines_locked
from etcdpilot.workflows.change.stages import run_external_stage
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, FromMembers, with_lock
from etcdpilot.workflows.context.external import open_endpoints
from etcdpilot.workflows.members.correction_plans import label_of, plan_corrections

COMMAND = "repair"


def unfinished_edits(config: ClientConfig) -> tuple[MemberEdit, ...]:
    """Return the edits of an interrupted repair, which no finding may show any more."""
    records = (ForeignMember(each).unfinished() for each in config.installed)
    return tuple(edit for record in records if record for edit in record.edits)


async def correct_in_place(
    config: ClientConfig, edits: Sequence[MemberEdit], dialog: Dialog, change: Change
) -> None:
    """Correct one group of members. `change` comes from `change_for`.

    Their hosts are always locked, because etcd can hold no lock without a quorum, or while it
    refuses writes. It gets none either if a member that may have split off answers alone, unless
    another is to join it.
    """
    edited = [x for x in config.installed if any(edit.target.is_for(x) for edit in edits)]
    async with AsyncExitStack() as held:
        opened = await held.enter_async_context(open_installed(config, edits))
        state = held.enter_context(locked(opened.state, COMMAND, opened.clock.now()))
        on_hosts = await held.enter_async_context(machines_locked(x.machine for x in edited))
        record = held.enter_context(recorded(state, COMMAND, opened.clock.now))
        is_alone = len(opened.identity.member_ids) == 1 < len(config.installed)
        limits = (each.options.get("max-request-bytes", "") for each in config.installed)
        can_lock = opened.identity.formed and not any(
            why_not_meant("max-request-bytes", x) for x in limits
        )
        if can_lock and (not is_alone or any(isinstance(x, Rejoin) for x in edits)):
            context = await held.enter_async_context(hosts_locked(opened, state))
        else:
            context = with_lock(opened, state, on_hosts)
        await run_external_stage(Stage(context, change, dialog, record))


def change_for(edits: Sequence[MemberEdit]) -> Change:
    """Its result is not judged, because other members may still wait for their correction."""
    return Change(COMMAND, partial(plan_corrections, edits=edits), goal=Goal.STOP)


def strays(clusters: dict[str, int], edited: set[str]) -> set[str]:
    """Return the URLs outside the cluster that most members serve. Those without edits go first."""
    ids = [clusters[url] for url in sorted(clusters, key=edited.__contains__)]
    return {url for url, cluster in clusters.items() if cluster != max(ids, key=ids.count)}


@asynccontextmanager
async def open_installed(
    config: ClientConfig, edits: Sequence[MemberEdit]
) -> AsyncIterator[ClusterContext]:
    """Open the cluster that answers. If none does, its members are those that are installed.

    A member that rejoins is not asked: it may run as a cluster of its own.
    """
    installed = config.installed
    urls = {e: distinct_url(x, installed) for x in installed for e in edits if e.target.is_for(x)}
    avoided = {url for edit, url in urls.items() if isinstance(edit, Rejoin)}
    async with open_endpoints(config) as connection:
        # A rejoin was planned beside a quorum, so a slow answer must not count as none.
        observed = await (ask(connection, DECIDING_SECONDS) if avoided else ask(connection))
        clusters = {
            config.urls[name]: status.cluster_id
            for name, status in observed.answers.items()
            if config.urls[name] not in avoided
        }
        avoided |= strays(clusters, set(urls.values()))
        if endpoints := tuple(url for url in clusters if url not in avoided):
            async with Cluster.at(replace(config, endpoints=endpoints)).open() as context:
                ways = context.connection.endpoints.items()
                context.connection.use({name: x for name, x in ways if str(x) not in avoided})
                yield context
            return
        entries = tuple(
            RosterEntry(label_of(each, installed), (), (distinct_url(each, installed),))
            for each in installed
        )
        connection.use({each.name: Endpoint.parse(each.client_urls[0]) for each in entries})
        wanted = external_cluster("etcd", ClientAccess(config.endpoints), entries)
        first_host = min(each.machine.name for each in installed)
        yield ClusterContext(
            wanted,
            StateFolder(state_home() / "hosts" / first_host),
            hosts_of(wanted),
            connection,
            FromMembers(config, Identity(wanted.name, "", "", (), formed=False)),
        )
