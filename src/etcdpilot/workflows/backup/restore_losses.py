"""Fills a `LossSurvey` with what a command has seen, and says what a restore would lose."""

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.backups.stream.recorded_moments import NewestData
from etcdpilot.diagnosing.cluster_state import serving_apart
from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.faults.lost_data import data_faults
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import WOULD_LOSE_WRITES
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.losses import CopyOrigin, DataTrouble, ListedCopy, LossReport
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.repair_picture import HostState, Picture
from etcdpilot.model.reports.copies import CopyContent, CopyKind, DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_snapshots import time_in
from etcdpilot.model.reports.unused_data import split_name
from etcdpilot.model.state.restore_record import Restore, RestoreSource
from etcdpilot.planning.checks.data_checks import lost_data, other_owner
from etcdpilot.planning.commands.recover_quorum import members_with_former_data
from etcdpilot.state.store import RECOVERY
from etcdpilot.workflows.change.gate import STORE_SECONDS
from etcdpilot.workflows.change.member_copies import MemberReader
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.copy_sites import sites_of
from etcdpilot.workflows.context.loss_survey import LossSurvey, as_row
from etcdpilot.workflows.context.stored_copies import (
    RECORDED,
    described_by,
    recording,
    stored_copies,
)


def restore_command_for(lost: Collection[str]) -> Callable[[str], Command]:
    """Return a function that gives the `restore` command for a copy's name, with these `--lost`."""

    def command(name: str) -> Command:
        words = ("--at", "latest") if name == RECORDED else name
        return Command("restore {}", words).option("--lost", *lost)

    return command


async def start_survey(context: ClusterContext, inputs: PlanningInput) -> LossSurvey:
    """Start the list of copies for a loss report, with what was observed of the members.

    It has the running voters, and the reason why the data of each other member cannot be used.
    """
    survey, observed = LossSurvey(context.clock.now(), state=context.state), inputs.observed
    try:
        survey.sites = await sites_of(context, former=False)
    except EtcdpilotError as error:
        survey.inventory.unexamined = dict.fromkeys(context.wanted.names, error.summary)
    add_unusable_members(survey, context, inputs)
    survey.may_serve = {
        name: True for name in members_with_former_data(inputs) if observed.reachable[name].runs
    }
    if observed.etcd.answers:
        survey.may_serve |= dict.fromkeys(observed.etcd.denying, True)
    add_running_voters(survey, context, inputs)
    return survey


def add_unusable_members(
    survey: LossSurvey, context: ClusterContext, inputs: PlanningInput
) -> None:
    """Note each member that is unreachable, or whose data is foreign, outdated, damaged or gone."""
    observed = inputs.observed
    for name in observed.without_silent_nodes().unreachable.keys() - observed.etcd.answers.keys():
        survey.add_cause(name, DataTrouble.UNREACHABLE)
    if inputs.recorded.is_between_clusters:
        return  # the old data is the newest, and a member without any has only set it aside
    for name, fault in lost_data(inputs).items():
        data = observed.reachable[name].data
        if other_owner(inputs, name):
            survey.add_cause(name, DataTrouble.UNUSABLE, f"it is {fault}")
        elif data.has_member:
            survey.add_cause(name, DataTrouble.OUTDATED, f"it is {fault}")
        elif data.lacks_wal:
            # The volume of a pod is not seen, so nothing says that it has a database.
            is_seen = context.wanted.abilities.has_shell
            trouble = DataTrouble.DAMAGED if is_seen else DataTrouble.MISSING
            survey.add_cause(name, trouble, "there is no WAL")
        else:
            survey.add_cause(name, DataTrouble.MISSING)


def add_running_voters(survey: LossSurvey, context: ClusterContext, inputs: PlanningInput) -> None:
    """Add each voter that has given its status to the survey, with its revision and its leader.

    One for which the connection has no endpoint is left out.
    """
    connection = context.connection
    members = tuple(inputs.entries.values())
    for name, status in inputs.observed.etcd.answers.items():
        if name not in connection.endpoints or status.is_learner:
            continue
        client = connection.client().at(connection.endpoints[name])
        copy = DataCopy(
            name, as_hex(status.cluster_id), "", members, content=CopyContent(status.revision)
        )
        survey.add_running(copy.with_process(leader=status.leader), client)


