"""Adds the facts to each question of `repair` about a loss: the copies, and how they differ."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from copy import replace
from datetime import UTC, datetime
from itertools import permutations
from pathlib import Path

from etcdpilot.diagnosing.cluster_state import serving_apart
from etcdpilot.diagnosing.database.histories import answering_copies
from etcdpilot.diagnosing.faults.lost_data import data_faults
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.losses import CopyOrigin, DataTrouble, LossReport
from etcdpilot.model.next_step import Deed, Question, Repair, Topic
from etcdpilot.model.repair_picture import Cure, HostState
from etcdpilot.model.reports.histories import sides_of, worth_offering
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.observing.keys.key_counts import QUESTION_SECONDS
from etcdpilot.state.restores import unfinished
from etcdpilot.workflows.backup.losses import copy_of_source, restore_command_for, start_survey
from etcdpilot.workflows.change.gate import STORE_SECONDS
from etcdpilot.workflows.change.member_copies import MemberReader
from etcdpilot.workflows.context.external import open_endpoints
from etcdpilot.workflows.context.loss_survey import LossSurvey
from etcdpilot.workflows.context.pod_sites import foreign_sites
from etcdpilot.workflows.context.stored_copies import stored_copies
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.interface import RepairPlatform, RepairRun
from etcdpilot.workflows.repair.next_step import is_about_loss, repairs_in
from etcdpilot.workflows.repair.own.own_members import OwnMembers

SurveyedPlatform = OwnMembers | ForeignMembers  # those that lead to the members' data


async def with_loss_report(
    question: Question, platform: RepairPlatform, run: RepairRun, seconds: float = QUESTION_SECONDS
) -> Question:
    """Return the question with a report of the writes at stake, if it is about a loss.

    If the copies cannot be listed, say so and return it as it is. Comparing keys may take
    `seconds`.
    """
    if question.loss is not None or not is_about_loss(question):
        return question
    if not isinstance(platform, SurveyedPlatform):
        return question
    try:
        return await add_loss_report(question, platform, run, seconds)
    except EtcdpilotError as error:
        run.user.tell(f"The copies of the data cannot be listed. {error.summary}")
        return question


async def add_loss_report(
    question: Question, platform: SurveyedPlatform, run: RepairRun, seconds: float
) -> Question:
    """List and compare the copies of the data, and return the question with their loss report.

    A question about histories compares these with each other. Beside a quorum, the leaving members
    are compared with it. Otherwise the likely source of the rebuild is compared with the newest
    copy, and kept copies become further answers unless the user has named a backup.
    """
    async with open_survey(platform, run) as survey:
        survey.seconds = seconds
        if question.topic is Topic.HISTORY:
            return replace(question, loss=await report_of_histories(survey, platform))
        if platform.picture.has_quorum and not platform.picture.is_rebuilding:
            return replace(question, loss=await report_of_leaving_members(survey, question))
        used = likely_source(survey, question, platform, run)
        ahead = survey.ranked(CopyOrigin.MEMBER, CopyOrigin.BACKUP)[:1] if used else []
        others = [each.name for each in ahead if each.revision != survey.copies[used].revision]
        given_up = survey.copies.keys() - {used} if platform.picture.is_rebuilding else ()
        loss = await survey.report(used, others, command_for_kept_copy(platform), given_up)
    return replace(question, loss=loss) if run.backup else offering_kept(question, loss)


async def report_of_kept_copies(platform: RepairPlatform, run: RepairRun) -> LossReport | None:
    """Return a report that offers kept copies, if the members have no data to start with.

    Return None if there is a quorum, separate histories, an interrupted rebuild or an unmounted
    disk, if members are only unreachable, or if no kept copy is worth offering.
    """
    picture = platform.picture
    if picture.has_quorum or picture.histories or picture.is_rebuilding:
        return None
    if not isinstance(platform, SurveyedPlatform):
        return None
    failed = failed_members(platform.diagnosis.evidence)
    if any(member.examination.unmounted for member in failed):
        return None  # that disk has the data
    if picture.can_have_quorum and not any(member.is_empty for member in failed):
        return None
    async with open_survey(platform, run) as survey:
        loss = await survey.report("", (), command_for_kept_copy(platform), ())
    is_lost = any(each.trouble is not DataTrouble.UNREACHABLE for each in loss.causes)
    return replace(loss, advises=False) if loss.offers and is_lost else None


def command_for_kept_copy(platform: RepairPlatform) -> Callable[[str], Command]:
    """Return a function that gives the command for rebuilding this cluster from a named copy."""
    gone = platform.picture.names(lambda member: member.host is not HostState.UP)
    if isinstance(platform, OwnMembers):
        return restore_command_for(gone)
    return lambda name: Command("repair --rebuild --backup {}", name)


@asynccontextmanager
async def open_survey(platform: SurveyedPlatform, run: RepairRun) -> AsyncIterator[LossSurvey]:
    """Provide a survey of the members' copies of the data, with open connections to compare them.

    If there is neither a quorum nor a choice of histories, it also has the kept copies, and with a
    cluster file the backups.
    """
    picture = platform.picture
    needs_source = not (picture.has_quorum or picture.histories)
    reads_volumes = not (run.dry_run or picture.names(lambda member: member.may_have_data))
    if isinstance(platform, OwnMembers):
        async with platform.goal.cluster.open() as context:
            survey = await start_survey(context, platform.inputs)
            await add_diagnosed(survey, platform, context.connection)
            if needs_source:
                hosts = platform.inputs.observed.reachable.keys() & context.wanted.names
                stored = await stored_copies(context, sorted(hosts), STORE_SECONDS)
                survey.add_stored(stored, platform.inputs.recorded.cluster_id)
                survey.reads_volumes = reads_volumes
                await survey.add_kept()
            yield survey
        return
    sites = foreign_sites(platform.cluster, run.tools_image)
    survey = LossSurvey(datetime.now(UTC), sites)
    async with open_endpoints(platform.cluster.config) as connection:
        await add_diagnosed(survey, platform, connection)
        if needs_source:
            survey.reads_volumes = reads_volumes
            await survey.add_kept()
        yield survey


async def add_diagnosed(
    survey: LossSurvey, platform: RepairPlatform, connection: ClusterConnection
) -> None:
    """Add the members' copies of the data to a survey, with the faults that the diagnosis found."""
    evidence = platform.diagnosis.evidence
    for name in platform.picture.names(lambda member: member.host is not HostState.UP):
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
    names = {member.name for member in platform.picture.members} | survey.copies.keys()
    await survey.add_stopped(sorted(x for x in names if not survey.inventory.can_open(x)))


