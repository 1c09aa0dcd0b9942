"""Reads the etcd that something else has installed on a host, for `adopt`: from its process, or
from its unit or manifest if it does not run. Changes nothing."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from etcdpilot.hosts import static_pods
from etcdpilot.hosts.failed_start_scripts import RunScript
from etcdpilot.hosts.programs import OF_ROOT, VERSION_OF
from etcdpilot.hosts.remote_machine import read_from
from etcdpilot.hosts.script_output import answers
from etcdpilot.hosts.ssh import LOOK_SECONDS, SshHost
from etcdpilot.hosts.survey import FoundEtcd
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.versions import PATTERN as RELEASE
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import StartEvidence, StartQuestion
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.spec.managers import MANIFEST, Kubeadm
from etcdpilot.model.state.found import FoundMember
from etcdpilot.model.state.installed import POD_LOG, InstalledMember, LogSource
from etcdpilot.model.state.used_certificates import UsedCertificate, certificates_in, named_files
from etcdpilot.observing.installed.installations import MENTIONS, find_etcds
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.rendering.manifests import image_release
from etcdpilot.rendering.process_options import running_options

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
FIRST_BYTES = 'head -c 2 -- "$1" || :'


async def members_on(host: SshHost, login: HostArgument) -> tuple[FoundMember, ...]:
    """Those that run. If none has opened its database, as in a crash loop, those that are
    installed. ValueError for options that cannot be read."""
    processes = await host.survey()
    opened = tuple(of_process(login, each) for each in processes if each.data)
    if opened and not any(each.in_container for each in processes):
        return opened
    installed = await read_from(host, MENTIONS.pattern, find_etcds)
    if opened:
        return static_pods_among(opened, installed) or opened
    stopped = []
    for each in installed:
        start = await runner(host)("reading its program", FIRST_BYTES, each.program)
        stopped.append(replace(of_files(login, each), is_script=start == b"#!"))
    return tuple(stopped) or tuple(of_process(login, each) for each in processes)


def static_pods_among(
    running: tuple[FoundMember, ...], installed: tuple[InstalledMember, ...]
) -> tuple[FoundMember, ...]:
    """Only a manifest has the paths of the host. It also tells kubeadm's etcd from that of
    any other pod on the node. Empty if a service runs one."""
    if any(each.program for each in running):
        return ()
    pods = (of_files(running[0].login, x) for x in installed if isinstance(x.manager, Kubeadm))
    return tuple(replace(x, runs=any(x.name == each.name for each in running)) for x in pods)


def of_process(login: HostArgument, found: FoundEtcd) -> FoundMember:
    """Static pods have their data directory at the same path as the host."""
    directory = found.process.directory or "/"
    options = with_absolute_paths(running_options(found.process), directory)
    named = options.get("data-dir") or f"{directory}/{options.get('name', 'default')}.etcd"
    data = found.data if found.data and not found.in_container else posixpath.normpath(named)
    is_pod = found.unit.startswith("/")
    return FoundMember(
        *(login, found.unit, found.user, data, options),
        program="" if found.in_container else found.process.executable,
        log=POD_LOG if is_pod else LogSource(unit=found.unit and f"{found.unit}.service"),
        foreign_start="in a container" if found.in_container and not is_pod else "",
    )


def of_files(login: HostArgument, etcd: InstalledMember) -> FoundMember:
    is_pod = isinstance(etcd.manager, Kubeadm)
    is_plain = etcd.manager.name == "systemd"
    options = with_absolute_paths(etcd.options, etcd.directory)
    foreign_start = "" if is_pod or is_plain else f"as a part of {etcd.manager.name}"
    if is_plain and not re.search(r"etcd[^/]*$", etcd.program):
        foreign_start = f"through {etcd.program}"
    return FoundMember(
        login,
        MANIFEST if is_pod else etcd.manager.unit,
        etcd.user or "root",
        posixpath.normpath(etcd.data),
        options,
        runs=False,
        program=etcd.program,
        log=etcd.log,
        foreign_start=foreign_start,
    )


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


async def start_evidence(host: SshHost, member: FoundMember) -> StartEvidence:
    """Its log and its data."""
    return await examine(runner(host), question_of(member))


def question_of(member: FoundMember) -> StartQuestion:
    return StartQuestion(
        *(member.name, member.options, member.data, member.log),
        host=member.login.host,
        user="" if member.user == "root" else member.user,
        where=member.unit,
    )


async def release_of(host: SshHost, member: FoundMember, start: StartEvidence) -> str:
    """Of a member that does not answer; empty if it is not known."""
    said = ""
    if member.program:
        said = await program_release(runner(host), member.program)
    elif member.is_static_pod:
        printed = await runner(host)("reading its manifest", static_pods.LOOK, "", "")
        said = str(image_release(static_pods.manifest_text(answers(printed))) or "")
    logged = start.log.value.version if isinstance(start.log, Known) else ""
    return next((each for each in (said, logged) if RELEASE.fullmatch(each)), "")


async def program_release(run: RunScript, program: str) -> str:
    printed = await run("asking for the release of etcd", ASK_RELEASE, program)
    return printed.decode(errors="replace").removeprefix("etcd Version:").strip()


async def certificates_of(host: SshHost, member: FoundMember) -> tuple[UsedCertificate, ...]:
    """The files that it uses and that can be read."""
    found = []
    for path, purpose in named_files({**member.options, "trusted-ca-file": member.authority}):
        content = certificates_in(await content_or_nothing(host, path))
        found.append(UsedCertificate(path, purpose, member.name, content))
    return tuple(found)


async def with_authority(host: SshHost, member: FoundMember) -> FoundMember:
    """If its clients need no certificates, no option names the CA of its server certificate. It is
    looked for in the usual places."""
    from etcdpilot.pki.certificate_parser import chain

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
        if isinstance(trusted, Known) and chain(certificate.value, trusted.value):
            return replace(member, signed_by=path)
    return member


async def with_file_owners(host: SshHost, member: FoundMember) -> FoundMember:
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
