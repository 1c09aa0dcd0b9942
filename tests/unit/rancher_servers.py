"""Servers that behave like those of k3s and RKE2, and a user who follows printed steps on them."""

from __future__ import annotations

import shlex
from dataclasses import dataclass

from etcdpilot.model.advice import Remedy


@dataclass
class Server:
    """It has `--data-dir /k` and `--node-ip` in its unit, and `etcd-s3` in its configuration."""

    address: str
    joins: Server | None = None
    history: str = "old"
    runs: bool = True
    umask: str = "077"

    def run(self, words: list[str]) -> None:
        match words:
            case ["systemctl", "stop", "k3s"] | ["env", "RKE2_DATA_DIR=/k", "rke2-killall.sh"]:
                self.runs = False
            case ["systemctl", "start", _] if not self.runs:
                self.history = self.history or (self.joins.history if self.joins else "empty")
                self.runs = True
            case ["test", *_, "/k/server/db/etcd/member", _]:
                assert not self.runs, "the data of a running member was renamed"
                self.history = ""
            case ["umask", mask]:
                self.umask = mask
            case [_, "server", "--cluster-reset", *flags]:
                self.reset(flags)

    def reset(self, flags: list[str]) -> None:
        assert not self.runs, "the ports are in use"
        assert self.umask == "022", "the pods of the reset cannot read their files"
        assert self.joins is None, "a reset is refused while a server URL is set"
        assert f"--node-ip={self.address}" in flags, "the next start finds another peer URL"
        assert flags[flags.index("--data-dir") + 1] == "/k"
        if "--cluster-reset-restore-path" in flags:
            assert "--etcd-s3=false" in flags, "the snapshot is not in the bucket"
        self.history = "reset"


def follow(steps: Remedy, chosen: Server, others: list[Server]) -> None:
    """`chosen` is the server that is reset, or that works."""
    places = {
        "On each host": [chosen, *others],
        "On the host that has": [chosen],
        "On a server that works": [chosen],
        "other host": others,
        "if it still runs": others,
        "unless the machine is off": others,
        "on that machine": others,
    }
    current: list[Server] = []
    for line in str(steps).splitlines():
        current = next((servers for words, servers in places.items() if words in line), current)
        for server in current:
            if line.startswith(" "):
                server.run(shlex.split(line, comments=True))
            elif "write `server:" in line:
                server.joins = chosen
            elif "remove `server`" in line:
                server.joins = None
