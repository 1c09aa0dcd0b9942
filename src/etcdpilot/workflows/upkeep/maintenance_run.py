"""One run of the automatic maintenance. `run` is the table of contents.

Every task uses the workflow of a command, with the same lock and the same safety checks. A task
that fails does not keep the others from running.
"""

import secrets
from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from etcdpilot.applying.health import is_shared, prove
from etcdpilot.backups.store_interface import StoreFailed
from etcdpilot.backups.stream.point_in_time import rebuilt
from etcdpilot.backups.stream.recorded_moments import locate
from etcdpilot.backups.verification import judge, snapshot_named
from etcdpilot.diagnosing.summary.upkeep_result import doctor_result
from etcdpilot.files.growing_logs import trim_log
from etcdpilot.libs.snapshot.snapshot_values import Expected
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import DATABASE_FRAGMENTED
from etcdpilot.model.errors import Busy, EtcdpilotError, NotInCharge
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.reports.health_answers import ProofOf
from etcdpilot.model.reports.known_backups import repair_advice
from etcdpilot.model.reports.upkeep_tasks import (
    LOCK,
    NOTHING_CHECKED,
    Outcome,
    SkippedCheck,
    Task,
    TaskResult,
    Trouble,
    UpkeepRecord,
)
from etcdpilot.model.spec.upkeep_policy import Action, AutomaticChange
from etcdpilot.model.units import plural
from etcdpilot.planning.commands.maintenance_tasks import WEEK, due_tasks, intervals
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.state.last_backup import predates_restore
from etcdpilot.state.records import UNPACKED
from etcdpilot.state.schedules import note_scheduled_run, note_scheduled_start
from etcdpilot.state.upkeep_notes import TASKS, only_run
from etcdpilot.workflows.change.abandoned_restores import clear_up_after_restore
from etcdpilot.workflows.change.outdated_copies import is_tracked
from etcdpilot.workflows.context.backup_stores import store_of
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN, DryRunEnded
from etcdpilot.workflows.context.recorded_changes import chains_in
from etcdpilot.workflows.doctor.past_data_probes import note_losses
from etcdpilot.workflows.upkeep.backup_warnings import store_warnings, unfinished_work
from etcdpilot.workflows.upkeep.certificate_task import renew_certificates
from etcdpilot.workflows.upkeep.repair_task import repair_problems
from etcdpilot.workflows.upkeep.sender import notify
from etcdpilot.workflows.upkeep.unattended import (
    MaintainedCluster,
    Postponed,
    Proposed,
    change_unattended,
)

LONG_TASKS = (Task.BACKUP, Task.COMPARE, Task.TEST_RESTORE)
# A change that only waits for its time was planned, so nothing refuses it any more.
ONLY_PLANNED = SkippedCheck(except_codes=("I", "REF", "TOOL"))
DRILL = "drill"  # the key of a backup that cannot be restored


async def run(
    cluster: MaintainedCluster,
    only: frozenset[Task],
    show: Callable[[TaskResult], None],
) -> None:
    """Carry out the tasks that are due, or those in `only`, and record each result at once."""
    state = cluster.state
    wanted = {*intervals(cluster.wanted), *only}
    for task in tasks_to_run(cluster, only):
        if task in LONG_TASKS:
            state.amend(TASKS, partial(with_begun, task))
        result = with_verdict(await result_of(task, cluster), cluster)
        state.amend(TASKS, partial(with_ended, result, wanted))
        show(result)


def with_begun(task: Task, record: UpkeepRecord) -> UpkeepRecord:
    return replace(record, begun=task)


def with_ended(result: TaskResult, wanted: set[Task], record: UpkeepRecord) -> UpkeepRecord:
    """Record a result, and also the task in which an earlier run was killed."""
    if record.begun not in (None, result.task):
        assert record.begun is not None
        why = "The last run ended in this task: it hung, ran out of memory, or was killed."
        record = record.with_result(TaskResult(record.begun, Outcome.WAITING, why), now())
    return replace(record.limited_to(wanted), begun=None).with_result(result, now())


