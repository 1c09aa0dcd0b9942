"""Adds to the evidence of `doctor` what the logs and the data of members say. Members that work
get only a glance, unless they have just started or that shows signs of a fault."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from dataclasses import replace
from functools import wraps
from typing import TYPE_CHECKING, Any, ParamSpec

from etcdpilot.diagnosing.cluster_state import (
    STARTING_SECONDS,
    examination_of,
    is_restarting,
    standing,
)
from etcdpilot.diagnosing.start_faults import entries_of, has_run_less, member_for
from etcdpilot.diagnosing.thresholds import JUST_STARTED, MANY_RESTARTS
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import StartEvidence, StartQuestion
from etcdpilot.model.spec.embedded_etcd import Embedded, K3s
from etcdpilot.model.state.installed import FileRole, InstalledMember, LogSource
from etcdpilot.model.state.observation import HostObservation

if TYPE_CHECKING:
    from etcdpilot.drivers.interface import Driver
    from etcdpilot.hosts.failed_start_scripts import RunScript
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.workflows.context.cluster_context import ClusterContext

GLANCE_SECONDS = 5.0
Arguments = ParamSpec("Arguments")


def again_after_restart(
    diagnose: Callable[Arguments, Coroutine[Any, Any, Diagnosis]],
) -> Callable[Arguments, Coroutine[Any, Any, Diagnosis]]:
    """Repeat a diagnosis once if its probes have met different processes of one member."""

    @wraps(diagnose)
    async def settled(*arguments: Arguments.args, **options: Arguments.kwargs) -> Diagnosis:
        first = await diagnose(*arguments, **options)
        if not has_met_restart(first.evidence):
            return first
        await asyncio.sleep(STARTING_SECONDS)
        return await diagnose(*arguments, **options)

    return settled


def has_met_restart(evidence: ClusterEvidence) -> bool:
    from etcdpilot.diagnosing.peers import may_be_reconnecting  # `status` has to be quick

    if evidence.desired and evidence.desired.is_changing:
        return False
    is_any_restarting = any(is_restarting(each, evidence) for each in evidence.members)
    return is_any_restarting or may_be_reconnecting(evidence)


async def with_installed_starts(
    evidence: ClusterEvidence, earlier: Diagnosis | None
) -> ClusterEvidence:
    """Of the members that something else has installed on the machines that were read."""
    looks, servers = [], []
    for etcd in members_with_shell(evidence):
        asked = question_about(etcd)
        is_alone = len(entries_of(evidence)) == 1 and "," in etcd.options.get("initial-cluster", "")
        is_due = not works(asked, evidence) or is_alone or has_just_started(asked, evidence)
        looks.append((look if is_due else glance)(etcd.machine.run, asked, evidence, earlier))
        if isinstance(etcd.manager, Embedded) and not etcd.log.unit and works(asked, evidence):
            of_unit = replace(asked, log=LogSource(etcd.manager.unit))
            servers.append(glance(etcd.machine.run, of_unit, evidence, None))
    seen = await asyncio.gather(asyncio.gather(*looks), asyncio.gather(*servers))
    starts, of_servers = (tuple(filter(None, each)) for each in seen)
    return with_starts(replace(evidence, servers=of_servers), starts)


def with_starts(evidence: ClusterEvidence, starts: tuple[StartEvidence, ...]) -> ClusterEvidence:
    """Also give the members that do not answer the connections that their hosts have counted."""
    evidence, members = replace(evidence, starts=starts), []
    for member in evidence.members:
        seen = examination_of(member, evidence)
        if seen and seen.connections and not (member.answers or lets_clients_queue(seen)):
            member = replace(member, connections=seen.connections)
        members.append(member)
    return replace(evidence, members=tuple(members))


def members_with_shell(evidence: ClusterEvidence) -> list[InstalledMember]:
    if evidence.pods is not None:  # no script runs there, and Kubernetes has the logs
        return []
    return [each for each in evidence.installed if not each.is_hidden]


def lets_clients_queue(seen: StartEvidence) -> bool:
    """Then many connections are the consequence of its silence, and not the cause."""
    return bool(seen.resume) or (isinstance(seen.log, Known) and seen.log.value.awaits_quorum)


def question_about(etcd: InstalledMember) -> StartQuestion:
    options = {name: value for name, value in etcd.options.items() if value}
    if isinstance(etcd.manager, K3s):
        options["etcd-snapshot-dir"] = etcd.manager.snapshots
    paths = (name for name in options if name.endswith("-file") or name == "wal-dir")
    config = next(({"config-file": x.path} for x in etcd.files if x.role is FileRole.CONFIG), {})
    outputs = (
        x for x in etcd.urls("log-outputs") if x.startswith("/") and not x.startswith("/dev/")
    )
    is_supervised = etcd.manager.is_outside_systemd and etcd.manager.can_start
    return StartQuestion(
        etcd.name,
        {**options, **{name: etcd.path(name).rstrip("/") for name in paths}, **config},
        etcd.data.rstrip("/"),
        replace(etcd.log, file=next(outputs, etcd.log.file)),
        host=etcd.machine.name if etcd.machine.is_remote else "",
        user=etcd.user,
        where=etcd.where,
        obstacle=etcd.obstacle,
        is_data_guessed=etcd.is_data_guessed,
        program=etcd.program if is_started_indirectly(etcd) else "",
        directory=etcd.directory if is_supervised and not etcd.wrapper else "",
    )


def is_started_indirectly(etcd: InstalledMember) -> bool:
    """Tell whether a script or supervisord runs a binary whose path is that of the host."""
    has_own_root = etcd.engine or etcd.is_data_guessed
    return (
        bool((etcd.wrapper and etcd.log.unit) or etcd.manager.is_outside_systemd)
        and not has_own_root
    )


async def with_managed_starts(
    evidence: ClusterEvidence, context: ClusterContext, earlier: Diagnosis | None
) -> ClusterEvidence:
    """Of the members of a cluster file. Those without data are judged by their records, and one
    that a command is changing may be down for a moment."""

    def looks() -> Iterator[Awaitable[StartEvidence | None]]:
        from etcdpilot.drivers.registry import driver_of

        for host in evidence.hosts:
            seen = host.observed.value if isinstance(host.observed, Known) else None
            if seen is None or not seen.service.fragment or seen.data.cluster_id in former:
                continue
            if not (desired and desired.exists) and not is_failing_first_start(seen):
                continue
            named = StartQuestion(host.name, {}, "", LogSource())
            restarts = seen.service.restarts >= MANY_RESTARTS and has_just_started(named, evidence)
            driver = driver_of(context.wanted, host.name, context.hosts)
            if restarts or not works(named, evidence):
                if context.wanted.abilities.has_shell:
                    yield look(driver.run_script, driver.start_question(), evidence, earlier)
                else:
                    yield look_at_log(driver)
            elif context.wanted.abilities.uses_ssh or seen.runs_on_deleted_data:
                yield glance(driver.run_script, driver.start_question(), evidence, earlier)

    desired, former = evidence.desired, {each.cluster_id for each in evidence.returned}
    if desired is None or desired.is_changing or desired.restoring:
        return evidence
    if not (desired.exists or context.wanted.abilities.uses_ssh):
        return evidence
    starts = tuple(filter(None, await asyncio.gather(*looks())))
    if not desired.exists:  # only why its first start fails; nothing is known to be lost
        starts = tuple(x for x in starts if isinstance(x.log, Known) and x.log.value.crash)
    return with_starts(evidence, starts)


def is_failing_first_start(host: HostObservation) -> bool:
    return isinstance(host.marker, Known) and host.service.restarts > 0


async def look_at_log(driver: Driver) -> StartEvidence:
    """Of a member in a pod. Reading its data takes a pod of ours, and `doctor` creates none."""
    from etcdpilot.observing.starts.log_endings import log_report, plain_lines

    asked, data = driver.start_question(), Unknown("only a recovery reads the volume of a pod")
    try:
        seen = await driver.inspect(log=True)
    except HostFailed as error:
        return StartEvidence(asked, Unknown(error.what.removesuffix(".")), data)
    log = log_report(plain_lines("\n".join(seen.service.log_tail)))
    return StartEvidence(asked, Known(log), data, runs=seen.runs)


def works(asked: StartQuestion, evidence: ClusterEvidence) -> bool:
    member = member_for(asked, evidence)
    return member is not None and bool(standing(member, evidence).works)


def has_just_started(asked: StartQuestion, evidence: ClusterEvidence) -> bool:
    return has_run_less(JUST_STARTED, member_for(asked, evidence), evidence)


async def shows_signs(run: RunScript, asked: StartQuestion) -> bool:
    """Tell whether the host of a member gives a reason to examine it, although it works."""
    return await look_for_signs(run, asked) == Known(True)


async def look_for_signs(run: RunScript, asked: StartQuestion) -> Known[bool] | Unknown:
    from etcdpilot.hosts.failed_start_scripts import GLANCE, arguments

    try:
        async with asyncio.timeout(scaled(GLANCE_SECONDS)):
            return Known(bool(await run("looking at its etcd", GLANCE, *arguments(asked))))
    except HostFailed as error:
        return Unknown(error.what.removesuffix("."))
    except TimeoutError:
        return Unknown("reading took too long")


async def runs_on_deleted_data(etcd: InstalledMember) -> bool:
    from etcdpilot.observing.starts.failed_starts import examine

    run, asked = etcd.machine.run, question_about(etcd)
    if not await shows_signs(run, asked):
        return False
    return bool((await examine(run, asked, with_data=False)).open_database)


async def glance(
    run: RunScript, asked: StartQuestion, evidence: ClusterEvidence, earlier: Diagnosis | None
) -> StartEvidence | None:
    """Examine a member that works only if it shows signs. Crashes that long ago are over."""
    signs = await look_for_signs(run, asked)
    if isinstance(signs, Unknown):
        return StartEvidence(asked, signs, signs)
    if not signs.value:
        return None
    seen = await look(run, asked, evidence, earlier)
    if isinstance(seen.log, Known):
        return replace(seen, log=Known(replace(seen.log.value, repeated=None, waiting=None)))
    return seen


async def look(
    run: RunScript, asked: StartQuestion, evidence: ClusterEvidence, earlier: Diagnosis | None
) -> StartEvidence:
    from etcdpilot.observing.starts.failed_starts import examine

    before = (each for each in earlier.evidence.starts if each.asked == asked) if earlier else ()
    with_data = not works(asked, evidence)
    return await examine(run, asked, with_data=with_data, earlier=next(iter(before), None))
