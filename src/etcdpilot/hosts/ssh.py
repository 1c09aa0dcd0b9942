"""A host over SSH. Everything is done by shell scripts, without an agent on the host."""

import asyncio
import socket
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path

from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.connection.shell import Shell
from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.hosts.connection.tunnels import Forwarding
from etcdpilot.hosts.data_directory import data_download, data_move
from etcdpilot.hosts.host_interface import Binaries, HostFacts, HostQuery
from etcdpilot.hosts.lock_on_host import (
    ACQUIRE,
    RELEASE,
    RENEW,
    STALE_SECONDS,
    HostLock,
    lock_state,
)
from etcdpilot.hosts.scripts import timer_snapshots, uninstall, write_files
from etcdpilot.hosts.scripts.etcd_search import (
    IS_ETCD,
    KILL_LEADERLESS,
    KILL_SUSPENDED,
    POD_PROCESS,
)
from etcdpilot.hosts.scripts.programs import REQUIRE
from etcdpilot.hosts.setup import install_etcd, look_at_host
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.progress import DownloadProgress, metering, reported
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.state.locks import LockState
from etcdpilot.releases.local_binaries import ARCHITECTURES

LOOK_SECONDS = 30.0
RELEASE_SECONDS = 5.0  # a lock that cannot be released expires by itself
NEVER = 10**9  # seconds
INSTALL_SECONDS = 600.0  # after the last byte was sent
MOVE_SECONDS = 1800.0  # 8 GiB to another disk
# Longer than the 90 s after which systemd kills a service that does not stop.
STOP_SECONDS = 120.0

# $1 the command, $2 the unit. A missing unit counts as stopped.
STOP = rf"""{KILL_SUSPENDED}
kill_suspended "$2"
# shellcheck disable=SC2086 # a command with its options
systemctl -q $1 -- "$2" || [ "$(systemctl show --value -p LoadState -- "$2")" = not-found ] || exit
[ "$1" = stop ] || sync -- /etc/systemd/system /etc/systemd/system/*/
"""

# $1 the unit, which may be an adopted one.
STOP_AT_ONCE = rf"""{KILL_SUSPENDED}{KILL_LEADERLESS}
kill_suspended "$1"
! systemctl -q stop --no-block -- "$1" || kill_leaderless "$1"
systemctl -q stop -- "$1" || [ "$(systemctl show --value -p LoadState -- "$1")" = not-found ] || exit
systemctl -q reset-failed -- "$1" 2>/dev/null || :
"""

# $1 the unit, $2 the folder of the links to its binaries. The restarts of an earlier crash loop
# must not count against this start.
START = (
    install_etcd.RELOCATE
    + r"""
relocate "$2"
systemctl -q is-active -- "$1" || systemctl -q reset-failed -- "$1" 2>/dev/null
exec systemctl start --no-block -- "$1"
"""
)

# As START. Waits until the old process has ended, not until the new one is ready. While that
# process exists, systemd is asked only five times a second: each question costs 10 ms of CPU time.
RESTART = (
    install_etcd.RELOCATE
    + KILL_SUSPENDED
    + r"""
relocate "$2"
before=$(systemctl show --value -p MainPID -- "$1") || exit
kill_suspended "$1"
systemctl restart --no-block -- "$1" || exit
turns=0
while [ "${before:-0}" != 0 ] && [ "$turns" -lt 5000 ]; do
    turns=$((turns + 1))
    if [ ! -d "/proc/$before" ] || [ $((turns % 10)) = 0 ]; then
        [ "$(systemctl show --value -p MainPID -- "$1")" = "$before" ] || break
    fi
    sleep 0.02
done
exit 0
"""
)

# $1 the process of an etcd. After an interruption, the number may belong to another process.
END = (
    IS_ETCD
    + r"""
turns=0
while is_etcd "$1"; do
    [ "$turns" -gt 0 ] || kill -- "$1" || exit
    [ "$turns" -lt 4500 ] || { echo "process $1 does not end" >&2; exit 1; }
    sleep 0.02
    turns=$((turns + 1))
done
exit 0
"""
)

# $1 the unit. `--force` replaces the link of a package's unit with the same name. A slow
# `daemon-reload` is only needed if systemd still considers the unit disabled.
ENABLE = r"""
systemctl enable --quiet --force --no-reload -- "$1" || exit
sync -- /etc/systemd/system /etc/systemd/system/*/ || exit
case $(systemctl show --value -p UnitFileState -- "$1") in
enabled*) ;;
*) systemctl daemon-reload ;;
esac
"""


# $1 the manifest of a static pod. The kubelet ends a pod when its manifest is gone.
END_POD = (
    POD_PROCESS
    + r"""
if [ -f "$1" ]; then
    mv -T --backup=numbered -- "$1" "/etc/kubernetes/${1##*/}.before-etcdpilot" && sync -- /etc/kubernetes "${1%/*}" || exit
fi
turns=0
while [ -n "$(pod_process)" ]; do
    [ "$turns" -lt 1000 ] || { echo "the kubelet does not end the pod of $1" >&2; exit 1; }
    sleep 0.1
    turns=$((turns + 1))
done
exit 0
"""
)


