"""Accepts host keys that are in known_hosts and, if the cluster file allows it, those of new
hosts."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

import asyncssh

from etcdpilot.files.permissions import require_trusted
from etcdpilot.model.spec.cluster import HostKeys

DEFAULT_FILE = Path("~/.ssh/known_hosts")
SYSTEM_FILE = Path("/etc/ssh/ssh_known_hosts")


class KeyChanged(Exception):
    """The key of the host differs from the one in known_hosts; str() is the path of that file."""


class Trust(asyncssh.SSHClient):
    """Decides about a key that is not in known_hosts. A key that has changed is never accepted."""

    def __init__(
        self, keys: HostKeys, known: asyncssh.SSHKnownHosts, file: Path, alias: str = ""
    ) -> None:
        self._keys, self._known, self._file, self._alias = keys, known, file, alias
        self.changed = False

    def validate_host_public_key(
        self, host: str, addr: str, port: int, key: asyncssh.SSHKey
    ) -> bool:
        name = self._alias or host
        self.changed = bool(self._known.match(name, addr, port if port != 22 else None)[0])
        if self.changed or self._keys is not HostKeys.ACCEPT_NEW:
            return False
        write_down(self._file, name, port, key)
        return True


def known_hosts(paths: Iterable[Path]) -> asyncssh.SSHKnownHosts:
    """The keys in all of these files that exist. Refused if other users can change one."""
    found = [path for path in paths if path.is_file()]
    for path in found:
        require_trusted(path, "The list of known hosts", there=True)
    return asyncssh.import_known_hosts(
        "\n".join(path.read_text(errors="replace") for path in found)
    )


def write_down(file: Path, host: str, port: int, key: asyncssh.SSHKey) -> None:
    """Add a line to known_hosts."""
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    kind, data = key.export_public_key("openssh").decode().split()[:2]
    name = host if port == 22 else f"[{host}]:{port}"
    handle = os.open(file, os.O_RDWR | os.O_APPEND | os.O_CREAT, 0o600)
    try:
        size = os.fstat(handle).st_size
        # A file that was edited by hand may end without a newline.
        torn = size > 0 and os.pread(handle, 1, size - 1) != b"\n"
        os.write(handle, f"{chr(10) if torn else ''}{name} {kind} {data}\n".encode())
    finally:
        os.close(handle)
