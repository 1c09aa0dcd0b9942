"""A machine with its files, data directories and systemd services."""

import json
import shlex
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

from etcdpilot.hosts.foreign.remote_machine import LINK, PROCESS
from lab.generators.simulate.world.store import Store
from lab.generators.simulate.world.tls import Party

UNITS = "/etc/systemd/system"
PANIC = "panic: freepages: failed to get all reachable pages"
BLOCKED = "read {}/member/wal/ffffffffffffffff-0000000000000000.wal: is a directory"
REMOVED = "the member has been permanently removed from the cluster"
RESTART_SECONDS = 5.0
FATAL_OPTION = "auth-token-ttl"  # here, etcd ends this many seconds after each start


class StartFailed(Exception):
    """Its text is the last line of the log."""


class File(NamedTuple):
    content: bytes
    mode: int = 0o644
    owner: str = "root"
    modified: float = 0.0


@dataclass(eq=False)
class Data:
    """The data directory of a member."""

    member_id: int
    cluster_id: int
    store: Store
    size: int = 0  # of its database, if that is more than is in use
    source: str = ""  # of a restore: `backup`, or `survivor`
    is_damaged: bool = False  # a page of its database; its WAL has every write
    wrong_key: bytes = b""  # has another value in its database, which etcd does not notice
    is_unreadable: bool = False  # requests for all its keys, or for their hash, fail
    is_slow: bool = False  # so that its files cannot be read in time
    snapshot_index: int = 0  # as the leader, it sends a snapshot to a member that is behind this
    first_index: int = 1  # of the entries in its WAL; the last one is `store.index`
    closed_at: float = 0.0  # when its files have last changed, unless a process has them open
    restored_at: float = 0.0  # when a rebuild in place has written it
    notes: dict[str, bytes] = field(default_factory=dict)  # other files in its directory `member`

    @property
    def identity(self):
        """As in the first record of its WAL."""
        return b"\x08" + varint(self.member_id) + b"\x10" + varint(self.cluster_id)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


class Unit(NamedTuple):
    """The settings of a unit that decide what it starts."""

    program: str
    arguments: tuple[str, ...]
    guard: tuple[str, ...]
    environment_file: str
    user: str


@lru_cache(256)
def parse_unit(content):
    lines = content.decode().replace("\\\n", " ").splitlines()
    settings = dict(line.partition("=")[::2] for line in lines)
    program, *arguments = shlex.split(settings["ExecStart"])
    return Unit(
        program,
        tuple(arguments),
        tuple(shlex.split(settings.get("ExecStartPre", ""))[2:]),
        settings.get("EnvironmentFile", "").removeprefix("-"),
        settings.get("User", "root"),
    )


@lru_cache(256)
def parse_environment(content):
    lines = (line.partition("=") for line in content.decode().splitlines())
    return tuple(
        (name, "".join(shlex.split(value))) for name, _, value in lines if name[:5] == "ETCD_"
    )


@dataclass(eq=False)
class Process:
    """A running etcd. It reads its CAs once, and its other TLS files for each handshake."""

    machine: Machine
    pid: int
    started: float
    executable: str
    version: str
    unit: Unit
    environment: tuple[tuple[str, str], ...]
    options: dict[str, str]
    trusted: dict[str, bytes]  # by the prefix of the options: empty, or `peer-`
    data: Data | None = None
    leader: Process | None = None
    is_ready: bool = False  # it answers clients once it has had a leader
    peers: list[Process] = field(default_factory=list)  # with an open connection
    stale_peers: tuple[int, ...] = ()  # IDs of ended ones that its metrics still call connected
    has_deleted_data: bool = False  # then closing its database is a defect of the command

    @property
    def id(self):
        return self.data.member_id

    @property
    def store(self):
        return self.data.store

    @property
    def line(self):
        return tuple(map(int, self.version.split(".")[:2]))

    @property
    def service(self):
        return next(each for each in self.machine.services.values() if each.process is self)

    @property
    def ends_at(self):
        return self.started + float(self.options.get(FATAL_OPTION, "inf"))

    def urls(self, option):
        return tuple(self.options.get(option, "").split(","))

    def party(self, prefix=""):
        paths = (self.options.get(f"{prefix}{name}-file") for name in ("cert", "key"))
        listed = self.options.get(f"{prefix or 'client-'}crl-file")
        revocation_list = self.machine.read(listed) if listed else None
        return Party(self.trusted[prefix], *map(self.machine.read, paths), revocation_list)


@dataclass(eq=False)
class Run:
    """One start of a service, as its journal remembers it."""

    started: float
    process: Process | None = None
    ended: float = 0.0
    failure: str = ""

    @property
    def was_removed(self):
        return self.failure == REMOVED


