"""Finds the platform and the next step for a cluster without a cluster file."""

from collections.abc import Sequence
from copy import replace
from itertools import chain

from etcdpilot.diagnosing.pods.pod_faults import chart_advice
from etcdpilot.diagnosing.quota import way_to_larger_quota
from etcdpilot.model.advice import Remedy
from etcdpilot.model.code_names import (
    DIFFERENT_DATA,
    EPHEMERAL_DATA,
    NO_LOGIN,
    NO_PERSISTENT_VOLUME,
    SPLIT_BRAIN,
    WOULD_LOSE_WRITES,
)
from etcdpilot.model.next_step import ManualTask, NextStep, Option, Question, Repair, Topic
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.histories import History, sides_of
from etcdpilot.model.spec.embedded_etcd import K0s, K3s
from etcdpilot.planning.repair.faults import FULL, INTERRUPTED
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.repair.foreign.chart_pods import ChartMembers, chart_of
from etcdpilot.workflows.repair.foreign.containers import ContainerMembers, volumes_of
from etcdpilot.workflows.repair.foreign.embedded import EmbeddedMembers
from etcdpilot.workflows.repair.foreign.foreign_members import MORE_ACCESS, ForeignMembers
from etcdpilot.workflows.repair.foreign.services import ServiceMembers
from etcdpilot.workflows.repair.foreign.volume_members import VolumeMembers
from etcdpilot.workflows.repair.interface import Attempts, RepairPlatform, RepairRun
from etcdpilot.workflows.repair.lost_hosts import probed_external
from etcdpilot.workflows.repair.next_step import answers_in, blocking_disk_fault, next_step

UNKEPT_DATA = (EPHEMERAL_DATA, NO_PERSISTENT_VOLUME)
VOLUME_CODES = {Topic.HISTORY: SPLIT_BRAIN, Topic.DATA_LOSS: WOULD_LOSE_WRITES}


async def foreign_next_step(
    cluster: Cluster,
    diagnosis: Diagnosis,
    attempts: Attempts,
    run: RepairRun | None = None,
    *,
    is_settled: bool = True,
) -> tuple[RepairPlatform, NextStep | None]:
    """Choose the `RepairPlatform` for a cluster without a cluster file, and find its next step.

    The step is None if nothing needs a repair. `is_settled` says that no member is still starting
    after a repair.
    """
    platform = await foreign_platform(cluster, diagnosis, attempts, run, is_settled=is_settled)
    if isinstance(platform, ChartMembers) and platform.needs_reading:
        return platform, platform.repair_before_reading(next(iter(platform.faults), INTERRUPTED))
    if isinstance(platform, ServiceMembers):
        step = platform.with_other_hosts(await step_on(platform))
        return platform, platform.with_new_hosts(step)
    if not isinstance(platform, VolumeMembers):
        return platform, await step_on(platform)
    if run is not None:
        platform.honour_choice(run)
    step = await step_on(platform)
    if run is not None and isinstance(step, Question) and step.topic is Topic.HISTORY:
        step = keeping_only_writes(step, sides_of(platform.diagnosis.evidence), run.options)
    return platform, worded_for_volumes(step, platform)


async def foreign_platform(
    cluster: Cluster,
    diagnosis: Diagnosis,
    attempts: Attempts,
    run: RepairRun | None,
    *,
    is_settled: bool = True,
) -> ForeignMembers:
    """Return the platform of these members, with what only their hosts or volumes show."""
    if chart := await chart_of(cluster, diagnosis, attempts, run if is_settled else None):
        return chart
    if volumes := volumes_of(cluster.config.installed):
        containers = ContainerMembers(cluster, diagnosis, attempts)
        await containers.prepare(volumes)
        return containers
    if cluster.config.installed and isinstance(diagnosis.evidence.manager, K3s | K0s):
        return EmbeddedMembers(cluster, diagnosis, attempts, run)
    services = ServiceMembers(cluster, diagnosis, attempts)
    await services.prepare(run)
    return services


