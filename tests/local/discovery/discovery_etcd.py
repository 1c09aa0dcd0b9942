"""Releases of etcd for discovery, and an etcd that serves as the discovery service."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from etcdpilot.libs.identifiers import as_hex, member_id
from lab.support.etcd_versions import Etcd, every_line
from lab.support.extent import LONG
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import free_ports
from lab.support.waits import until

V2 = [each for each in every_line() if each.line < (3, 7)]
USUAL = V2 if LONG else list(dict.fromkeys([*V2[:1], *V2[-1:]]))
OLD = [each for each in every_line() if each.line < (3, 6)]


class DiscoveryEtcd:
    """A single etcd that stores the discovery keys of other clusters."""

    def __init__(self, etcd: Etcd, folder: Path, *words: str, keys: Path | None = None) -> None:
        """`keys`: a directory with ca.pem, cert.pem and key.pem. With it, the etcd uses https, and
        requires client certificates of that CA."""
        self.etcd, self.keys, self.port, peer = etcd, keys, *free_ports(2)
        urls = ("client-urls", self.url), ("peer-urls", f"http://127.0.0.1:{peer}")
        if keys:
            files = {"cert-file": "cert.pem", "key-file": "key.pem", "trusted-ca-file": "ca.pem"}
            words = (
                *words,
                "--client-cert-auth",
                *(f"--{name}={keys / file}" for name, file in files.items()),
            )
        flags = [f"--listen-{name}={url}" for name, url in urls]
        flags += [
            f"--advertise-client-urls={self.url}",
            f"--initial-advertise-peer-urls={urls[1][1]}",
        ]
        flags += [
            f"--initial-cluster=keeper={urls[1][1]}",
            "--name=keeper",
            f"--data-dir={folder / 'keeper'}",
        ]
        with (folder / "keeper.log").open("ab") as log:
            self.process = subprocess.Popen(
                [etcd.directory / "etcd", *flags, *words], stdout=log, stderr=log
            )
        until(
            lambda: self.ctl("endpoint", "health", check=False).returncode == 0,
            what="the etcd for the discovery keys is healthy",
        )

    @property
    def url(self) -> str:
        return f"{'https' if self.keys else 'http'}://127.0.0.1:{self.port}"

    def ctl(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        files = {"cacert": "ca.pem", "cert": "cert.pem", "key": "key.pem"} if self.keys else {}
        secure = [f"--{name}={self.keys}/{file}" for name, file in files.items()]
        argv = [str(self.etcd.directory / "etcdctl"), f"--endpoints={self.url}", *secure, *words]
        env = {"PATH": os.environ["PATH"], "ETCDCTL_API": "3"}
        return subprocess.run(argv, capture_output=True, text=True, check=check, env=env)

    def end(self) -> None:
        self.process.kill()
        self.process.wait()


def identity(folder: Folder) -> dict[str, Any]:
    return json.loads((folder.path / ".etcdpilot" / "dev" / "identity.json").read_text())


def require_predicted_ids(folder: Folder, token: str) -> None:
    status = folder.run("-o", "json", "status").document
    assert identity(folder)["token"] == token
    assert [row["id"] for row in status["members"]] == [
        as_hex(member_id(row["peer_urls"], token)) for row in status["members"]
    ]
