"""A member of etcd that something else has installed on a machine, as its process and the files
there describe it. It need not run."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.advice import Command, ShellSyntax
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.spec.managers import MANIFEST, PLAIN, Kubeadm, Manager

if TYPE_CHECKING:
    from etcdpilot.model.etcd.versions import Version
    from etcdpilot.model.state.observation import Process


class MachineAccess(Protocol):
    """This machine, or a host over SSH."""

    name: str
    is_remote: bool
    login: HostArgument | None  # as the user has typed it; None for this machine

    def expect(self, paths: Iterable[str]) -> None:
        """These will be read, so a host sends them at once. Folders end with a slash."""

    def read(self, path: str) -> bytes:
        """OSError unless it is a regular file that can be read."""

    def names(self, folder: str) -> frozenset[str]:
        """Empty if it cannot be listed."""

    def unit_files(self) -> Iterable[str]:
        """The files and drop-ins of systemd's services, at least of those that may start etcd. Of
        two with one name, the one that counts comes first."""

    def links(self, folder: str) -> Mapping[str, str]:
        """Return the targets of its links by name: at least for `unit_files` and below /proc."""

    def processes(self) -> Mapping[int, bool]:
        """Tell by the ID of each etcd and supervisord whether it is in a container."""

    def ask(self, doing: str, script: str, *arguments: str) -> bytes:
        """Wait for the output of a script that changes nothing. Raises HostFailed."""

    async def run(
        self, doing: str, script: str, *arguments: str, stdin: bytes = b"", seconds: float = ...
    ) -> bytes:
        """The output of a shell script that can be repeated. Raises HostFailed."""


class LogSource(Struct, frozen=True):
    """The journal of a `unit`, the `file` to which the unit sends its output, or the files in the
    folders that the pattern `pods` matches."""

    unit: str = ""
    pods: str = ""
    file: str = ""
    container: tuple[str, ...] = ()  # the engine, and the name; it may have a `unit` too

    @property
    def place(self) -> str:
        of_engine = "" if self.unit else " logs ".join(self.container)
        journal = f"the journal of {self.unit}" if self.unit else "its output, which is no file"
        return self.file or self.pods or of_engine or journal

    @property
    def command(self) -> Command:
        if self.file:
            return Command.shell("tail -n 50 {}", self.file)
        if self.container and not self.unit:
            return Command.shell("{} logs --tail 50 {}", *self.container)
        if self.pods:
            return Command.shell("tail -n 50 {}", ShellSyntax(f"{self.pods}/*.log"))
        return Command.shell("journalctl -u {} -n 50", self.unit)


POD_LOG = LogSource(pods="/var/log/pods/kube-system_etcd-*/etcd")


class FileRole(Enum):
    UNIT = auto()  # or a drop-in
    ENVIRONMENT = auto()
    CONFIG = auto()
    POD = auto()
    COMPOSE = auto()
    SHELL = auto()  # a script, or a file that one sources
    SUPERVISOR = auto()


@dataclass(frozen=True, slots=True)
class StartFile:
    """Holds a file from which a member gets its options. Its text may have secrets."""

    path: str
    role: FileRole
    text: str = field(repr=False)
    service: str = ""  # of a Compose file; supervisord's program; the container of an --env-file


class NextStart(Struct, frozen=True):
    """Compares the process of a member with what its next start would find."""

    has_changed_files: bool = False  # since that process began
    uses_its_data: bool = True
    other_data: str = ""  # which it uses instead, by its own path
    fleeting: str = ""  # where the data is, if a reboot empties that
    missing: tuple[str, ...] = ()  # files without which it does not start
    is_enabled: bool = True  # False: it has a unit that no other wants
    is_masked: bool = False
    has_other_binary: bool = False  # than the one that runs
    unmet: tuple[str, ...] = ()  # a sentence for each other thing that it needs, and lacks
    changed_launcher: str = ""  # a unit or script among the changed files
    other_wal: str = ""  # the directory that it uses in place of that of its files
    fleeting_wal: str = ""  # like `fleeting`, for a separate WAL
    manual_mount: str = ""  # that has its data or WAL, and was made after the boot without a unit


@dataclass(frozen=True, slots=True)
class HostInspection:
    """Holds what `doctor` has asked the host of a member."""

    free_bytes: int | None = None
    addresses: frozenset[str] = frozenset()  # without loopback
    unresolved: frozenset[str] = frozenset()  # host names in its URLs
    data_folders: frozenset[str] = frozenset()  # those with a WAL, at or near its data directory
    running: Mapping[str, str] | None = field(default=None, repr=False)  # options of its process
    key_pairs: tuple[tuple[str, str], ...] = ()  # certificate and key; read only after a crash
    right_cas: tuple[tuple[str, str | None, str], ...] = ()  # path, its text, and the right one
    log_files: int = 0  # of its WAL and its raft snapshots
    resolved: Mapping[str, str] = field(default_factory=dict)  # what `getent` says of other names
    container: Engine | None = None  # that its unit has created
    unused_data: tuple[str, ...] = ()  # of no container, in its mounts or beside them
    distant_data: tuple[str, ...] = ()  # of no etcd, at the usual path, while it has another
    next_start: NextStart | None = None  # only if one process ran throughout the look
    has_proxy: bool = False  # it listens on loopback, and yet its host reaches its advertised URL
    has_failed: bool = False  # the host did not answer
    is_skipped: bool = False  # no script runs there, as in a pod
    image_tags: tuple[str, ...] = ()  # of its repository, on its host
    blocked_containers: Mapping[str, int] = field(default_factory=dict)  # with the taken port
    keys_inside: int | None = None  # that it serves on the loopback address of its container


@dataclass(frozen=True, slots=True)
class InstalledMember:
    """Its paths are those of its machine."""

    where: str  # its unit, or the file that has its options
    options: Mapping[str, str]
    manager: Manager
    log: LogSource
    machine: MachineAccess
    variables: Mapping[str, str] = field(default_factory=dict)  # of etcdctl
    is_hidden: bool = False  # only root can read its options
    obstacle: str = ""  # why nothing starts it, if the files show that
    user: str = ""  # of its service; empty for root
    program: str = ""  # etcd or a container engine, also behind a wrapper; empty if unknown
    directory: str = "/"  # in which it runs
    is_data_guessed: bool = False  # its files do not say for certain where its data is
    files: tuple[StartFile, ...] = ()  # in the order of reading; none that its manager rewrites
    seen: HostInspection = field(default_factory=HostInspection)
    unset_variables: tuple[str, ...] = ()  # that its unit's command uses
    safe_place: str = ""  # for the files of a repair, if its script may empty the data directory
    data_on_host: tuple[str, ...] = ()  # of all etcds on its machine, also of other clusters
    wrapper: str = ""  # the script or the shell between its manager and its program
    process: Process | None = field(default=None, repr=False, compare=False)  # if seen running
    has_unknown_options: bool = False  # so one that is missing need not have its default
    is_unready: bool = False  # its pod, when it was found
    # The rest is known only for an adoption.
    login: HostArgument = HostArgument("", "", "", 0)
    signed_by: str = ""  # the CA of its server certificate, if no option names it
    is_read: bool = True  # False: its host is missing, and it is modelled on another member
    uses_files_of_others: bool = False  # as root, which a sandbox would not let it do

    @property
    def engine(self) -> Engine | None:
        return self.manager if isinstance(self.manager, Engine) else None

    @property
    def is_on_volume(self) -> bool:
        """Tell whether it is a container whose data the host can change while it is stopped."""
        engine = self.engine
        return bool(engine and engine.allows_repair) and not (
            self.is_data_guessed or self.shares_data
        )

    @property
    def has_untried_files(self) -> bool:
        """Tell whether it runs, and a file was changed or removed since it started."""
        start = self.seen.next_start
        return start is not None and bool(start.has_changed_files or start.missing)

    @property
    def shares_data(self) -> bool:
        return self.data_on_host.count(self.data) > 1

    @property
    def can_rejoin_on_volume(self) -> bool:
        """A separate WAL is not set aside."""
        return self.is_on_volume and not (self.options.get("wal-dir") or self.founds_cluster)

    @property
    def founds_cluster(self) -> bool:
        return self.options.get("force-new-cluster", "").lower() in ("1", "t", "true")

    @property
    def host(self) -> str:
        return self.machine.name if self.machine.is_remote else ""

    @property
    def name(self) -> str:
        return self.options.get("name") or "default"

    @property
    def data(self) -> str:
        default = self.options.get("name", "default") + ".etcd"
        return posixpath.join(self.directory, self.options.get("data-dir") or default)

    def path(self, option: str) -> str:
        """A file that it is started with; empty if there is none."""
        name = self.options.get(option, "")
        return name and posixpath.join(self.directory, name)

    def content(self, option: str) -> bytes:
        """Read the file that an option names. Empty if there is none, or it cannot be read."""
        try:
            return self.machine.read(self.path(option)) if self.path(option) else b""
        except OSError:
            return b""

    def urls(self, option: str) -> tuple[str, ...]:
        return tuple(filter(None, map(str.strip, self.options.get(option, "").split(","))))

    def urls_or_default(self, option: str) -> list[str]:
        port = 2379 if "client" in option else 2380
        return [*self.urls(option)] or [f"http://localhost:{port}"]

    @property
    def peer_urls(self) -> tuple[str, ...]:
        return tuple(self.urls_or_default("initial-advertise-peer-urls"))

    @property
    def outer_address(self) -> str:
        """Return where other machines find its host, or an empty text."""
        hosts = [each.host for each in urls_in(*self.peer_urls)]
        hosts += [self.machine.login.host] if self.machine.login else []
        return next((each for each in hosts if not is_own_machine(each)), "")

    @property
    def fails_its_check(self) -> bool:
        check = self.engine.check if self.engine else None
        return self.is_unready or (check is not None and check.has_failed)

    @property
    def is_static_pod(self) -> bool:
        return isinstance(self.manager, Kubeadm)

    @property
    def unit(self) -> str:
        """Return its manifest, or its systemd service without the ending. Empty if it has none."""
        return MANIFEST if self.is_static_pod else self.log.unit.removesuffix(".service")

    @property
    def is_encrypted(self) -> bool:
        urls = (
            *self.urls_or_default("listen-client-urls"),
            *self.urls_or_default("listen-peer-urls"),
        )
        return any(url.startswith("https:") for url in urls)

    @property
    def authority(self) -> str:
        """The file with which clients check it; empty if there is none."""
        return self.options.get("trusted-ca-file") or self.signed_by

    def needs_client_certificates(self, release: Version) -> bool:
        """Since 3.4, `trusted-ca-file` alone makes etcd ask for them."""
        is_implied = "trusted-ca-file" in self.options and release.line >= (3, 4)
        return is_implied or self.takes_users_from_certificates

    @property
    def takes_users_from_certificates(self) -> bool:
        return self.options.get("client-cert-auth", "").lower() in ("true", "t", "1")

    @property
    def wal(self) -> str:
        """Empty if its WAL is in the usual place."""
        path = posixpath.normpath(self.options.get("wal-dir") or f"{self.data}/member/wal")
        return "" if path == f"{self.data}/member/wal" else path


def manager_of(installed: Iterable[InstalledMember], member: str = "") -> Manager:
    """That of this member. For another one, that of its cluster, without what concerns one host."""
    found = sorted(installed, key=lambda each: each.name != member)
    if not found:
        return PLAIN
    return found[0].manager if found[0].name == member else found[0].manager.elsewhere


def machine_at(host: str, installed: Iterable[InstalledMember]) -> MachineAccess | None:
    """Return the machine of the members on this host. An empty name means this machine."""
    machines = (each.machine for each in installed)
    return next((x for x in machines if (x.name if x.is_remote else "") == host), None)
