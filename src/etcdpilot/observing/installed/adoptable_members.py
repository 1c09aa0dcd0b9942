"""Reads the etcd that something else has installed on a host, for `adopt`: from its process, or
from its unit or manifest if it does not run. Changes nothing."""

import asyncio
import posixpath
from collections.abc import Mapping, Sequence
from contextlib import suppress
from copy import replace
from functools import partial

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.foreign import static_pods
from etcdpilot.hosts.foreign.remote_machine import read_from
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.scripts.programs import OF_ROOT, VERSION_OF
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.hosts.ssh import LOOK_SECONDS, SshHost
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.versions import PATTERN as RELEASE
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import retired
from etcdpilot.model.reports.starts import DataReport, MemberLocation, StartEvidence
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.spec.embedded_etcd import Embedded
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.adoptable import SnapshotTimer
from etcdpilot.model.state.installed import (
    FileRole,
    InstalledMember,
    MachineAccess,
)
from etcdpilot.model.state.locks import printable
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import HostObservation, Observation, Process, StoredData
from etcdpilot.model.state.used_certificates import UsedCertificate, named_files
from etcdpilot.observing.installed.dated_certificates import certificates_in
from etcdpilot.observing.installed.etcd_processes import is_etcd, options_of_process, running_etcds
from etcdpilot.observing.installed.installations import MENTIONS, find_etcds
from etcdpilot.observing.installed.launches import ENGINES
from etcdpilot.observing.installed.machine_files import user_name
from etcdpilot.observing.installed.snapshot_timer import read_timer
from etcdpilot.observing.installed.unmanaged import of_process
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.pki.certificate_parser import chain
from etcdpilot.rendering.static_pod_options import image_release

LARGEST = 1 << 20
SYSTEM_AUTHORITIES = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt")

# $1 the program of a unit. A script is not run: it may start a container. A binary that another
# user can change, as after unpacking a release with tar, runs as nobody.
ASK_RELEASE = (
    OF_ROOT
    + VERSION_OF
    + r"""
[ -f "$1" ] || exit 0
if of_root "$1" 2>/dev/null; then
    version_of "$1"
else
    version_of /proc/self/fd/3 setpriv --reuid=65534 --regid=65534 --clear-groups --no-new-privs 3<"$1"
fi 2>/dev/null | head -n 1
exit 0
"""
)


# Prints those of the paths, and of the directories above them, that are not root's.
OF_OTHERS = r"""
for path; do
    while [ -n "$path" ]; do
        [ ! -e "$path" ] || [ -O "$path" ] || echo "$path"
        path=${path%/*}
    done
done
"""


async def members_on(host: SshHost, login: HostArgument) -> tuple[InstalledMember, ...]:
    """Return them with absolute paths. ValueError for options that cannot be read."""
    members = await read_from(host, MENTIONS.pattern, members_in_force)
    return tuple(for_adoption(each, login) for each in members)


async def timer_on(host: SshHost, member: InstalledMember) -> SnapshotTimer | None:
    """Read the timer of a member that was found on this host."""
    return await read_from(host, "", partial(read_timer, member))


def members_in_force(machine: MachineAccess) -> Sequence[InstalledMember]:
    """Return those that run. If none has opened its database, as in a crash loop, those that are
    installed. Only a manifest has the paths of a pod's host."""
    installed = find_etcds(machine)
    if embedded := [each for each in installed if isinstance(each.manager, Embedded)]:
        return embedded
    if opened := [each for each in running_etcds(machine) if each.data]:
        return [as_it_runs(machine, each, installed) for each in opened]
    contained = [of_process(machine, x) for x in running_etcds(machine, in_containers=True)]
    processes = {x.name: x.process for x in contained if x.process and x.process.data}
    if installed and not processes:
        return [replace(each, process=None) for each in installed]
    of_kubelet = [replace(x, process=processes.get(x.name)) for x in installed if x.is_static_pod]
    return of_kubelet or [replace(each, manager=Engine("")) for each in contained]


def as_it_runs(
    machine: MachineAccess, process: Process, installed: Sequence[InstalledMember]
) -> InstalledMember:
    """Take the options of its process, also if its files have changed since."""
    member = next((each for each in installed if each.process == process), None)
    return replace(
        member or of_process(machine, process),
        options=options_of_process(machine, process) | {"data-dir": printable(process.data)},
        user=user_name(machine, process.uid),
        program=printable(process.executable),
        directory=printable(process.directory),
        has_unknown_options=False,
    )


def for_adoption(member: InstalledMember, login: HostArgument) -> InstalledMember:
    options = with_absolute_paths({**member.options, "data-dir": member.data}, member.directory)
    return replace(member, login=login, options=options, user=member.user or "root")


def foreign_start(member: InstalledMember) -> str:
    """Say how it is started, if a unit of etcdpilot cannot take the place of that."""
    if member.engine:
        return "in a container"
    if any(each.role is FileRole.SUPERVISOR for each in member.files):
        return "under supervisord"
    # A script in etcd's place gets the options of its unit, and its last start has logged the rest.
    is_stand_in = is_etcd(member.wrapper) and not member.is_data_guessed
    if member.has_unknown_options and not is_stand_in:
        return "with options that its files do not show"
    if member.is_static_pod or member.manager.can_be_adopted or not member.manager.can_start:
        is_engine = posixpath.basename(member.program) in ENGINES and "etcd" not in member.wrapper
        return f"through {member.program}" if is_engine else ""
    return f"as a part of {member.manager.name}"


