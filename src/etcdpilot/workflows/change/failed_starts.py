"""Adds to the evidence of `doctor` what the logs and the data of the members say.

A member that works gets only a quick probe, unless it has just started or that probe shows signs of
a fault.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterator
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import (
    examination_of,
    is_restarting,
    standing,
)
from etcdpilot.diagnosing.faults.start_faults import entries_of, has_run_less, member_for
from etcdpilot.diagnosing.thresholds import JUST_STARTED, MANY_RESTARTS
from etcdpilot.etcd.transport.probe_deadlines import IF_SLOW, scaled
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import MemberLocation, Probe, StartEvidence
from etcdpilot.model.spec.embedded_etcd import Embedded, K3s
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import FileRole, InstalledMember, LogSource
from etcdpilot.model.state.operations import OperationKind

if TYPE_CHECKING:
    from etcdpilot.drivers.interface import Driver
    from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.workflows.context.cluster_context import ClusterContext

GLANCE_SECONDS = 5.0


def has_met_restart(evidence: ClusterEvidence) -> bool:
    """Tell whether a member was restarting or reconnecting while the evidence was collected.

    A restart during one of our own changes does not count.
    """
    from etcdpilot.diagnosing.members.peers import may_be_reconnecting  # `status` has to be quick

    if evidence.desired and evidence.desired.is_changing:
        return False
    is_any_restarting = any(is_restarting(each, evidence) for each in evidence.members)
    return is_any_restarting or may_be_reconnecting(evidence)


async def with_installed_starts(
    evidence: ClusterEvidence, earlier: Diagnosis | None
) -> ClusterEvidence:
    """Examine the logs and data of external members, and add the result to the evidence.

    A member is examined fully if it does not work, has just started, has the name of another, or is
    alone although its options name peers. The others get a quick probe.
    """
    member_probes, server_probes = [], []
    for etcd in members_with_shell(evidence):
        asked = locate_member(etcd)
        is_alone = len(entries_of(evidence)) == 1 and "," in etcd.options.get("initial-cluster", "")
        has_namesake = sum(each.name == etcd.name for each in evidence.installed) > 1
        is_due = not works(asked, evidence) or is_alone or has_just_started(asked, evidence)
        is_due = is_due or has_namesake
        probe = look if is_due else glance
        member_probes.append(probe(etcd.machine.run, asked, evidence, earlier))
        if isinstance(etcd.manager, Embedded) and not etcd.log.unit and works(asked, evidence):
            of_unit = replace(asked, log=LogSource(etcd.manager.unit))
            server_probes.append(glance(etcd.machine.run, of_unit, evidence, None))
    of_members, of_servers = await asyncio.gather(
        asyncio.gather(*member_probes), asyncio.gather(*server_probes)
    )
    evidence = replace(evidence, servers=tuple(filter(None, of_servers)))
    return with_starts(evidence, tuple(filter(None, of_members)))


def with_starts(evidence: ClusterEvidence, starts: tuple[StartEvidence, ...]) -> ClusterEvidence:
    """Add the examinations of logs and data to the evidence.

    A member that does not answer also gets the count of connections that its host has seen, unless
    it is suspended or waits for a quorum.
    """
    evidence, members = replace(evidence, starts=starts), []
    for member in evidence.members:
        examination = examination_of(member, evidence)
        if (
            examination
            and examination.connections
            and not (member.answers or lets_clients_queue(examination))
        ):
            member = replace(member, connections=examination.connections)
        members.append(member)
    return replace(evidence, members=tuple(members))


def members_with_shell(evidence: ClusterEvidence) -> list[InstalledMember]:
    """Return the external members on whose hosts scripts can run: not pods, nor hidden ones."""
    if evidence.pods is not None:  # no script runs there, and Kubernetes has the logs
        return []
    return [each for each in evidence.installed if not each.is_hidden]


def lets_clients_queue(examination: StartEvidence) -> bool:
    """Tell whether a member is suspended or waits for a quorum, so that connections pile up.

    Then many connections are the consequence of its silence, and not the cause.
    """
    return bool(examination.resume) or examination.log_report.awaits_quorum


def locate_member(etcd: InstalledMember) -> MemberLocation:
    """Describe where an external member's data, log and files are on its host."""
    options = {name: value for name, value in etcd.options.items() if value}
    if isinstance(etcd.manager, K3s):
        options["etcd-snapshot-dir"] = etcd.manager.snapshots
    for name in list(options):
        if name.endswith("-file") or name == "wal-dir":
            options[name] = etcd.path(name).rstrip("/")
    config_files = [file.path for file in etcd.files if file.role is FileRole.CONFIG]
    if config_files:
        options["config-file"] = config_files[0]
    log_files = (
        output
        for output in etcd.urls("log-outputs")
        if output.startswith("/") and not output.startswith("/dev/")
    )
    is_supervised = etcd.manager.is_outside_systemd and etcd.manager.can_start
    has_kubelet = isinstance(etcd.manager, Embedded | Kubeadm) and not etcd.log.unit
    return MemberLocation(
        etcd.name,
        options,
        etcd.data.rstrip("/"),
        replace(etcd.log, file=next(log_files, etcd.log.file)),
        host=etcd.machine.name if etcd.machine.is_remote else "",
        user=etcd.user,
        where=etcd.where,
        obstacle=etcd.obstacle,
        is_data_guessed=etcd.is_data_guessed,
        program=etcd.program if is_started_indirectly(etcd) else "",
        directory=etcd.directory if is_supervised and not etcd.wrapper else "",
        manager_unit=etcd.manager.unit if has_kubelet else "",
        supervisor=etcd.manager.status_query,
    )


