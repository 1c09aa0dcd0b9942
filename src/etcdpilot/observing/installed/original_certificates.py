"""Reads the certificates with which a member was adopted. It uses them until etcdpilot restarts
it, and only its own options say where they are."""

from contextlib import suppress
from copy import replace

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.installed import InstalledMember, MachineAccess
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.used_certificates import UsedCertificate, named_files
from etcdpilot.observing.installed.dated_certificates import content_of
from etcdpilot.observing.installed.etcd_processes import read_process
from etcdpilot.observing.installed.installations import MENTIONS, find_etcds
from etcdpilot.observing.installed.unmanaged import of_process
from etcdpilot.platforms.cluster_marks import has_adopted_data
from etcdpilot.rendering.certificate_files import certificate_files
from etcdpilot.rendering.process_options import running_options


async def with_original_certificates(
    wanted: ClusterSpec, name: str, host: HostObservation, hosts: ClusterHosts
) -> HostObservation:
    """Asks nothing of a member that uses the files of etcdpilot, or those of the cluster file."""
    replaces_them = wanted.encrypted and wanted.tls.issuer.installs_files
    if not (replaces_them and name in wanted.names and has_adopted_data(wanted, host)):
        return host
    driver, is_untouched = driver_of(wanted, name, hosts), isinstance(host.marker, Absent)
    process = host.process
    if process is not None:
        named = tuple(named_files(running_options(process), process.directory or "/"))
    elif is_untouched:
        try:
            member = await original_member(name, host, hosts)
            named = tuple(named_files(member.options, member.directory))
        except ValueError as error:
            why = f"etcd does not run there, and its options cannot be read: {error}"
            return replace(host, original=Unknown(why))
    else:
        return host
    if not is_untouched:
        ours = {file.path for file in certificate_files(wanted, wanted.member(name))}
        named = tuple(each for each in named if each[0] not in ours)
    if not named:
        return host
    there = await driver.inspect(tuple(dict.fromkeys(path for path, _ in named)))
    used_by = "the member, as it was adopted"
    files = tuple(
        UsedCertificate(path, purpose, used_by, content_of(there.files, path))
        for path, purpose in named
    )
    return replace(host, original=Known(files))


async def original_member(name: str, host: HostObservation, hosts: ClusterHosts) -> InstalledMember:
    """Return the process that has its data, as after a start by hand, or else what its service
    would start. Raises ValueError."""
    from etcdpilot.hosts.foreign.remote_machine import read_from

    pids = {each.pid for each in host.etcds if each.pid and each.member_id == host.data.member_id}
    file = host.service.fragment
    if not (pids or file):
        raise ValueError("it has no unit")

    def find(machine: MachineAccess) -> InstalledMember:
        for pid in pids:
            with suppress(OSError, ValueError):
                if process := read_process(machine, pid):
                    return of_process(machine, process)
        for member in find_etcds(machine):
            is_meant = member.where in (file, file.rpartition("/")[2])
            if is_meant and not member.has_unknown_options:
                return member
        raise ValueError(f"{file or 'its host'} does not show them")

    return await read_from(await hosts.ssh(name), MENTIONS.pattern, find)