async def add_diagnosed(
    survey: LossSurvey, evidence: ClusterEvidence, picture: Picture, connection: ClusterConnection
) -> None:
    """Add the members' copies of the data to a survey, with the faults that the diagnosis found."""
    for name in picture.names(lambda member: member.host is not HostState.UP):
        survey.add_cause(name, DataTrouble.UNREACHABLE)
    survey.aliases = {member.name: member.location.name for member in failed_members(evidence)}
    for cause in data_faults(evidence):
        survey.causes.setdefault(cause.member, cause)
    survey.may_serve = dict.fromkeys(survey.may_serve, False)
    survey.may_serve |= {member.name: True for member in evidence.returned if member.has_leader}
    survey.may_serve |= {member.name: True for member in serving_apart(evidence)}
    reader = MemberReader(evidence, connection, None)
    for diagnosed in (*answering_copies(evidence), *evidence.copies):
        # The diagnosis has only estimated these.
        copy = diagnosed.with_content(keys=None).with_process(runs=False)
        if copy.url:
            survey.add_running(copy, reader.client_at(copy.url))
        elif copy.name not in survey.copies:
            survey.inventory.add(copy)
    names = {member.name for member in picture.members} | survey.copies.keys()
    await survey.add_stopped(sorted(x for x in names if not survey.inventory.can_open(x)))


async def add_backups(survey: LossSurvey, context: ClusterContext, inputs: PlanningInput) -> None:
    """Add the best backups, from the stores and the hosts that answer soon."""
    stored = await stored_copies(context, inputs.observed.reachable, STORE_SECONDS)
    survey.add_stored(stored, inputs.recorded.cluster_id)


def copy_of_source(source: RestoreSource, manifest: Manifest | None) -> DataCopy:
    """Describe the snapshot of a restore.

    Its time is the moment of a point-in-time restore, or that in the manifest. Without either, it
    is the modification time of the file, or None if there is no such file.
    """
    kind = CopyKind.KEPT if split_name(source.name) else CopyKind.BACKUP
    copy = DataCopy(source.name, "", kind=kind, content=CopyContent(source.revision))
    if source.moment or source.name == RECORDED:
        return copy.with_storage(time=source.moment.time if source.moment else None)
    is_of_recovery = Path(source.path).parent.name == RECOVERY  # its name is only a description
    copy = copy.with_storage(reference=source.path if is_of_recovery else source.name)
    if manifest is not None:
        return copy.with_storage(time=manifest.taken_at).with_content(keys=manifest.keys)
    if taken_at := time_in(source.name):
        return copy.with_storage(time=taken_at)
    with suppress(OSError):
        written = datetime.fromtimestamp(Path(source.name).stat().st_mtime, UTC)
        return copy.with_storage(time=written, is_time_of_file=True)
    return copy


async def loss_by_restore(
    context: ClusterContext, inputs: PlanningInput, restore: Restore, manifest: Manifest | None
) -> LossReport:
    """Report which writes of the members a restore of this snapshot would lose.

    Copies that earlier repairs have kept are offered if no member serves, or the snapshot is ahead
    of the members.
    """
    survey = await start_survey(context, inputs)
    source, lost, hosts = restore.source, restore.lost, inputs.observed.reachable
    restored = {name for name, host in hosts.items() if host.data.cluster_id == restore.cluster_id}
    for name in restored:
        survey.copies.pop(name, None)
    survey.add_snapshot(copy_of_source(source, manifest), Path(source.path))
    silent = hosts.keys() - survey.copies.keys() - restored
    may_serve = silent & inputs.observed.membership.may_serve
    unreadable = sorted(name for name in may_serve if hosts[name].runs_on_deleted_data)
    silent -= set(unreadable)
    await survey.add_stopped(sorted(name for name in silent if hosts[name].data.has_files))
    survey.may_serve |= dict.fromkeys(silent.intersection(inputs.observed.etcd.denying), True)
    present = survey.best_of_each_cluster(CopyOrigin.MEMBER)
    for name in unreadable:
        survey.add(DataCopy(name, ""), "files deleted or moved")
        survey.may_serve[name] = True
        present.append(survey.row(name))
    is_in_doubt = not survey.accepting_writes() or (present[0].revision or 0) < source.revision
    if is_in_doubt or split_name(source.name):
        survey.reads_volumes = context.lock is not None and not present
        await survey.add_kept()
    offer_command = restore_command_for(lost) if is_in_doubt else None
    return await survey.report(source.name, [copy.name for copy in present], offer_command)


