"""The first step of every diagnosis: what the members answer, and what our records add to it.

Changes and pages that poll need no more than this. `workflows/doctor/probes.py` goes on from here.
"""

import asyncio
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.diagnosing.summary.status_view import status_of
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.known_backups import Backups
from etcdpilot.model.reports.status import Status
from etcdpilot.model.spec.backup_settings import LastCopy, interval_of
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.observing.members.brief_answers import ask_briefly
from etcdpilot.observing.state_reading import remember_identity
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.last_backup import predates_restore
from etcdpilot.state.records import (
    BACKUP_SIGNING,
    DAMAGED_COPIES,
    LAST_BACKUP,
    LAST_COPY,
    RECORDING,
    REHEARSAL,
)
from etcdpilot.state.schedules import (
    expects_backups,
    has_timer,
    missing_schedules,
    only_members_back_up,
)
from etcdpilot.state.stopped_members import recorded_stops
from etcdpilot.workflows.change.returned_members import answering_on_left_hosts

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext


async def status_of_cluster(context: ClusterContext) -> Status:
    """Ask the members once, and judge their answers by the rules of `doctor`."""
    evidence = with_records(await brief_answers(context), context)
    return status_of(diagnosis_of(evidence))


async def brief_answers(context: ClusterContext) -> ClusterEvidence:
    """Ask the members, and the old ones on hosts that a restore has left behind."""
    recorded = remember_identity(context.identity)
    evidence, elsewhere = await asyncio.gather(
        ask_briefly(context.wanted.roster, context.connection, recorded),
        answering_on_left_hosts(context),
    )
    return replace(evidence, returned=(*evidence.returned, *elsewhere))


def with_records(evidence: ClusterEvidence, context: ClusterContext) -> ClusterEvidence:
    """Add what the cluster file and the state directory say of members and backups."""
    has_hosts = context.wanted.has_hosts
    return replace(
        evidence,
        managed=has_hosts,
        wanted=context.wanted if has_hosts else None,
        shown_manager=context.wanted.manager,
        stops=recorded_stops(context.state),
        backups=known_backups(context),
    )


NEVER_COPIED = "No backup was copied to it from this machine yet."


def stay_on_hosts(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Tell whether nothing is set up that takes backups off the hosts of the members.

    That is not known of a cluster that somebody else has built, unless it relies on our snapshots.
    """
    if wanted.backup is not None and expects_backups(wanted, state):
        has_store = bool(wanted.backup.store or wanted.backup.copy or wanted.backup.stream)
        return only_members_back_up(wanted, state) and not has_store
    return wanted.has_snapshots_by_default and not has_timer(state)


def known_backups(context: ClusterContext) -> Backups:
    """Summarize the backups for `status`: the newest one, the schedule, and known problems.

    This reads only the state directory, because asking the store would take too long.
    """
    newest, backup = context.state.read(LAST_BACKUP), context.wanted.backup
    age = context.clock.now() - newest.taken_at if newest else None
    missing = tuple(missing_schedules(context.wanted, context.state))
    damage = tuple(context.state.read(DAMAGED_COPIES).items())
    is_outdated = predates_restore(context.state)
    on_hosts = stay_on_hosts(context.wanted, context.state)
    if backup is None or on_hosts or not expects_backups(context.wanted, context.state):
        known = Backups(newest, age, None, missing, damage=damage, predates_restore=is_outdated)
        return replace(known, stay_on_hosts=on_hosts)
    on_members = only_members_back_up(context.wanted, context.state)
    every = interval_of(backup.on_members.schedule if on_members else backup.schedule)
    copy = None
    if backup.copy is not None:
        copy = context.state.read(LAST_COPY)
        if copy is None or copy.store != backup.copy.store:
            copy = LastCopy(backup.copy.store, newest.taken_at if newest else None, NEVER_COPIED)
    remote = tuple(each.store for each in backup.stores if each.is_remote)
    unencrypted = () if backup.keys.encrypt_to else remote
    own, signers = context.state.read(BACKUP_SIGNING), backup.keys.signed_by
    is_unknown = own is not None and own.public not in signers
    signers = (*signers, own.public) if own is not None and is_unknown else ()
    recording = context.state.read(RECORDING) if backup.stream else None
    by_operator = context.wanted.is_from_resource
    known = Backups(
        newest, age, every, missing, on_members, copy, unencrypted, signers, recording, by_operator
    )
    may_be_fork = any(each.may_run for each in context.state.former())
    return replace(
        known,
        damage=damage,
        predates_restore=is_outdated,
        may_be_fork=may_be_fork and not context.state.read(REHEARSAL),
    )
