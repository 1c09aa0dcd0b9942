"""A local cluster that a test changes with commands, during writes, and with etcdpilot killed at
chosen steps."""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from lab.support import forking
from lab.support.crash_injection import WITH_CRASH, last_begun, later
from lab.support.extent import WRITES_PER_SECOND
from lab.support.load import LoadProcess
from lab.support.local.commands import Ended, Folder
from lab.support.local.ports import take_port
from lab.support.waits import until

KILLED = -signal.SIGKILL
MOST_RUNS = 100
EVERY_MOMENT = ("after:1", "after:1+0.01", "before:2")


def had_quorum(seen: dict[str, Any]) -> bool:
    """Whether no pause between writes took 10 s. An election takes one second, and several on a
    busy machine. bench/rolling.py measures the pauses."""
    return bool(seen["longest_gap"] < 10)


def reserve_port_pairs() -> list[tuple[int, int]]:
    """Eight pairs of a client port and a peer port, all consecutive. They are reserved, so that no
    other process of this test run takes those of members that start later or are down."""
    # Blocks do not overlap, because a failed attempt keeps the ports that it has got.
    blocks = range(12000, 29000, 16)
    for first in random.sample(blocks, len(blocks)):
        if all(take_port(first + place) for place in range(16)):
            return [(first + 2 * place, first + 2 * place + 1) for place in range(8)]
    raise RuntimeError("The test runs on this machine have reserved all ports.")


class Cluster(Folder):
    """A cluster whose ports are chosen before it starts: `ports[0]` has the client port and the
    peer port of `etcd-0`, and so on up to `etcd-7`."""

    def begin_with(self, members: int, *more: str) -> Self:
        self.ports = reserve_port_pairs()
        self.run("up", "--port", str(self.ports[0][0]), "--members", str(members), *more)
        self.run("ctl", "--", "put", "kept", "from the beginning")
        return self

    @property
    def state(self) -> Path:
        return self.path / ".etcdpilot" / "dev"

    @property
    def file(self) -> Path:
        return self.state / "cluster.yaml"

    def edit(self, old: str, new: str) -> None:
        text = self.file.read_text()
        assert old in text, text
        self.file.write_text(text.replace(old, new))

    def line(self, number: int) -> str:
        client, peer = self.ports[number]
        return f"  - {{name: etcd-{number}, client-port: {client}, peer-port: {peer}}}"

    def name_members(self, *numbers: int) -> None:
        """Write the cluster file again, with only these members."""
        head = self.file.read_text().split("members:\n")[0]
        self.file.write_text(
            head + "members:\n" + "".join(self.line(number) + "\n" for number in numbers)
        )

    def add(self, number: int, *more: str, code: int | None = 0) -> Ended:
        client, peer = self.ports[number]
        ports = ("--client-port", str(client), "--peer-port", str(peer))
        return self.run("member", "add", f"etcd-{number}", *ports, "--yes", *more, code=code)

    def rows(self) -> dict[str, dict[str, Any]]:
        return {row["name"]: row for row in self.run("member", "list", "-o", "json").document}

    def states(self) -> dict[str, str]:
        return {name: row["state"] for name, row in self.rows().items()}

    def leader(self) -> str:
        return next(name for name, row in self.rows().items() if row["is_leader"])

    def kill(self, name: str) -> None:
        os.kill(self.members()[name], signal.SIGKILL)
        until(lambda: name not in self.members())

    def renamed_data_directories(self) -> list[str]:
        """Data directories that were renamed."""
        return sorted(
            str(path.relative_to(self.state)) for path in self.state.glob("members/*/data.aside-*")
        )

    def run_and_kill(self, moment: str, *arguments: str) -> Ended:
        """Run a command that is killed at `moment`. `lab.support.crash_injection` explains
        how a moment is written."""
        command = [sys.executable, *WITH_CRASH, moment, *arguments]
        done = forking.run(command, cwd=self.path, env=self.environment, timeout=90)
        assert "Traceback" not in done.stderr, done.stderr
        return Ended(done.returncode, done.stdout, done.stderr)

    def run_with_kills(
        self, *verb: str, again: tuple[str, ...] = (), moments: Sequence[str] = EVERY_MOMENT
    ) -> int:
        """Run a command again and again, and kill it each time, until it reaches its end. Returns
        the number of rounds. A round kills the command once at each of the moments. `again` is the
        command that continues the first one, if it is another: that of a restore once it has begun.

        The moments count from the first step of a run. Some steps come first again after a kill:
        those that change nothing, such as a probe, and those that had only begun. If a round was
        killed only at steps and moments of earlier rounds, the next round is killed one step later.
        """
        words, further, cut = verb, 0, set[tuple[str, str]]()
        for run in range(1, MOST_RUNS):
            here = set[tuple[str, str]]()
            for moment in moments:
                ended = self.run_and_kill(later(moment, 2 * further), *words)
                if ended.code == 0:
                    return run
                assert ended.code == KILLED, (
                    f"{words} {moment}: {ended.code}\n{ended.out}\n{ended.err}"
                )
                here.add((moment, last_begun(self.state / "journal.jsonl")))
                self.check_after_kill()
                is_forgotten = (self.state / "unpacked.json").exists()
                words = verb if is_forgotten else again or verb
            further = 0 if here - cut else further + 1
            cut |= here
        raise AssertionError("the command was killed every time, and never reached its end")

    def check_after_kill(self) -> None:
        cluster = self.run("status", "-o", "json", code=None).document["cluster"]
        assert cluster["tolerance"] >= 0, cluster

    def assert_healthy_and_unchanged(self, *names: str) -> None:
        """Check that the cluster has exactly these members, and that all are voters and healthy.
        Also check that `apply` has nothing to do, and that the key written by `begin_with` is
        there."""
        assert self.states() == dict.fromkeys(names, "voting")
        applied = self.run("apply", "--yes").out
        assert "Nothing to do" in applied, applied
        self.check_health()
        assert self.run("ctl", "--", "get", "kept").out == "kept\nfrom the beginning\n"
        assert sorted(self.members()) == sorted(names)

    @contextmanager
    def under_load(self, urls: Sequence[str] = ()):
        """Write to the cluster and watch the keys at the same time. At the end, check that no
        acknowledged write is lost, and that the watch missed or repeated no event.

        Without `urls`, the writer uses the https URLs of all ports. The dictionary that this yields
        gets the writer's report at the end."""
        urls = urls or [f"https://127.0.0.1:{client}" for client, _ in self.ports]
        into = self.path / "load.json"
        beside = LoadProcess(urls, into, keys=self.state, rate=WRITES_PER_SECOND).begin(
            lambda command: subprocess.Popen(command, env=self.environment)
        )
        seen: dict[str, Any] = {}
        try:
            yield seen
            seen |= beside.end()
        finally:
            beside.kill()
        assert seen["lost"] == [] and seen["given_up"] == 0, seen
        assert seen["not_watched"] == [] and seen["watched_twice"] == [], seen

    def journal(self) -> list[dict[str, Any]]:
        return [
            json.loads(line) for line in (self.state / "journal.jsonl").read_text().splitlines()
        ]