def keeping_only_writes(
    question: Question, histories: Sequence[History], options: Sequence[Option]
) -> NextStep:
    """Return the rebuild that keeps the only history with writes, in place of the question.

    The question stays if several or none have writes, the user names a member, or the answer is no
    rebuild. The others may accept a write at any moment, and only their files show users and
    leases. So only a rebuild may presume this choice: it reads all files, also after the members
    have stopped. Its consent covers no write, so it asks as soon as it finds one.
    """
    written = [history for history in histories if has_writes(history)]
    if len(written) != 1 or any(option[0] == "--member" for option in options):
        return question
    name = written[0][0].name
    answer = question.answered_by([("--member", name)])
    if answer is None or answer.move.cure is not Cure.REBUILD:
        return question
    return replace(answer, loses="", consent=replace(answer.consent, shown=(), is_presumed=True))


def has_writes(history: History) -> bool:
    """Tell whether any member of this history may have stored a write."""
    return not all(copy.has_no_write for copy in history)


def worded_for_volumes(step: NextStep | None, platform: VolumeMembers) -> NextStep | None:
    """Adapt a step to containers and charts.

    A question about histories or a loss gets its own error code. A task gets advice on what only
    the user changes: the quota, and the values of a chart. A repair stays as it is.
    """
    if isinstance(step, Question) and step.topic in VOLUME_CODES:
        is_difference = step.cause.rule == DIFFERENT_DATA
        return replace(step, code=step.cause.rule if is_difference else VOLUME_CODES[step.topic])
    if isinstance(step, ManualTask):
        evidence, is_full = platform.diagnosis.evidence, step.cause.rule in FULL
        is_measured = evidence.space is not None and evidence.space.choice is None
        quota = way_to_larger_quota(evidence) if is_full and not is_measured else None
        advice = chart_advice(evidence, is_full=is_full, bars_rejoin=platform.picture.bars_rejoin)
        works = platform.picture.has_quorum and all(
            member.works for member in platform.picture.members
        )
        is_only_risk = works and all(each.rule in UNKEPT_DATA for each in platform.faults)
        state = "All members work, but their data is still at risk." if is_only_risk else ""
        return replace(step, remedy=Remedy(state, step.remedy, quota, advice))
    return step


async def step_on(platform: ForeignMembers) -> NextStep | None:
    """Return the platform's next repair, question or task, or None if it has no fault.

    A member that runs without its disk becomes a task. So does a missing login, unless the repair
    needs none, and a question without a repair among its answers. Before the question about a lost
    host, that host is probed.
    """
    if disk_fault := blocking_disk_fault(platform.diagnosis):
        return ManualTask(disk_fault, Remedy(f"Follow the finding {disk_fault.rule}."))
    if not (platform.faults or platform.unfinished or platform.picture.is_rebuilding):
        return None
    step = await next_step(platform, platform.attempts)
    repairs = [each for each in answers_in(step) if isinstance(each, Repair)]
    no_login = next((each for each in platform.faults if each.rule == NO_LOGIN), None)
    if no_login and not (repairs and all(map(needs_no_login, repairs))):
        causes = (
            finding
            for finding in platform.diagnosis.findings
            if (finding.rule, finding.where) == no_login.cause
        )
        return platform.task(next(causes, no_login))  # the members may only hide their quorum
    if not isinstance(step, Question):
        return step
    if not repairs:
        return platform.task(step.cause)
    if step.topic is Topic.LOST_HOST:
        wait, *others = step.answers
        wait = replace(wait, remedy=Remedy(wait.remedy, MORE_ACCESS))
        step = replace(step, answers=(wait, *others))
        lost = set(chain.from_iterable(repair.move.members for repair in repairs))
        silent = [member for member in platform.members if member.name in lost]
        silent = [
            member
            for member in silent
            if platform.peer_urls_of_strangers.isdisjoint(member.peer_urls)
        ]
        return await probed_external(step, silent, platform.diagnosis.evidence)
    return step


def needs_no_login(repair: Repair) -> bool:
    """Tell whether a repair works without etcd's password, because it only touches the hosts.

    Those are corrections and starts by edits, and finishing a rebuild.
    """
    is_start = repair.move.cure in (Cure.CORRECT, Cure.START) and bool(repair.edits)
    return is_start or repair.move.cure is Cure.FINISH_REBUILD
