"""What the stories on hosts share: a reader who types commands, and a ledger of writes."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import ETCD, ETCDPILOT, Site
from lab.hosts.perimeter import client_argv
from lab.support.extent import WRITES_PER_SECOND
from lab.support.load import PREFIX, LoadProcess
from lab.support.waits import until
from tests.support.command_blocks import type_blocks
from tests.support.guides import Guide


@dataclass
class Reader:
    """A user who types the commands of the guides in a terminal, and confirms their plans."""

    site: Site
    in_the_lab: dict[str, str]
    variables: dict[str, str]
    etcd_on_path: Path

    def guide(self, page: str) -> Guide:
        return Guide(page, self.in_the_lab)

    def follow(self, page: str, beginning: str, *options: str, code: int = 0) -> str:
        """Type the command of a page that begins so, and return what the terminal has shown."""
        line = " ".join((self.guide(page).command(beginning), *options))
        path = f"{Path(ETCDPILOT).parent}:{self.etcd_on_path}:{os.environ['PATH']}"
        shown = type_blocks(
            [f"{line}  # exit code {code}" if code else line],
            self.site.folder,
            self.site.lab.environment(PATH=path, **self.variables),
            cluster=self.site.name,
            where=self.site.lab.controller_argv([]),
        )
        print(shown)
        return shown

    def option(self, page: str, printed: str, value: str) -> str:
        """Return an option such as `--lost MEMBER`, with this value for its placeholder."""
        name, _ = self.guide(page).command(printed).split()
        return f"{name} {value}"


@dataclass
class Ledger:
    """The writes that the members on `hosts` have acknowledged. Each value equals its key."""

    site: Site
    hosts: Sequence[Host]
    certificates: Path  # has ca.crt, client.crt and client.key
    keys: set[str] = field(default_factory=set)

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Write and watch during a stage, in which the cluster must keep serving."""
        urls = [f"https://{host.address}:2379" for host in self.hosts]
        report = self.site.folder / "load.json"
        load = LoadProcess(urls, report, keys=self.certificates, rate=WRITES_PER_SECOND)
        try:
            load.begin(lambda argv: self.site.lab.start(self.as_client(argv)))
            yield
            result = load.end()
        finally:
            load.kill()
        for fault in ("lost", "given_up", "not_watched", "watched_twice", "out_of_order"):
            assert not result[fault], (fault, result[fault], result["causes"])
        self.keys |= {result["prefix"] + key for key in result["keys"]}

    def check(self, stage: str) -> None:
        """Add a write. Then each host must run a voter with exactly the ledger's keys."""
        key = PREFIX + stage
        self.etcdctl(self.hosts[0], "put", key, key)
        self.keys.add(key)
        for host in self.hosts:
            lines = self.etcdctl(host, "get", PREFIX, "--prefix").splitlines()
            assert lines[::2] == lines[1::2] == sorted(self.keys), f"{host.name} after {stage}"
        members = json.loads(self.etcdctl(self.hosts[0], "member", "list", "-w", "json"))["members"]
        assert sorted((each["peerURLs"], "isLearner" in each) for each in members) == sorted(
            ([f"https://{host.address}:2380"], False) for host in self.hosts
        )

    def as_client(self, argv: Sequence[str | Path]) -> list[str]:
        """Clients run in the network of the hosts, from which the controller may be shut out."""
        return client_argv(self.site.lab, argv)

    def wait_for_leader(self, host: Host) -> None:
        """A linearizable read is answered only after the election."""
        self.etcdctl(host, "get", "/", "-w", "json")

    def wait_for_loss_of_leader(self, host: Host) -> None:
        until(lambda: not self.status(host).get("leader"), 90)

    def status(self, host: Host) -> dict[str, Any]:
        return json.loads(self.etcdctl(host, "endpoint", "status", "-w", "json"))[0]["Status"]

    def etcdctl(self, host: Host, *words: str) -> str:
        """Ask one member with etcd's own client, until it answers."""
        login = ("--cacert=ca.crt", "--cert=client.crt", "--key=client.key")
        command = [ETCD.directory / "etcdctl", f"--endpoints=https://{host.address}:2379", *login]

        def answer() -> str:
            done = self.site.lab.controller(
                self.as_client([*command, *words]), cwd=self.certificates, check=False
            )
            print(done.stderr, end="")
            return done.stdout

        return until(answer, 90)
