"""Prepares the questions of `repair` about lost writes: those at stake, and those already gone.

A `LossSurvey` describes the loss. This module says which copy an answer would keep.
"""

__lazy_modules__ = [
    "etcdpilot.libs.snapshot.bbolt",
    "etcdpilot.libs.snapshot.mvcc",
    "etcdpilot.workflows.backup.restore_losses",
    "etcdpilot.workflows.context.external",
    "etcdpilot.workflows.context.loss_survey",
    "etcdpilot.workflows.context.pod_sites",
]

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from copy import replace
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.diagnosing.database.past_data_rules import ACCEPT
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import BEHIND_BACKUP
from etcdpilot.model.errors import EtcdpilotError, LeftUnhealthy
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.losses import CopyOrigin, DataTrouble, LossReport
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
    Deed,
    ManualTask,
    NextStep,
    Question,
    Repair,
    Topic,
)
from etcdpilot.model.repair_picture import Cure, HostState
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.histories import sides_of, worth_offering
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.workflows.backup.restore_losses import (
    add_backups,
    add_diagnosed,
    copy_of_source,
    restore_command_for,
    start_survey,
)
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.external import open_endpoints
from etcdpilot.workflows.context.loss_survey import LossSurvey
from etcdpilot.workflows.context.pod_sites import foreign_sites
from etcdpilot.workflows.doctor import past_data_probes
from etcdpilot.workflows.repair.repair_interface import RepairPlatform, RepairRun
from etcdpilot.workflows.repair.step_finder import is_about_loss, repairs_in
from etcdpilot.workflows.repair.unused_options import use_restore


async def with_loss_report(
    question: Question, platform: RepairPlatform, run: RepairRun, *, compares_keys: bool = True
) -> Question:
    """Return the question with a report of the writes at stake, if it is about a loss.

    If the copies cannot be listed, say so and return it as it is.
    """
    if question.loss is not None or not is_about_loss(question):
        return question
    try:
        async with open_survey(platform, run) as survey:
            if not compares_keys:
                survey.seconds = 0.0
            loss = await loss_at_stake(survey, question, platform, run)
    except EtcdpilotError as error:
        run.user.tell(f"The copies of the data cannot be listed. {error.summary}")
        return question
    return replace(question, loss=loss) if run.backup else offering_kept(question, loss)


async def loss_at_stake(
    survey: LossSurvey, question: Question, platform: RepairPlatform, run: RepairRun
) -> LossReport:
    """Compare the copies that an answer would give up with the one that it would keep.

    A question about histories compares these with each other. Beside a quorum, the leaving members
    are compared with it. Otherwise the likely source of the rebuild is compared with the newest.
    """
    picture = platform.picture
    if question.topic is Topic.HISTORY:
        histories = sides_of(platform.diagnosis.evidence)
        offered = [side[0].name for side in worth_offering(histories)]
        return await survey.between_histories([side[0].name for side in histories], offered)
    if picture.has_quorum and not picture.is_rebuilding:
        leaving = {name for repair in repairs_in(question) for name in repair.move.members}
        leaving = (leaving or {question.cause.where}) & survey.copies.keys()
        staying = (each for each in survey.ranked(CopyOrigin.MEMBER) if each.name not in leaving)
        used = next((each.name for each in staying if each.accepts_writes), "")
        return await survey.report(used, sorted(leaving) if used else (), None, leaving)
    used = likely_source(survey, question, platform, run)
    ahead = survey.ranked(CopyOrigin.MEMBER, CopyOrigin.BACKUP)[:1] if used else []
    others = [each.name for each in ahead if each.revision != survey.copies[used].revision]
    given_up = survey.copies.keys() - {used} if picture.is_rebuilding else ()
    return await survey.report(used, others, command_for_kept_copy(platform), given_up)


async def offer_kept_copies(
    error: EtcdpilotError, platform: RepairPlatform, run: RepairRun
) -> None:
    """Add to an error how to use data that was set aside, if the members have none to start with.

    Nothing is offered if there is a quorum, separate histories, an interrupted rebuild or an
    unmounted disk, or if members are only unreachable.
    """
    picture, failed = platform.picture, failed_members(platform.diagnosis.evidence)
    if picture.has_quorum or picture.histories or picture.is_rebuilding:
        return
    if any(member.examination.unmounted for member in failed):
        return
    if picture.can_have_quorum and not any(member.is_empty for member in failed):
        return
    async with open_survey(platform, run) as survey:
        loss = await survey.report("", (), command_for_kept_copy(platform), ())
    if loss.offers and any(each.trouble is not DataTrouble.UNREACHABLE for each in loss.causes):
        error.loss = replace(loss, advises=False)
        error.advice = Remedy(error.advice, *map(loss.offer_of, loss.offers))
        run.show_loss(error.loss)


def command_for_kept_copy(platform: RepairPlatform) -> Callable[[str], Command]:
    """Return a function that gives the command for rebuilding this cluster from a named copy."""
    gone = platform.picture.names(lambda member: member.host is not HostState.UP)
    if platform.cluster.owns_configuration:
        return restore_command_for(gone)
    return lambda name: Command("repair --rebuild --backup {}", name)