def with_absolute_paths(options: Mapping[str, str], directory: str) -> dict[str, str]:
    """etcd ignores empty values, which environment files often have."""
    return {
        name: posixpath.normpath(posixpath.join(directory, value))
        if name.endswith(("-file", "data-dir", "wal-dir"))
        else value
        for name, value in options.items()
        if value
    }


def runner(host: SshHost) -> RunScript:
    return partial(host.shell.run, patience=LOOK_SECONDS, changes=False)


async def start_evidence(host: SshHost, member: InstalledMember) -> StartEvidence:
    """Its log and its data."""
    return await examine(runner(host), question_of(member))


def question_of(member: InstalledMember) -> MemberLocation:
    return MemberLocation(
        *(member.name, member.options, member.data, member.log),
        host=member.login.host,
        user="" if member.user == "root" else member.user,
        where=member.unit,
    )


async def release_of(host: SshHost, member: InstalledMember, start: StartEvidence) -> str:
    """Of a member that does not answer; empty if it is not known."""
    said = ""
    if "etcd" in member.program:
        said = await program_release(runner(host), member.program)
    elif member.is_static_pod:
        printed = await runner(host)("reading its manifest", static_pods.LOOK, "", "")
        said = str(image_release(static_pods.manifest_text(answers(printed))) or "")
    logged = start.log_report.version
    return next((each for each in (said, logged) if RELEASE.fullmatch(each)), "")


async def program_release(run: RunScript, program: str) -> str:
    printed = await run("asking for the release of etcd", ASK_RELEASE, program)
    return printed.decode(errors="replace").removeprefix("etcd Version:").strip()


async def certificates_of(host: SshHost, member: InstalledMember) -> tuple[UsedCertificate, ...]:
    """The files that it uses and that can be read."""
    found = []
    for path, purpose in named_files({**member.options, "trusted-ca-file": member.authority}):
        content = certificates_in(await content_or_nothing(host, path))
        found.append(UsedCertificate(path, purpose, member.name, content))
    return tuple(found)


async def with_authority(host: SshHost, member: InstalledMember) -> InstalledMember:
    """If its clients need no certificates, no option names the CA of its server certificate. It is
    looked for in the usual places."""
    server = member.options.get("cert-file", "")
    if not server or member.authority:
        return member
    certificate = certificates_in(await content_or_nothing(host, server))
    if not isinstance(certificate, Known):
        return member
    beside = (f"{posixpath.dirname(server)}/{name}" for name in ("ca.pem", "ca.crt", "etcd-ca.crt"))
    places = (member.options.get("peer-trusted-ca-file"), *beside, *SYSTEM_AUTHORITIES, server)
    for path in filter(None, places):
        trusted = certificates_in(await content_or_nothing(host, path))
        if isinstance(trusted, Known) and chain(certificate.value.pem, trusted.value.pem):
            return replace(member, signed_by=path)
    return member


async def with_file_owners(host: SshHost, member: InstalledMember) -> InstalledMember:
    """Find out whether the member needs root's power to use the files of other users."""
    if member.user != "root" or member.is_static_pod:
        return member
    files = (path for name, path in member.options.items() if name.endswith("-file"))
    paths = (*files, f"{member.data}/member/snap/db", member.wal)
    absolute = (each for each in paths if each.startswith("/"))
    printed = await runner(host)("reading the owners of its files", OF_OTHERS, *absolute)
    return replace(member, uses_files_of_others=bool(printed))


async def content_or_nothing(host: SshHost, path: str) -> bytes:
    try:
        return await content_of(host, path)
    except HostFailed:
        return b""


async def content_of(host: SshHost, path: str) -> bytes:
    """Of a certificate or a key. HostFailed if it is missing, or much too large for one."""
    content = bytearray()

    def keep(piece: bytes) -> None:
        content.extend(piece)
        if len(content) > LARGEST:
            raise HostFailed(host.name, f"{path} on {host.name} is too large for a certificate.")

    try:
        await host.fetch(path, keep)
    except FileNotFoundError:
        raise HostFailed(
            host.name, f"{path} is missing on {host.name}, but etcd uses it."
        ) from None
    return bytes(content)


async def with_stored_data(
    observed: Observation, wanted: ClusterSpec, hosts: ClusterHosts
) -> Observation:
    needed = wanted.names if observed.membership.quorum.holds else observed.reachable
    members = observed.membership  # one that is to be replaced on its host has two names
    down = (x for x in needed if MemberState.DOWN in map(members.state_of, (x, retired(x))))
    names = sorted(observed.reachable.keys() & down)
    stored = await asyncio.gather(
        *(data_of_member(wanted, x, observed.reachable[x], hosts) for x in names)
    )
    return replace(observed, stored=tuple(zip(names, stored, strict=True)))


async def data_of_member(
    wanted: ClusterSpec, name: str, host: HostObservation, hosts: ClusterHosts
) -> StoredData:
    data = await stored_data(wanted, name, hosts)
    own = (each.peer_urls for each in data.stored if as_hex(each.id) == data.member_id)
    release = ""
    unit = f"{wanted.machine(name).service.unit}.service"  # a configuration file can hide its data
    etcds = (x for x in host.etcds if x.member_id == data.member_id or x.unit == unit)
    for etcd in (x for x in etcds if x.program):
        with suppress(HostFailed):
            release = await program_release(driver_of(wanted, name, hosts).run_script, etcd.program)
    return StoredData(next(own, ()) if len(data.stored) > 1 else (), data.version, release)


async def stored_data(wanted: ClusterSpec, name: str, hosts: ClusterHosts) -> DataReport:
    driver = driver_of(wanted, name, hosts)
    start = await examine(driver.run_script, driver.member_location())
    return start.data_report
