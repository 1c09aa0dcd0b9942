"""The SSH keys of a lab: one key pair for the client, and one host key for each host.

They are created before the hosts boot, so known_hosts is correct from the first connection.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path

from lab.hosts.network import Node
from lab.support.programs import run

_PORTS = (22, 2222)


def make_key(path: Path, comment: str) -> None:
    """Create an Ed25519 key pair without a passphrase: `path` and `path`.pub."""
    path.parent.mkdir(parents=True, exist_ok=True)
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", str(path)])


def make_run_keys(folder: Path, nodes: Iterable[Node]) -> None:
    """Create the key of the client and the host keys of these nodes, unless they exist."""
    for name in ("client", *(node.name for node in nodes)):
        if not (folder / name).exists():
            make_key(folder / name, f"lab-{name}")


def known_hosts(folder: Path, nodes: Iterable[Node], also: Mapping[str, str]) -> str:
    """The content of known_hosts: all addresses and names of the hosts, with each port on which
    sshd may listen. `also` maps further names or addresses of hosts to their usual addresses."""
    return "".join(_known_line(folder, node, also, port) for node in nodes for port in _PORTS)


def write_home(home: Path, folder: Path, known: str) -> None:
    """Create a new home directory for the controller, with the client's key and known_hosts.

    OpenSSH ignores $HOME, so an ssh config contains the paths of both."""
    shutil.rmtree(home, ignore_errors=True)
    ssh = home / ".ssh"
    ssh.mkdir(parents=True, mode=0o700)
    shutil.copy(folder / "client", ssh / "id_ed25519")
    shutil.copy(folder / "client.pub", ssh / "id_ed25519.pub")
    (ssh / "known_hosts").write_text(known, encoding="utf-8")
    (ssh / "config").write_text(_config(ssh), encoding="utf-8")


def _known_line(folder: Path, node: Node, also: Mapping[str, str], port: int) -> str:
    addresses = (node.address, node.address6)
    names = (
        *addresses,
        node.name,
        *(name for name, address in also.items() if address in addresses),
    )
    spelled = names if port == 22 else [f"[{name}]:{port}" for name in names]
    key = " ".join((folder / f"{node.name}.pub").read_text(encoding="ascii").split()[:2])
    return f"{','.join(spelled)} {key}\n"


def _config(ssh: Path) -> str:
    return f"""Host *
    User root
    BatchMode yes
    IdentityFile {ssh}/id_ed25519
    UserKnownHostsFile {ssh}/known_hosts
    GlobalKnownHostsFile /dev/null
    StrictHostKeyChecking yes
"""