def tasks_to_run(cluster: MaintainedCluster, only: frozenset[Task]) -> list[Task]:
    """List them in their order. If a long task has killed the last run, the long ones come last:
    otherwise a store that hangs would keep every run from `doctor` and from sending messages."""
    record = cluster.state.read(TASKS)
    tasks = set(only or due_tasks(intervals(cluster.wanted), record, now()))
    if not only and predates_restore(cluster.state):
        tasks.add(Task.BACKUP)
    last = LONG_TASKS if record.begun else ()
    return sorted((each for each in Task if each in tasks), key=lambda each: each in last)


async def result_of(task: Task, cluster: MaintainedCluster) -> TaskResult:
    """Also if it fails, in whatever way. Raises NotInCharge, after which no other task may run."""
    try:
        return await WORK[task](cluster)
    except NotInCharge as error:
        error.advice += Remedy(
            "\nIf a timer runs here, remove it:", Command("upkeep install --remove")
        )
        raise
    except Proposed as error:
        return replace(done(task, error.what), unchecked=(SkippedCheck(codes=("TLS",)),))
    except Postponed as error:
        return TaskResult(task, Outcome.WAITING, error.what, unchecked=(ONLY_PLANNED,))
    except Busy as error:
        what = "The maintenance cannot change the cluster, because another command has the lock."
        blocked = SkippedCheck("", what, error.summary, error.advice, about=LOCK)
        return TaskResult(task, Outcome.WAITING, error.what, unchecked=(blocked,))
    except EtcdpilotError as error:
        return failed(task, error)
    except Exception as error:
        return failed(task, cluster.explain(error))


def with_verdict(result: TaskResult, cluster: MaintainedCluster) -> TaskResult:
    """A task whose last change has left the cluster unhealthy needs a person."""
    unhealthy = cluster.verdicts[-1] if cluster.verdicts else None
    cluster.verdicts.clear()
    if unhealthy is None:
        return result
    troubles = (*result.troubles, *failed(result.task, unhealthy).troubles)
    text = result.text + f"; {unhealthy.what}"
    return TaskResult(result.task, Outcome.FAILED, text, troubles, result.skipped_checks)


def failed(task: Task, error: EtcdpilotError) -> TaskResult:
    trouble = Trouble.of_error(task.value, error)
    return TaskResult(task, Outcome.FAILED, error.what, (trouble,), (NOTHING_CHECKED,))


def done(task: Task, text: Advice) -> TaskResult:
    return TaskResult(task, Outcome.DONE, text)


async def back_up(cluster: MaintainedCluster) -> TaskResult:
    from etcdpilot.workflows.backup.backups import note_verified, save
    from etcdpilot.workflows.backup.prune import prune_both, with_room

    wanted, store = cluster.wanted, store_of(cluster.wanted, cluster.root)
    async with cluster.opened() as context:
        saving = partial(save, context, store, scheduled=True)
        saved = await with_room(saving, store, wanted, cluster.root)
    note_verified(cluster.root, saved.manifest, saved.where)
    text = f"{saved.manifest.name} from {saved.manifest.member}, {plural(saved.manifest.keys, 'key')}, verified"
    warnings, troubles = saved.warnings, await store_warnings(saved.manifest, store, cluster.state)
    troubles += unfinished_work("contents", saved.lacks, Command("backup save"), wanted)
    pruned = await prune_both(store, wanted, cluster.root, delete=True)
    text += f"; {plural(len(pruned.gone), 'old one')} deleted" if pruned.gone else ""
    warnings += pruned.warnings
    reasons = (*pruned.warnings, *(pruned.copy.warnings if pruned.copy else ()))
    needs_apply = pruned.has_pending_edit and is_tracked(wanted)
    command = Command("apply") if needs_apply else Command("backup prune")
    troubles += unfinished_work("retention", reasons, command, wanted)
    return TaskResult(Task.BACKUP, Outcome.DONE, ". ".join((text, *warnings)), troubles)


async def defragment(cluster: MaintainedCluster) -> TaskResult:
    _, steps = await change_unattended(cluster, AutomaticChange(Action.DEFRAGMENT))
    return done(Task.DEFRAGMENT, "; ".join(steps) or "no database needs it")


