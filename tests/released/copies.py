"""Copies a record into the directory of a test, with that test's paths and ports."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from tests.released.program import ETCD

# Encrypted files contain these paths too, so they are the same on every machine.
PLACE = Path("/tmp/etcdpilot-released")
PORTS = range(31900, 31908)


def moved(text: str, folder: Path, ports: Sequence[int] = PORTS) -> str:
    """Return a recorded text as if it had been written in this folder."""
    new_ports = dict(zip(map(str, PORTS), map(str, ports), strict=True))
    text = re.sub(rf"\b({'|'.join(new_ports)})\b", lambda port: new_ports[port[0]], text)
    if ETCD is not None:
        text = re.sub(rf"{PLACE}/etcd\b", str(ETCD.directory), text)
    return text.replace(str(PLACE), str(folder))


def copy_record(source: Path, folder: Path, ports: Sequence[int] = PORTS) -> None:
    """Copy the files, and give them the modes that git does not keep."""
    for path in sorted(source.rglob("*")):
        copy = folder / path.relative_to(source)
        if path.is_dir():
            copy.mkdir(mode=0o700)
        elif path.suffix in (".db", ".state", ".export", ".tar"):
            copy.write_bytes(path.read_bytes())
        else:
            copy.write_text(moved(path.read_text(), folder, ports))
        copy.chmod(0o700 if path.is_dir() else 0o600)
