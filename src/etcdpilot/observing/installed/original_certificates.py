"""Reads the certificates with which a member was adopted. It uses them until etcdpilot restarts
it, and only its own options say where they are."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from etcdpilot.drivers.interface import Driver
from etcdpilot.drivers.registry import driver_of
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.libs.systemd_files import ServiceUnit
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.observation import HostObservation, Process, ServiceObservation
from etcdpilot.model.state.used_certificates import UsedCertificate, certificates_in, named_files
from etcdpilot.observing.installed.etcd_units import unit_environment, unit_options
from etcdpilot.platforms.ownership import has_adopted_data
from etcdpilot.rendering.certificate_files import certificate_files
from etcdpilot.rendering.manifests import manifest_options
from etcdpilot.rendering.process_options import running_options

MOST_FILES = 20  # that a unit consists of


class NotFetched(Exception):
    """The path of a file that a unit refers to."""


async def with_original_certificates(
    wanted: ClusterSpec, name: str, host: HostObservation, hosts: ClusterHosts
) -> HostObservation:
    """Asks nothing of a member that uses the files of etcdpilot, or those of the cluster file."""
    replaces_them = wanted.encrypted and wanted.tls.issuer.installs_files
    if not (replaces_them and name in wanted.names and has_adopted_data(wanted, host)):
        return host
    driver, is_untouched = driver_of(wanted, name, hosts), isinstance(host.marker, Absent)
    process = host.process or (await started_by_hand(name, host, hosts) if is_untouched else None)
    if process is not None:
        named = tuple(named_files(running_options(process), process.directory or "/"))
    elif is_untouched:
        try:
            named = tuple(named_files(await options_of_service(host.service, driver)))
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
    texts = {file.path: certificates_in(file.text.encode()) for file in there.files}
    files = tuple(
        UsedCertificate(
            path,
            purpose,
            "the member, as it was adopted",
            texts.get(path, Unknown("It is missing.")),
        )
        for path, purpose in named
    )
    return replace(host, original=Known(files))


async def started_by_hand(name: str, host: HostObservation, hosts: ClusterHosts) -> Process | None:
    """The process that has the data of the member, if it is not that of its service."""
    pids = {each.pid for each in host.etcds if each.pid and each.member_id == host.data.member_id}
    running = await (await hosts.ssh(name)).survey() if pids else ()
    return next((each.process for each in running if each.process.pid in pids), None)


async def options_of_service(service: ServiceObservation, driver: Driver) -> Mapping[str, str]:
    """Of a member that does not run. Each file may name further ones. Raises ValueError."""
    if not service.fragment:
        raise ValueError("it has no unit")
    texts: dict[str, str | None] = {}

    def read(path: str) -> str:
        if path not in texts:
            raise NotFetched(path)
        if (text := texts[path]) is None:
            raise FileNotFoundError(path)
        return text

    for _ in range(MOST_FILES):
        try:
            if not service.fragment.endswith(".service"):
                return manifest_options(read(service.fragment))
            parts = map(read, (service.fragment, *service.drop_ins))
            unit = ServiceUnit(parts, service.fragment.rpartition("/")[2])
            return unit_options(unit, unit_environment(unit, read), read)
        except NotFetched as needed:
            texts[str(needed)] = await text_of(str(needed), driver)
        except FileNotFoundError as error:
            raise ValueError(f"{error} is missing") from None
    raise ValueError(f"its unit has more than {MOST_FILES} files")


async def text_of(path: str, driver: Driver) -> str | None:
    try:
        return (await driver.read(path)).decode(errors="replace")
    except FileNotFoundError:
        return None
