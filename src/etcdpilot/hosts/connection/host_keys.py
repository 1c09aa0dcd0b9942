"""Accepts host keys that are in known_hosts and, if the cluster file allows it, those of new hosts.
If the cluster file says nothing about that, ~/.ssh/config decides."""

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import asyncssh
from asyncssh.public_key import get_certificate_algs

from etcdpilot.files.file_locks import open_handle
from etcdpilot.files.permissions import require_trusted
from etcdpilot.hosts.connection.ssh_config import SshSettings
from etcdpilot.libs.durable_files import make_directory, sync
from etcdpilot.model.spec.cluster import HostKeys

DEFAULT_FILE = Path("~/.ssh/known_hosts")
SYSTEM_FILE = Path("/etc/ssh/ssh_known_hosts")


class KeyChanged(Exception):
    """The key of the host differs from the one that `file` has for `name`."""

    def __init__(self, name: str, file: Path) -> None:
        super().__init__(name, file)
        self.name, self.file = name, file


class OnlyKnownKeys(asyncssh.HostKeyNotVerifiable):
    """`ssh` would accept the key of this new host, but the cluster file forbids that."""


class Trust(asyncssh.SSHClient):
    """Decides about a key that is not in known_hosts. A key that has changed is never accepted.

    `StrictHostKeyChecking no` and `UserKnownHostsFile none` are ignored: they are often set for all
    hosts, and these hosts get the keys of a cluster.
    """

    def __init__(self, keys: HostKeys, settings: SshSettings) -> None:
        users = settings.paths("userknownhostsfile") or [DEFAULT_FILE.expanduser()]
        systems = settings.paths("globalknownhostsfile") or [SYSTEM_FILE]
        alias = settings.get("hostkeyalias")
        host, port = alias or settings.host, None if alias or settings.port == 22 else settings.port
        self.name, self.file = f"[{host}]:{port}" if port else host, users[0]
        self.known_keys = known_hosts([*users, *systems]).match(host, "", port)
        self.changed = self.has_answered = False
        ssh_accepts = settings.get("stricthostkeychecking") == "accept-new"
        self.overrides_config = ssh_accepts and keys is HostKeys.STRICT
        self._accepts_new = keys is HostKeys.ACCEPT_NEW or (
            ssh_accepts and not self.overrides_config
        )

    @property
    def has_authority(self) -> bool:
        return bool(self.known_keys[1])

    @property
    def algorithms(self) -> list[str]:
        """To ask for first: a host has several keys, and only some may be known."""
        own = (each for key in self.known_keys[0] for each in key.sig_algorithms)
        signed = get_certificate_algs() if self.has_authority else ()
        return [each.decode() for each in (*signed, *own)]

    def begin_auth(self, username: str) -> None:
        self.has_answered = True

    def validate_host_public_key(
        self, host: str, addr: str, port: int, key: asyncssh.SSHKey
    ) -> bool:
        self.changed = bool(self.known_keys[0])
        if self.changed or not self._accepts_new:
            return False
        write_down(self.file, self.name, key)
        return True


def known_hosts(paths: Iterable[Path]) -> asyncssh.SSHKnownHosts:
    """The keys in all of these files that exist. Refused if other users can change one. Damaged
    lines are skipped, as by `ssh`."""
    known = asyncssh.SSHKnownHosts()
    for path in filter(Path.is_file, paths):
        require_trusted(path, "The list of known hosts", there=True)
        for line in path.read_text(errors="replace").splitlines():
            with suppress(ValueError):
                known.load(line)
    return known


def write_down(file: Path, name: str, key: asyncssh.SSHKey) -> None:
    """Add a line to known_hosts."""
    make_directory(file.parent)
    kind, data = key.export_public_key("openssh").decode().split()[:2]
    with open_handle(file, os.O_RDWR | os.O_APPEND | os.O_CREAT) as handle:
        size = os.fstat(handle).st_size
        # A file that was edited by hand may end without a newline.
        torn = size > 0 and os.pread(handle, 1, size - 1) != b"\n"
        os.write(handle, f"{chr(10) if torn else ''}{name} {kind} {data}\n".encode())
    sync(file)
    sync(file.parent)