def is_started_indirectly(etcd: InstalledMember) -> bool:
    """Tell whether a wrapper script of a unit, or a manager such as supervisord, starts this etcd.

    It is false in a container, and if the data directory is guessed: the path of the binary may
    then not be that of the host.
    """
    has_own_root = etcd.engine or etcd.is_data_guessed
    return (
        bool((etcd.wrapper and etcd.log.unit) or etcd.manager.is_outside_systemd)
        and not has_own_root
    )


async def with_managed_starts(
    evidence: ClusterEvidence, context: ClusterContext, earlier: Diagnosis | None
) -> ClusterEvidence:
    """Examine the logs and data of a cluster file's members, and add that to the evidence.

    Left out are members whose host is silent, has no service, or has data from before a restore. Of
    a cluster that has not formed, only crashes are judged, and the other logs are just shown.
    Nothing is examined during a change or a restore, when a member may be down for a moment.
    """

    def looks() -> Iterator[Awaitable[StartEvidence | None]]:
        """Yield a full probe for each member that fails or keeps restarting; of pods, only the log.

        A working member gets a quick one if it is reached by SSH, or runs on deleted data.
        """
        from etcdpilot.drivers.registry import driver_of

        for host in evidence.hosts:
            observed = host.observed.value if isinstance(host.observed, Known) else None
            if (
                observed is None
                or not observed.service.fragment
                or observed.data.cluster_id in former
            ):
                continue
            if not (desired and desired.exists) and not isinstance(observed.marker, Known):
                continue
            named = MemberLocation(host.name, {}, "", LogSource())
            restarts = observed.service.restarts >= MANY_RESTARTS and has_just_started(
                named, evidence
            )
            driver = driver_of(context.wanted, host.name, context.hosts)
            if restarts or not works(named, evidence):
                if context.wanted.abilities.has_shell:
                    yield look(driver.run_script, driver.member_location(), evidence, earlier)
                else:
                    yield look_at_log(driver)
            elif context.wanted.abilities.uses_ssh or observed.runs_on_deleted_data:
                yield glance(driver.run_script, driver.member_location(), evidence, earlier)

    desired, former = evidence.desired, {each.cluster_id for each in evidence.returned}
    if desired is None or desired.is_changing or desired.restoring:
        return evidence
    is_begun = any(each.kind is OperationKind.FIRST_START for each in desired.unfinished)
    if not (desired.exists or is_begun):
        return evidence
    starts = tuple(filter(None, await asyncio.gather(*looks())))
    if not desired.exists:  # only why its first start fails; nothing is known to be lost
        crashed = tuple(x for x in starts if x.log_report.crash)
        blocks = (each.block for each in starts if each not in crashed)
        evidence, starts = replace(evidence, first_starts=tuple(filter(None, blocks))), crashed
    return with_starts(evidence, starts)