def is_manifest(unit: str) -> bool:
    """Whether a member is a static pod of Kubernetes, not a service."""
    return unit.startswith("/")


def full_name(unit: str) -> str:
    """Units without an ending are services."""
    return unit if unit.endswith(".timer") else f"{unit}.service"


async def connect(member: MemberSpec) -> SshHost:
    """HostFailed if the login fails."""
    host = SshHost(member.name, SshLogin.of(member.host, member.ssh))
    await host.shell.open()
    return host


class SshHost:
    """One host, reached over one connection."""

    def __init__(self, name: str, login: SshLogin) -> None:
        self.name = name
        self.shell = Shell(name, login)
        self._architecture = ""
        self._forwarding = Forwarding(self.shell)

    async def tunnel(self, host: str, port: int) -> int:
        """Forward a local port to `host:port`, as seen from this host, until it is closed. It
        serves only this user."""
        return await self._forwarding.listen(host, port)

    async def socket_to(self, host: str, port: int) -> socket.socket:
        """Connect to this address from the host. Unlike a tunnel's port, this raises the OSError
        with which the connection there has failed."""
        return await self._forwarding.socket_to(host, port)

    async def why_it_does_not_reach(self, host: str, port: int, seconds: float) -> str | None:
        """Empty if this host can connect; None if its sshd does not allow forwarding."""
        return await self._forwarding.probe(host, port, seconds)

    async def look(self, question: HostQuery) -> HostFacts:
        printed = await self._ask(
            "reading its state", look_at_host.LOOK, *look_at_host.arguments(question)
        )
        try:
            seen = look_at_host.answer(question, printed)
        except (ValueError, LookupError) as error:
            raise self._failed("its answer could not be read", f"{error}.") from error
        self._architecture = seen.machine.architecture
        return seen

    async def write(self, files: Sequence[FileToWrite], *, user: str, data: str = "") -> None:
        if files:
            doing = f"writing {len(files)} files" if len(files) > 1 else f"writing {files[0].path}"
            await self.shell.run(
                doing,
                write_files.WRITE,
                *write_files.arguments(files, user, data),
                stdin=write_files.stream(files),
            )

    async def architecture(self) -> str:
        if not self._architecture:
            output = await self.shell.run("asking for its architecture", "uname -m", changes=False)
            machine = output.decode().strip()
            self._architecture = ARCHITECTURES.get(machine, machine)
        return self._architecture

    async def install(self, binaries: Binaries) -> None:
        """Programs that are already installed are not sent again."""
        await self._check_architecture(binaries)
        doing = f"installing etcd {binaries.version}"
        folder = f"{binaries.library}/etcd-{binaries.version}"
        manifest = await asyncio.to_thread(install_etcd.manifest, binaries.directory)
        programs = install_etcd.programs(binaries.directory)
        names = [path.name for path in programs]
        if (
            await self.shell.run(doing, install_etcd.PREPARE, folder, manifest, *names)
            == install_etcd.SEND
        ):
            await gather_all(*(self._send(path, f"{folder}.new/{path.name}") for path in programs))
        await self.shell.run(
            doing, install_etcd.FINISH, folder, binaries.bin, manifest, binaries.version, *names
        )

    async def require_of_root(self, *files: str) -> None:
        """HostFailed if a user other than root can change one of these programs, which root
        runs."""
        await self.shell.run(
            "checking who can change the binaries that root runs", REQUIRE, *files, changes=False
        )

    async def point_to(self, programs: str, links: str) -> None:
        await self.shell.run(
            f"switching back to {programs}", install_etcd.POINT_TO, programs, links
        )

    async def _send(self, program: Path, place: str) -> None:
        size = program.stat().st_size
        progress = DownloadProgress(f"etcd to {self.name}", 0, size, program.name)
        doing, pieces = f"copying {program.name}", reported(install_etcd.pieces(program), progress)
        await self.shell.run(
            doing, install_etcd.RECEIVE, place, str(size), stdin=pieces, patience=INSTALL_SECONDS
        )

    async def enable(self, unit: str) -> None:
        await self.shell.run(f"enabling {unit}", ENABLE, full_name(unit))

    async def start(self, unit: str, links: str = "") -> None:
        await self.shell.run(f"starting {unit}", START, full_name(unit), links)

    async def restart(self, unit: str, links: str = "") -> None:
        await self._end(f"restarting {unit}", RESTART, full_name(unit), links)

    async def stop(self, unit: str) -> None:
        if is_manifest(unit):
            return await self.disable(unit)
        await self._end(f"stopping {unit}", STOP, "stop", full_name(unit))

    async def stop_at_once(self, unit: str) -> None:
        if is_manifest(unit):
            return await self.stop(unit)
        await self._end(f"stopping {unit}", STOP_AT_ONCE, full_name(unit))

    async def disable(self, unit: str) -> None:
        """Stops it too. The manifest of a static pod is moved to /etc/kubernetes."""
        if is_manifest(unit):
            await self._end(f"moving {unit}", END_POD, unit)
            return
        await self._end(f"disabling {unit}", STOP, "disable --now", full_name(unit))

    async def end_process(self, pid: int) -> None:
        """End an etcd that is not a service, and wait until it has ended."""
        await self._end(f"ending process {pid}", END, str(pid))

    async def free(self, installed: uninstall.Installation) -> None:
        doing = f"removing what belongs to {installed.unit}"
        await self._end(doing, uninstall.FREE, *installed.arguments)

    async def move_aside(self, path: str, stamp: str) -> str:
        output = await self.shell.run(f"renaming {path}", write_files.MOVE_ASIDE, path, stamp)
        possible = (f"{path}.{stamp}", f"{path}/member.{stamp}")
        return next((aside for aside in possible if aside.encode() == output), "")

    async def require_space(self, before: str, path: str) -> None:
        """HostFailed if the data in `before` cannot be moved to `path`, because that is on another
        disk that is too small."""
        doing = f"checking whether the data in {before} can be moved to {path}"
        await self.shell.run(doing, data_move.REQUIRE_SPACE, before, path, changes=False)

    async def move_data(self, before: str, path: str, stamp: str, *, user: str) -> None:
        """Move the data of a stopped member to another directory, for `user`. Can be repeated."""
        doing = f"moving the data in {before} to {path}"
        await self.shell.run(
            doing, data_move.MOVE_DATA, before, path, stamp, user, patience=MOVE_SECONDS
        )

    async def snapshots(self, directory: str) -> tuple[timer_snapshots.Listed, ...]:
        return timer_snapshots.listed(
            await self.shell.run(
                "listing snapshots", timer_snapshots.LIST, directory, changes=False
            )
        )

    async def fetch(self, path: str, into: Callable[[bytes], None]) -> None:
        doing = f"fetching {path}"
        if not await self.shell.pour(
            doing, timer_snapshots.FETCH, path, into=into, absent=timer_snapshots.ABSENT
        ):
            raise FileNotFoundError(path)

    async def copy_data(
        self, path: str, into: Path, wal: str = "", *, only_last_wal: bool = False
    ) -> None:
        try:
            with (
                writing(into),
                closing(data_download.Unpacking(into)) as unpacking,
                metering(f"the data of {self.name}") as meter,
            ):
                count = meter.begin("fetching")

                def take(piece: bytes) -> None:
                    unpacking.feed(piece)
                    count(len(piece))

                await self.shell.pour(
                    "copying its data",
                    data_download.COPY,
                    unpacking.mark,
                    path,
                    wal,
                    "yes" if only_last_wal else "",
                    into=take,
                )
                unpacking.end()
        except OSError as error:
            raise self._failed("its data could not be copied", f"{error}.") from error

    async def acquire(self, lock: HostLock, *, take_over: bool = True) -> LockState:
        self.shell.lock = lock
        stale = str(STALE_SECONDS if take_over else NEVER)
        printed = await self._ask(
            "taking the lock", ACQUIRE, lock.cluster, lock.owner, stale, lock.controller
        )
        return lock_state(printed, self.name)

    async def renew(self, lock: HostLock) -> LockState:
        printed = await self._ask("renewing the lock", RENEW, *lock.arguments)
        return lock_state(printed, self.name)

    async def release(self, lock: HostLock) -> None:
        self.shell.lock = None
        await self.shell.run(
            "releasing the lock",
            RELEASE,
            lock.cluster,
            lock.owner,
            patience=RELEASE_SECONDS,
            changes=False,
        )

    async def close(self) -> None:
        await self._forwarding.close()
        await self.shell.close()

    async def _end(self, doing: str, script: str, *arguments: str) -> None:
        """Run a script that waits for the end of a process."""
        await self.shell.run(doing, script, *arguments, patience=STOP_SECONDS)

    async def _ask(self, doing: str, script: str, *arguments: str) -> bytes:
        """Run a quick script that needs no lock."""
        return await self.shell.run(doing, script, *arguments, patience=LOOK_SECONDS, changes=False)

    async def _check_architecture(self, binaries: Binaries) -> None:
        found = install_etcd.programs(binaries.directory)
        if not found or found[0].name != "etcd":
            raise self._failed(
                "there is no etcd to install", f"{binaries.directory} does not contain etcd."
            )
        here, there = await self.architecture(), install_etcd.architecture_of(found[0])
        if here != there:
            raise self._failed(
                f"etcd {binaries.version} does not run there",
                f"The host is {here}, but {found[0]} is {f'for {there}' if there else 'not a Linux program'}.",
            )

    def _failed(self, what: str, why: str) -> HostFailed:
        return HostFailed(self.name, f"{self.name} ({self.shell.login.host}): {what}.", why=why)
