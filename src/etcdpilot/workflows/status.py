"""The state and the health of a cluster."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.glance import worst_at_a_glance
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.libs.values import dataclass
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.status import Backups, Status
from etcdpilot.model.spec.backups import interval_of
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.recorded_state import remember_identity
from etcdpilot.observing.status import look_at_status
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import LAST_BACKUP
from etcdpilot.state.schedules import missing_schedules, only_members_back_up
from etcdpilot.workflows.returned import answering_on_left_hosts

if TYPE_CHECKING:
    from etcdpilot.model.reports.health import Health
    from etcdpilot.model.state.rotation import Rotation
    from etcdpilot.workflows.opening import ClusterContext


async def status_of_cluster(context: ClusterContext) -> Status:
    """The state of all members, within a second even if some are down."""
    recorded = remember_identity(context.identity)
    found, elsewhere = await asyncio.gather(
        look_at_status(context.wanted.roster, context.connection, recorded),
        answering_on_left_hosts(context),
    )
    found = replace(found, returned=(*found.returned, *elsewhere))
    worst = worst_at_a_glance(found, context.clock.now(), managed=True)
    return replace(found, backups=known_backups(context), worst=worst)


def known_backups(context: ClusterContext) -> Backups:
    """From the state directory: asking the store would take too long for `status`."""
    newest, backup = context.state.read(LAST_BACKUP), context.wanted.backup
    age = context.clock.now() - newest.taken_at if newest else None
    missing = tuple(missing_schedules(context.wanted, context.state))
    if backup is None:
        return Backups(newest, age, None, missing)
    if only_members_back_up(context.wanted, context.state):
        wanted_every = interval_of(backup.on_members.schedule)
        return Backups(newest, age, wanted_every, missing, on_members=True)
    return Backups(newest, age, interval_of(backup.schedule), missing)


async def health_of_cluster(context: ClusterContext) -> Health:
    """Verify that every voter answers reads, that a write works, and that all members have the same
    data."""
    import secrets

    from etcdpilot.applying.health import prove

    return await prove(
        context.connection, nonce=secrets.token_hex(8), former=context.wanted.former_names
    )


NOTHING_RECORDED = RecordedState(token="", cluster_id="", member_ids=())


async def status_of_external_cluster(config: ClientConfig, name: str = "") -> Status:
    """The same for an external cluster. Without `name`, its ID is shown."""
    from etcdpilot.workflows.external import open_members

    async with open_members(config) as (found, connection):
        status = await look_at_status(found.roster, connection, NOTHING_RECORDED)
    worst = worst_at_a_glance(status, datetime.now(UTC), managed=False)
    return replace(status, name=name or status.name, worst=worst)


async def health_of_external_cluster(config: ClientConfig) -> Health:
    import secrets

    from etcdpilot.applying.health import prove
    from etcdpilot.workflows.external import open_members

    async with open_members(config) as (_, connection):
        return await prove(connection, nonce=secrets.token_hex(8))


@dataclass(frozen=True, slots=True)
class UnfinishedWork:
    """What `status` reminds the user of."""

    destruction: bool = False
    rotation: Rotation | None = None
    restore: OpenOperation | None = None  # or a recovery, once it has stopped the old cluster


def unfinished_work(root: Path) -> UnfinishedWork:
    state = StateFolder(root)
    try:
        return UnfinishedWork(state.is_being_destroyed, state.rotation(), begun_restore(state))
    except SpecError:  # a damaged record: `pki status` and `doctor` report it
        return UnfinishedWork()


def begun_restore(state: StateFolder) -> OpenOperation | None:
    operation = state.operation(OperationKind.RESTORE)
    if operation is None:
        return None
    from etcdpilot.state.restores import begun

    return operation if begun(state) else None