async def look_at_log(driver: Driver) -> StartEvidence:
    """Examine only the log of a member in a pod.

    Reading its data takes a pod of ours, and `doctor` creates none.
    """
    from etcdpilot.observing.starts.log_endings import log_report, plain_lines

    asked, data = driver.member_location(), Unknown("only a recovery reads the volume of a pod")
    try:
        host = await driver.inspect(log=True)
    except HostFailed as error:
        failure = Unknown(error.what.removesuffix("."))
        return StartEvidence(asked, failure, data, failed_probes=frozenset({Probe.LOG}))
    log = log_report(plain_lines("\n".join(host.service.log_tail)))
    return StartEvidence(asked, Known(log), data, runs=host.runs)


def works(location: MemberLocation, evidence: ClusterEvidence) -> bool:
    """Tell whether the member at this location is known to the cluster, and works."""
    member = member_for(location, evidence)
    return member is not None and bool(standing(member, evidence).works)


def has_just_started(location: MemberLocation, evidence: ClusterEvidence) -> bool:
    """Tell whether the process of the member at this location has started only a moment ago."""
    return has_run_less(JUST_STARTED, member_for(location, evidence), evidence)


async def look_for_signs(run: RunScript, location: MemberLocation) -> Known[bool] | Unknown:
    """Run a quick script on a member's host, and return whether it shows signs of a fault.

    Return Unknown with the reason if the host fails, or takes too long.
    """
    from etcdpilot.hosts.scripts.failed_start_scripts import GLANCE, arguments

    try:
        async with asyncio.timeout(scaled(GLANCE_SECONDS)):
            return Known(bool(await run("looking at its etcd", GLANCE, *arguments(location))))
    except HostFailed as error:
        return Unknown(error.what.removesuffix("."))
    except TimeoutError:
        return Unknown("reading took too long")


async def holder_of_deleted_data(etcd: InstalledMember) -> int | None:
    """Return the PID of an external member if it runs on a database file that has been deleted.

    Raise HostFailed if its host does not say, because a stop could then free the only copy.
    """
    from etcdpilot.observing.starts.failed_starts import examine

    run, asked = etcd.machine.run, locate_member(etcd)
    if await look_for_signs(run, asked) == Known(False):
        return None
    examination = await examine(run, asked, with_data=False)
    if isinstance(examination.data, Unknown) and Probe.HOST in examination.failed_probes:
        raise HostFailed(
            etcd.name,
            f"It could not be checked whether {etcd.name} runs on deleted files.",
            why=f"{examination.data.why}. Its stop would free them.",
            remedy=f"Run this again. {IF_SLOW}",
        )
    return examination.holder_of_deleted_data


async def glance(
    run: RunScript, location: MemberLocation, evidence: ClusterEvidence, earlier: Diagnosis | None
) -> StartEvidence | None:
    """Probe a working member quickly, and examine it fully only if it shows signs of a fault.

    Returns None without such signs, and evidence with an unknown log and data if the probe fails.
    Old crashes in its log are ignored, because they are over.
    """
    signs = await look_for_signs(run, location)
    if isinstance(signs, Unknown):
        return StartEvidence(location, signs, signs, failed_probes=frozenset({Probe.HOST}))
    if not signs.value:
        return None
    examination = await look(run, location, evidence, earlier)
    if isinstance(examination.log, Known):
        return replace(
            examination, log=Known(replace(examination.log.value, repeated=None, waiting=None))
        )
    return examination


async def look(
    run: RunScript, location: MemberLocation, evidence: ClusterEvidence, earlier: Diagnosis | None
) -> StartEvidence:
    """Examine a member's log and process on its host, and also its data if it does not work.

    What the `earlier` diagnosis has read of it is used again.
    """
    from etcdpilot.observing.starts.failed_starts import examine

    before = (
        (each for each in earlier.evidence.starts if each.location == location) if earlier else ()
    )
    with_data = not works(location, evidence)
    return await examine(run, location, with_data=with_data, earlier=next(iter(before), None))
