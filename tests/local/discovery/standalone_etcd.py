"""Single members that are started by hand with a discovery URL."""

from __future__ import annotations

import subprocess
import urllib.request
from pathlib import Path

from lab.support.etcd_versions import Etcd
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import free_ports
from tests.local.discovery.service import Service

SECONDS = 20.0


class StandaloneEtcd:
    """One real etcd that is started by hand with a discovery URL."""

    def __init__(
        self, etcd: Etcd, folder: Path, name: str, url: str, *words: str, peer: int = 0
    ) -> None:
        self.folder, self.name = folder, name
        client, own = free_ports(2)
        self.peer, self.client = peer or own, client
        flags = [
            f"--name={name}",
            f"--data-dir={folder / name}",
            *([f"-discovery={url}"] if url else []),
        ]
        flags += [
            f"--{each}=http://127.0.0.1:{self.peer}"
            for each in ("listen-peer-urls", "initial-advertise-peer-urls")
        ]
        flags += [
            f"--{each}=http://127.0.0.1:{client}"
            for each in ("listen-client-urls", "advertise-client-urls")
        ]
        self.path = folder / f"{name}-{self.peer}.log"
        with self.path.open("ab") as log:
            self.process = subprocess.Popen(
                [etcd.directory / "etcd", *flags, *words], stdout=log, stderr=log, cwd=folder
            )

    @property
    def log(self) -> str:
        return self.path.read_text(errors="replace")

    def ended(self) -> int:
        return self.process.wait(SECONDS)

    def end(self) -> None:
        self.process.kill()
        self.process.wait()


def new(service: Service, size: int) -> str:
    return (
        Folder.at(service.folder)
        .run("discovery", "new", "--url", service.url, "--members", str(size))
        .out.strip()
    )


def serves(lone: StandaloneEtcd) -> bool:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{lone.client}/health", timeout=1) as answer:
            return b"true" in answer.read()
    except OSError:
        return False