@asynccontextmanager
async def open_survey(platform: RepairPlatform, run: RepairRun) -> AsyncIterator[LossSurvey]:
    """Provide a survey of the members' copies of the data, with open connections to compare them.

    If there is neither a quorum nor a choice of histories, it also has the kept copies, and with a
    cluster file the backups.
    """
    picture = platform.picture
    needs_source = not (picture.has_quorum or picture.histories)
    async with AsyncExitStack() as stack:
        if inputs := platform.diagnosis.inputs:
            context = await stack.enter_async_context(platform.cluster.open())
            survey, connection = await start_survey(context, inputs), context.connection
            if needs_source:
                await add_backups(survey, context, inputs)
        else:
            survey = LossSurvey(datetime.now(UTC), foreign_sites(platform.cluster, run.tools_image))
            connection = await stack.enter_async_context(open_endpoints(platform.cluster.config))
        await add_diagnosed(survey, platform.diagnosis.evidence, picture, connection)
        if needs_source:
            survey.reads_volumes = not (run.dry_run or picture.names(lambda x: x.may_have_data))
            await survey.add_kept()
        yield survey


def likely_source(
    survey: LossSurvey, question: Question, platform: RepairPlatform, run: RepairRun
) -> str:
    """Name the copy that a "yes" would rebuild from, or return "" if only its plan can tell.

    That is the snapshot of an interrupted restore, the file of --backup, or the member or backup
    with the highest revision. The first two are also added to the survey.
    """
    repairs, restore = repairs_in(question), platform.restore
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


def losses_to_settle(diagnosis: Diagnosis, step: NextStep | None, run: RepairRun) -> list[Finding]:
    """Return the findings about lost writes to settle now, or none while another repair is left.

    Without --accept-data-loss, these are only the errors, and only once no failing member needs a
    person: nobody is asked about a mere suspicion. With it, suspicions count too, and it is enough
    that all voters are up.
    """
    losses = [finding for finding in diagnosis.findings if finding.denies is HealthQuestion.DATA]
    if step is not None and not isinstance(step, ManualTask):
        return []
    is_last = step is None or step.cause.denies is not None
    if ACCEPT_LOSS in run.options and (is_last or diagnosis.quorum.is_complete):
        return losses
    return [finding for finding in losses if finding.severity.is_bad and is_last]


def settle_losses(
    losses: list[Finding],
    evidence: ClusterEvidence,
    cluster: Cluster,
    run: RepairRun,
) -> None:
    """Ask whether the cluster shall go on without lost writes, and record a "yes".

    Otherwise raise the question. Going back to a copy is a command of its own, so also raise an
    error if the user has named a --backup and this run has changed nothing. A dry run raises
    LeftUnhealthy instead of recording.
    """
    if run.backup and not run.report.changes and cluster.owns_configuration:
        raise use_restore(run.backup, "The members work")  # whoever names it wants its keys
    for loss in losses:
        run.report.causes.setdefault((loss.rule, loss.where), loss)
        run.user.show_finding(loss.reworded(""))
    if run.backup and not run.report.changes:
        what = f"The members work, so {run.backup} was not used."
        raise LeftUnhealthy(what, remedy=losses[0].remedy)
    if not is_chosen(losses, run):
        run.answer(question_about(losses[0]))
    if run.dry_run:
        raise LeftUnhealthy("The loss would be accepted. This dry run has changed nothing.")
    asyncio.run(accept(evidence, cluster))
    run.report.changes.append("accepted the loss of writes; no copy or backup was deleted")


def is_chosen(losses: list[Finding], run: RepairRun) -> bool:
    """Tell whether an earlier answer in this run has given up these writes.

    It has if the user chose a history and other data was given up, or allowed a start behind the
    backup and that is the only loss.
    """
    names_history = run.has_chosen_history or any(option[0] == "--member" for option in run.options)
    if names_history and run.report.given_up:
        return True
    return run.has_allowed_lossy_start and all(finding.rule == BEHIND_BACKUP for finding in losses)


def question_about(loss: Finding) -> Question:
    """Return the question whether to accept these lost writes.

    "No" names the ways to get them back.
    """
    ways_back = (each for each in Remedy(loss.remedy).lines() if each not in ACCEPT.lines())
    go_on = Remedy("Yes: Go on without them. This deletes nothing.")
    answers = (
        ManualTask(loss, "No: " + Remedy(*ways_back)),
        Repair(loss, go_on, options=(ACCEPT_LOSS,)),
    )
    text = "The members work, but writes are lost. Do you accept that?"
    return Question(loss, Topic.DATA_LOSS, text, answers)


async def accept(evidence: ClusterEvidence, cluster: Cluster) -> None:
    """Record that the user accepts the lost writes, so that `doctor` no longer reports them."""
    async with cluster.open(needs_members=False) as context:
        await past_data_probes.accept_losses(evidence, context)