async def compare_data(cluster: MaintainedCluster) -> TaskResult:
    """Members that do not answer are for `doctor` to report."""
    async with cluster.opened() as context:
        connection, former = context.connection, context.wanted.former_names
        health = await prove(connection, nonce=secrets.token_hex(8), former=former)
    found = next((each for each in health.proofs if each.what is ProofOf.SAME_DATA), None)
    if found is None:
        text = "No member answers reads."
        return TaskResult(Task.COMPARE, Outcome.WAITING, text, unchecked=(NOTHING_CHECKED,))
    reads = [each for each in health.proofs if each.what is ProofOf.READ]
    compared = [each for each in reads if each.holds and not is_shared(each.where, connection)]
    has_all = len(compared) == len(reads)
    if len(compared) < 2 and not has_all:
        text = "Fewer than two members can be reached directly, so nothing was compared."
        return TaskResult(Task.COMPARE, Outcome.WAITING, text, unchecked=(NOTHING_CHECKED,))
    # The member that differs may be the one that does not answer now.
    if found.holds and not has_all and has_open_error(Task.COMPARE, cluster):
        text = "Those that answer have the same data, but not all members answer."
        return TaskResult(Task.COMPARE, Outcome.WAITING, text, unchecked=(NOTHING_CHECKED,))
    if found.holds:
        return done(Task.COMPARE, "all members that answer have the same data")
    what = "The members have different data."
    if not found.checked:
        what = "The data of the members could not be compared."
    remedy = Remedy("To see the cause, and what to do:", Command("doctor --compare-data"))
    trouble = Trouble(Task.COMPARE.value, what, found.why, remedy)
    return TaskResult(Task.COMPARE, Outcome.FAILED, what, (trouble,))


def has_open_error(task: Task, cluster: MaintainedCluster) -> bool:
    problems = cluster.state.read(TASKS).problems
    return any(each.task is task and each.trouble.severity.is_bad for each in problems)


async def restore_a_backup(cluster: MaintainedCluster) -> TaskResult:
    """Verify the stores, and then restore the newest data into a temporary cluster."""
    from etcdpilot.workflows.backup.store_checks import StoreCheck

    store, examine = store_of(cluster.wanted, cluster.root), partial(judge, expected=Expected())
    copies = await StoreCheck(store, cluster.wanted, cluster.root, examine).confirmed()
    has_chain = any(each.kind == "chain" for each in copies)
    damaged = [each for each in copies if each.needs_repair]
    if not damaged:
        return await drill(cluster, has_chain=has_chain)
    what = "Backups or recorded changes are damaged or missing in a store."
    why = "\n".join(f"{each.where}: {each.verdict.faults[0].what}" for each in damaged)
    damage = Trouble(Task.TEST_RESTORE.value, what, why, repair_advice())
    try:  # an old, damaged file must not hide that the newest data cannot be restored
        drilled = await drill(cluster, has_chain=has_chain)
    except EtcdpilotError as error:
        drilled = failed(Task.TEST_RESTORE, error)
    troubles = (damage, *(replace(each, key=DRILL) for each in drilled.troubles))
    return TaskResult(Task.TEST_RESTORE, Outcome.FAILED, what, troubles, drilled.unchecked)


