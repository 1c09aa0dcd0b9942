"""Asks whether a cluster that works shall go on without writes that it has lost."""

import asyncio

from etcdpilot.diagnosing.database.past_data import ACCEPT
from etcdpilot.model.advice import Remedy
from etcdpilot.model.code_names import BEHIND_BACKUP
from etcdpilot.model.errors import LeftUnhealthy
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.next_step import ACCEPT_LOSS, ManualTask, NextStep, Question, Repair, Topic
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.doctor import past_data
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.unused_options import use_restore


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
        await past_data.accept_losses(evidence, context)