@dataclass(eq=False)
class Service:
    is_enabled: bool = False
    is_wanted: bool = False  # systemd keeps starting it
    process: Process | None = None
    failure: str = ""  # of its last start
    next_start: float = 0.0
    restarts: int = 0
    runs: list[Run] = field(default_factory=list)  # the last ones


@dataclass(eq=False)
class Machine:
    address: str
    node: str = ""  # the address of the machine on which this one runs, if it is a pod
    is_on: bool = True
    is_hidden: bool = False  # the controller cannot reach it, but the other machines can
    refuses_logins: bool = False  # only SSH fails
    is_read_only: bool = False  # no configuration can be written; the data has its own disk
    is_foreign: bool = False  # it also has the files and the journal of `foreign/`
    boots: int = 0
    files: dict[str, File] = field(default_factory=dict)
    releases: dict[str, str] = field(default_factory=dict)  # by the directory of the binaries
    links: dict[str, str] = field(default_factory=dict)  # from a `bin` to such a directory
    data: dict[str, Data | None] = field(default_factory=dict)  # None: an empty directory
    prepared: dict[str, tuple[str, Data | bytes]] = field(default_factory=dict)  # with its mark
    staged: dict[str, dict[str, bytes]] = field(default_factory=dict)  # files of a repair in place
    blocked: set[str] = field(default_factory=set)  # the data directories that it has blocked
    services: dict[str, Service] = field(default_factory=dict)
    locks: dict[str, tuple[str, float, str]] = field(default_factory=dict)  # owner, renewed, step
    trial: Process | None = None  # a temporary etcd
    held_ports: frozenset[int] = frozenset()  # by a listener that only accepts connections

    @property
    def is_reachable(self):
        return self.is_on and not self.is_hidden and not self.refuses_logins

    def read(self, path):
        return self.files[path].content if path in self.files else b""

    def service(self, unit):
        return self.services.setdefault(unit, Service())

    def unit(self, name):
        content = self.read(f"{UNITS}/{name}.service")
        return parse_unit(content) if content else None

    def binaries(self, program):
        """The directory that contains this program, and its release; empty if there is none."""
        directory = program.removesuffix("/etcd")
        directory = self.links.get(directory, directory)
        return directory, self.releases.get(directory, "")

    def new_process(self, unit, pid, now):
        """Up to the moment in which etcd opens its data directory."""
        if unit.guard:
            self.guard(*unit.guard)
        directory, version = self.binaries(unit.program)
        if not version:
            raise StartFailed(f"Failed to locate executable {unit.program}")
        environment = parse_environment(self.read(unit.environment_file))
        options = {name[5:].lower().replace("_", "-"): value for name, value in environment}
        for argument in unit.arguments:
            name, has_value, value = argument.lstrip("-").partition("=")
            options[name] = value if has_value else "true"
        if (state := options.get("initial-cluster-state", "new")) not in ("new", "existing"):
            raise StartFailed(f'invalid value "{state}" for ETCD_INITIAL_CLUSTER_STATE')
        for name, path in options.items():
            if name.endswith(("cert-file", "key-file", "ca-file")) and path not in self.files:
                raise StartFailed(f"open {path}: no such file or directory")
        trusted = {each: self.read(options.get(f"{each}trusted-ca-file")) for each in ("", "peer-")}
        process = Process(
            self, pid, now, f"{directory}/etcd", version, unit, environment, options, trusted
        )
        for prefix in trusted:
            if f"{prefix}cert-file" in options and not process.party(prefix).is_usable:
                raise StartFailed("tls: private key does not match public key")
        return process

    def guard(self, path, marker, member):
        """Decides like guard.sh by the files. `guard.py` has its question to former peers."""
        identity = json.loads(self.read(marker) or "{}").get("wal_identity", "")
        data = self.data.get(path)
        if data is None and identity.startswith("08"):
            why = f"its data directory {path} is missing"
        elif data is not None and identity not in data.identity.hex():
            why = f"the data in {path} belongs to another cluster or another member"
        else:
            return
        raise StartFailed(f"etcdpilot does not let {member} start: {why}.")


def process_files(machine):
    running = {name: each.process for name, each in machine.services.items() if each.process}
    users = ["root", *(each.unit.user for each in running.values())]
    yield "/etc/passwd", "".join(f"{name}:x:{uid}:\n" for uid, name in enumerate(users))
    for name, process in running.items():
        files = {
            PROCESS: "",
            "/cmdline": "\0".join((process.executable, *process.unit.arguments, "")),
            "/environ": "".join(f"{key}={value}\0" for key, value in process.environment),
            "/cgroup": f"0::/system.slice/{name}.service",
            "/status": f"Uid: {users.index(process.unit.user)}",
            f"/exe{LINK}": process.executable,
            f"/cwd{LINK}": "/",
            f"/fd/9{LINK}": f"{process.options['data-dir']}/member/snap/db",
        }
        yield from ((f"/proc/{process.pid}{path}", text) for path, text in files.items())