def with_newer_backups(loss: LossReport, newest: NewestData) -> LossReport:
    """Add the store's last backups and its recorded changes, if they may be newer than the source.

    After a wrong clock, a rolled-back disk or `--keep-revisions`, the last backup by date is not
    the last in the store's history or by revision. So each is listed, with what speaks for it.
    """
    used, backups = loss.copy(loss.used), newest.stored.sound
    by_date = sorted(backups, key=lambda backup: backup.taken_at)
    by_revision = sorted(backups, key=lambda backup: backup.revision)
    last = (*backups[-1:], *by_date[-1:], *by_revision[-1:])
    candidates = [described_by(backup, backup.name) for backup in last]
    end = newest.recorded
    if end and newest.recording_is_newer and end.last != used.revision:
        candidates.append(recording("", end.last).with_storage(time=end.until))
    return with_newer_copies(loss, candidates)


def with_newer_copies(loss: LossReport, candidates: Iterable[DataCopy]) -> LossReport:
    """Add those of these copies that have a later date or a higher revision than the source."""
    used, copies = loss.copy(loss.used), {copy.name: copy for copy in loss.copies}
    for row in map(as_row, candidates):
        if note := why_newer(row, used):
            copies.setdefault(row.name, replace(row, note=note))
    return replace(loss, copies=tuple(copies.values()))


def why_newer(copy: ListedCopy, used: ListedCopy) -> str:
    """Say whether a copy has a later date than the used one, a higher revision, or both."""
    reasons = []
    if copy.time and used.time and copy.time > used.time:
        reasons.append("later date")
    if (copy.revision or 0) > (used.revision or 0):
        reasons.append("higher revision")
    return ", ".join(reasons)


async def loss_without_data(
    context: ClusterContext, inputs: PlanningInput, lost: Collection[str]
) -> LossReport:
    """List the backups and the kept copies, if no member has data for a recovery."""
    survey = await start_survey(context, inputs)
    await survey.add_stopped(list(survey.causes))
    await add_backups(survey, context, inputs)
    survey.reads_volumes = context.lock is not None
    await survey.add_kept()
    return await survey.report("", (), restore_command_for(lost), ())


def require_named_source(loss: LossReport, to_backup: Remedy | Command) -> None:
    """Raise Refused if a backup that nobody has named would be used beside a newer kept copy.

    An option that accepts any loss does not choose between the two. A copy that cannot be read
    counts as newer, unless it was set aside before the backup was taken.
    """
    backup, newer = loss.copy(loss.used), []
    for kept in map(loss.copy, loss.offers):
        is_earlier = kept.time and backup.time and kept.time < backup.time
        if kept.revision or not is_earlier:
            newer.append(kept.name)
    if not newer:
        return
    refusal = Refused(
        f"A kept copy may have newer data than {backup.name}. Nothing was changed.",
        why="Name the data that the cluster shall go on with.",
        remedy=Remedy(*map(loss.offer_of, newer), "To use the backup instead:", to_backup),
        code=WOULD_LOSE_WRITES,
    )
    raise refusal.with_facts(topic=Topic.DATA_LOSS.value).with_loss(replace(loss, advises=False))


def offering_kept_copies(error: EtcdpilotError, loss: LossReport) -> EtcdpilotError:
    """Attach the loss report to an error that found no usable data, and return that error.

    If the report offers kept copies, the error's text and advice are changed to offer them first.
    """
    error.loss = replace(loss, advises=False)
    if loss.offers:
        error.what = "The members cannot start with their data, but there are kept copies."
        error.advice = Remedy(*map(loss.offer_of, loss.offers), "Otherwise: " + error.advice)
        error.with_facts(topic=Topic.DATA_LOSS.value)
    return error