async def report_of_histories(survey: LossSurvey, platform: RepairPlatform) -> LossReport:
    """Compare the diverged histories, and report what keeping each would lose of the others."""
    histories = sides_of(platform.diagnosis.evidence)
    pairs = [
        (other[0].name, kept[0].name)
        for kept, other in permutations(histories, 2)
        if kept in worth_offering(histories) and kept[0].name != other[0].name
    ]
    return await survey.between(pairs)


async def report_of_leaving_members(survey: LossSurvey, question: Question) -> LossReport:
    """Compare the members that would give up their data with the quorum, and report the loss."""
    leaving: set[str] = set()
    for repair in repairs_in(question):
        leaving.update(repair.move.members)
    leaving = (leaving or {question.cause.where}) & survey.copies.keys()
    staying = (each for each in survey.ranked(CopyOrigin.MEMBER) if each.name not in leaving)
    used = next((each.name for each in staying if each.accepts_writes), "")
    return await survey.report(used, sorted(leaving) if used else (), None, leaving)


def likely_source(
    survey: LossSurvey, question: Question, platform: RepairPlatform, run: RepairRun
) -> str:
    """Name the copy that a "yes" would rebuild from, or return "" if only its plan can tell.

    That is the snapshot of an interrupted restore, the file of --backup, or the member or backup
    with the highest revision. The first two are also added to the survey.
    """
    repairs = repairs_in(question)
    restore = unfinished(platform.context.state) if isinstance(platform, OwnMembers) else None
    if restore and any(repair.move.cure is Cure.FINISH_REBUILD for repair in repairs):
        path = restore.source.path
        survey.add_snapshot(
            copy_of_source(restore.source, None).with_storage(reference=path), Path(path)
        )
        return restore.source.name
    if run.backup and any(map(restores_backup, repairs)):
        add_plain_file(survey, run.backup)
        return run.backup if run.backup in survey.copies else ""
    origins = [CopyOrigin.MEMBER]
    if any(map(restores_backup, repairs)):
        origins = [CopyOrigin.BACKUP]
    elif any(repair.move.cure is Cure.REBUILD for repair in repairs):
        if not all(each.revision for each in survey.ranked(CopyOrigin.MEMBER)):
            return ""
        origins.append(CopyOrigin.BACKUP)
    return next((each.name for each in survey.ranked(*origins)), "")


def add_plain_file(survey: LossSurvey, name: str) -> None:
    """Add a snapshot to the survey, if `name` is a plain database file on this machine.

    Any other, such as an encrypted or stored backup, is skipped: only the plan reads it.
    """
    with suppress(OSError, Corrupt), BoltFile.open(Path(name)) as database:
        source = RestoreSource(name, name, 0, "", read_revisions(database).current, None)
        survey.add_snapshot(copy_of_source(source, None), Path(name))


def restores_backup(repair: Repair) -> bool:
    """Tell whether the repair's command is `restore latest`."""
    return repair.deed is Deed.RESTORE_LATEST


def offering_kept(question: Question, loss: LossReport) -> Question:
    """Return the question with its loss, and an answer for each kept copy that beats the backup.

    These are added only if its last answer is `restore latest`. Each needs --backup with the copy's
    name, so --accept-data-loss alone chooses none of them.
    """
    *others, last = question.answers
    if not (isinstance(last, Repair) and restores_backup(last) and loss.offers):
        return replace(question, loss=loss)
    *reasons, last_label = last.label.lines()
    kept: list[Repair] = []
    for name in loss.offers:
        revision = loss.copy(name).revision or "unknown"
        label = Remedy(f"Restore the kept copy {name}, at revision {revision}:")
        if not kept:  # the reasons stand once, before the first answer that restores
            label = Remedy(*reasons, label)
        kept.append(replace(last, remedy=label, options=(*last.options, ("--backup", name))))
    last = replace(last, remedy=Remedy(last_label))
    return replace(question, answers=(*others, *kept, last), loss=replace(loss, advises=False))
