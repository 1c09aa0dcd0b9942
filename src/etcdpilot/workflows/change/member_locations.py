"""Says where the files of somebody else's member are, and checks a member's host quickly."""

import asyncio
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.etcd.transport.probe_deadlines import IF_SLOW, scaled
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.embedded_etcd import Embedded, K3s
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import FileRole, InstalledMember

if TYPE_CHECKING:
    from etcdpilot.hosts.scripts.failed_start_scripts import RunScript

GLANCE_SECONDS = 5.0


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
    """Do what `holder_at` does for an external member, but only if a quick look shows a fault."""
    run, place = etcd.machine.run, locate_member(etcd)
    return None if await look_for_signs(run, place) == Known(False) else await holder_at(run, place)


async def holder_at(run: RunScript, place: MemberLocation) -> int | None:
    """Return the PID of a member if it runs on a database file that has been deleted.

    Raise HostFailed if its host does not say, because a stop could then free the only copy.
    """
    from etcdpilot.observing.starts.failed_starts import examine

    examination = await examine(run, place, with_data=False)
    if isinstance(examination.log, Unknown) and not examination.is_examined:
        raise HostFailed(
            place.name,
            f"It could not be checked whether {place.name} runs on deleted files.",
            why=f"{examination.log.why}. Its stop would free them.",
            remedy=f"Run this again. {IF_SLOW}",
        )
    return examination.holder_of_deleted_data