async def drill(cluster: MaintainedCluster, *, has_chain: bool) -> TaskResult:
    from etcdpilot.backups.catalogue import backups, mark_proved
    from etcdpilot.workflows.backup.backups import restore_as_test

    store = store_of(cluster.wanted, cluster.root)
    if store.keyring.settings.encrypt_to and not store.keyring.identities():
        by_hand = Command("backup drill --decrypt-with FILE")
        skipped = "This machine has no key to decrypt a backup. Test one by hand: " + by_hand
        remedy = Remedy(
            "Test one regularly on a machine that has the key:",
            by_hand,
            "If you do, accept this warning:",
            Command("upkeep accept unchecked {}", DRILL),
        )
        why = "This machine has no key to decrypt them."
        unchecked = SkippedCheck(DRILL, "The backups are never restored as a test.", why, remedy)
        return TaskResult(Task.TEST_RESTORE, Outcome.WAITING, skipped, unchecked=(unchecked,))
    stored = await backups(store, cluster.wanted.name)
    word = (stored.dated_after_latest and stored.latest) or "latest"  # nobody could answer here
    sources, texts = [snapshot_named(word, store, cluster.wanted.name, is_latest=True)], []
    if has_chain and cluster.wanted.backup and cluster.wanted.backup.stream:
        chains = chains_in(store, cluster.wanted.name, cluster.root)
        sources.append(rebuilt(chains, await locate(chains, PastMoment())))
    for source in sources:
        async with source as backup:
            place = (cluster.wanted, cluster.root)
            found = await restore_as_test(backup.path, backup.name, backup.manifest, place)
        if not found.holds:
            break
        if backup.manifest:
            with suppress(StoreFailed):  # it may be full, or have locked the file
                await mark_proved(store, backup.manifest.proved(now()))
        texts.append(f"{backup.name} was restored in {found.seconds:.1f} s, with all its keys")
    else:
        return done(Task.TEST_RESTORE, "; ".join(texts))
    what = f"The backup {backup.name} was restored in a test, but the restored data differs from the snapshot."
    why = "\n".join(found.comparison.differences)
    remedy = Remedy(
        "Take a new backup, and test it:", Command("backup save"), Command("backup drill")
    )
    trouble = Trouble(DRILL, what, why, remedy)
    return TaskResult(Task.TEST_RESTORE, Outcome.FAILED, what, (trouble,))


async def diagnose(cluster: MaintainedCluster) -> TaskResult:
    """Report all errors and warnings, except free space that the next time window reclaims."""
    diagnosis = await cluster.diagnose()
    note_losses(diagnosis.evidence, cluster.state)
    result, defragmented = doctor_result(diagnosis), cluster.state.read(TASKS).of(Task.DEFRAGMENT)
    waits_since = defragmented.waits_since if defragmented else None
    if waits_since and now() - waits_since <= WEEK:  # by then, each window was open
        troubles = tuple(each for each in result.troubles if each.code != DATABASE_FRAGMENTED)
        return replace(result, troubles=troubles)
    return result


def now() -> datetime:
    return datetime.now(UTC)


WORK: dict[Task, Callable[[MaintainedCluster], Awaitable[TaskResult]]] = {
    Task.CERTIFICATES: renew_certificates,
    Task.REPAIR: repair_problems,
    Task.BACKUP: back_up,
    Task.DEFRAGMENT: defragment,
    Task.COMPARE: compare_data,
    Task.TEST_RESTORE: restore_a_backup,
    Task.DOCTOR: diagnose,
    Task.NOTIFY: notify,
}


def trim_logs(cluster: MaintainedCluster) -> None:
    """Bound the logs that nothing else rotates. This comes first: they may fill the disk."""
    if cluster.wanted.has_hosts:
        for log in platform_of(cluster.wanted).local_logs():
            with suppress(OSError):  # the member has never started
                trim_log(Path(log))


async def remove_unpacked_files(cluster: MaintainedCluster) -> None:
    """Remove what a killed restore has left beside the members' data."""
    if cluster.state.read(UNPACKED).members and not cluster.wanted.is_from_resource:
        with suppress(EtcdpilotError):
            async with cluster.opened() as context:
                await clear_up_after_restore(context, "upkeep run")


async def run_alone(
    cluster: MaintainedCluster,
    only: frozenset[Task],
    show: Callable[[TaskResult], None],
    *,
    scheduled: bool,
) -> bool:
    """False if another run is at work: then nothing is done."""
    state = cluster.state
    if IS_DRY_RUN.get():
        names = (each.value for each in tasks_to_run(cluster, only))
        raise DryRunEnded(f"Would run: {', '.join(names)}.")
    with only_run(state) as alone:
        if alone:
            trim_logs(cluster)
            if scheduled:
                note_scheduled_start(state)
            await remove_unpacked_files(cluster)
            await run(cluster, only, show)
            if scheduled:
                note_scheduled_run(state)
        return alone
