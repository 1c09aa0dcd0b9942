"""Runs the tasks that a person can start without a plan, such as a backup.

Each has an annotation of its own, so none displaces another, or a restore that waits for approval.
A task runs once for each new value, which `status.tasks.NAME.done` then repeats.
"""

from collections.abc import Awaitable, Callable
from copy import replace
from datetime import UTC, datetime
from functools import partial

from etcdpilot.backups.verification import judge
from etcdpilot.console.error_output import unforeseen
from etcdpilot.features.operator.backup_status import write_backup_list
from etcdpilot.features.operator.conditions import StatusProblem, for_reader, timestamp
from etcdpilot.features.operator.setback import Setback
from etcdpilot.features.operator.status_writer import ResourceReport
from etcdpilot.features.operator.upkeep import RoundUpkeep
from etcdpilot.libs.snapshot.snapshot_values import Expected
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import Busy, ClusterFailed, SpecError
from etcdpilot.model.json_values import to_json
from etcdpilot.model.reports.upkeep_tasks import Outcome, Task
from etcdpilot.model.spec.resources import OnDemand
from etcdpilot.workflows.backup.backups import take_backup
from etcdpilot.workflows.backup.store_checks import StoreCheck
from etcdpilot.workflows.context.backup_stores import store_of
from etcdpilot.workflows.context.cluster import Cluster


def is_pending(task: OnDemand, report: ResourceReport) -> bool:
    done = report.status.get("tasks", {}).get(task.value, {}).get("done")
    return report.annotation(task.annotation) not in ("", done)


def last_failure(task: OnDemand, report: ResourceReport) -> Setback | None:
    """Return it, unless the annotation has changed since."""
    entry = report.status.get("tasks", {}).get(task.value, {})
    is_same = entry.get("asked") == report.annotation(task.annotation)
    return Setback.read(entry.get("setback")) if is_same else None


def task_problems(report: ResourceReport) -> list[StatusProblem]:
    problems = []
    for task in OnDemand:
        if setback := last_failure(task, report):
            what = f"The requested task `{task.value}` has failed: {setback.what}"
            withdrawal = report.name.annotate(task.annotation, None)
            remedy = Remedy(setback.remedy, "To withdraw it:", withdrawal)
            problem, key = setback.problem("TaskFailed"), f"requested {task.value}"
            problems.append(replace(problem, what=what, remedy=remedy, key=key))
    return problems


async def run_pending(report: ResourceReport, cluster: Cluster, *, retries: bool) -> bool:
    """Run them, and tell whether one has succeeded. `retries`: do not wait after a failure."""
    has_succeeded = False
    for task in OnDemand:
        if not report.annotation(task.annotation) and task.value in report.status.get("tasks", {}):
            report.write({"tasks": {task.value: None}})
        setback = last_failure(task, report)
        must_wait = setback is not None and setback.until > datetime.now(UTC) and not retries
        if is_pending(task, report) and not must_wait:
            has_succeeded |= await run_task(task, report, cluster)
    return has_succeeded


async def run_task(task: OnDemand, report: ResourceReport, cluster: Cluster) -> bool:
    """Record its result or its failure. Raises Busy, after which the next round tries again."""
    asked = report.annotation(task.annotation)
    entry: dict[str, object] = {"asked": asked, "done": None, "result": None, "setback": None}
    try:
        if cluster.wanted.backup is None and task is not OnDemand.DIAGNOSE:
            remedy = Remedy("Add the section `backup`:", report.name.kubectl("edit"))
            raise SpecError("The spec names no backup store.", remedy=remedy)
        result = await WORK[task](report, cluster)
        entry |= {"done": asked, "result": for_reader(result, report.name)}
    except Busy:
        raise
    except Exception as error:
        before = last_failure(task, report)
        setback = Setback.after(before, unforeseen(error), report.name, datetime.now(UTC))
        entry["setback"] = to_json(setback)
    report.write({"tasks": {task.value: {**entry, "time": timestamp(datetime.now(UTC))}}})
    return entry["setback"] is None


async def back_up(report: ResourceReport, cluster: Cluster) -> Advice:
    """Take a backup that `keep` does not delete, as `backup save` does. Return its name."""
    store = store_of(cluster.wanted, cluster.state)
    async with cluster.open() as context:
        saved = await take_backup(context, store, "", cluster.state, scheduled=False)
    message = Remedy(f"{saved.manifest.name} was taken on request.", *saved.warnings, *saved.notes)
    report.event("BackedUp", for_reader(message, report.name))
    await write_backup_list(report, cluster)
    return saved.manifest.name


async def repair_backups(report: ResourceReport, cluster: Cluster) -> Advice:
    """Do what `backup verify --repair` does."""
    store, examine = store_of(cluster.wanted, cluster.state), partial(judge, expected=Expected())
    copies = await StoreCheck(store, cluster.wanted, cluster.state, examine).repair()
    await write_backup_list(report, cluster)
    if damaged := [each for each in copies if not each.passes]:
        raise ClusterFailed(
            "Some backups or recorded changes are still damaged, or cannot be read.",
            why="\n".join(f"{each.where}: {each.verdict.faults[0].what}" for each in damaged),
            remedy=Remedy(
                "The newest one is never given up. Take a new one:", Command("backup save")
            ),
        )
    given_up = sum(each.given_up for each in copies)
    intact = sum(each.verdict.sound for each in copies)
    result = f"Intact copies: {intact}. Given up: {given_up}."
    report.event("BackupsRepaired", result)
    return result


async def drill(report: ResourceReport, cluster: Cluster) -> Advice:
    (result,) = await RoundUpkeep(report, cluster).run_tasks({Task.TEST_RESTORE})
    if result.outcome is not Outcome.DONE:
        raise ClusterFailed("The restore drill did not pass.", why=str(result.text))
    return result.text


async def diagnose(report: ResourceReport, cluster: Cluster) -> Advice:
    (result,) = await RoundUpkeep(report, cluster).run_tasks({Task.DOCTOR})
    return result.text


WORK: dict[OnDemand, Callable[[ResourceReport, Cluster], Awaitable[Advice]]] = {
    OnDemand.BACKUP: back_up,
    OnDemand.REPAIR_BACKUPS: repair_backups,
    OnDemand.DRILL: drill,
    OnDemand.DIAGNOSE: diagnose,
}
