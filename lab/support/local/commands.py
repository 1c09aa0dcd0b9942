"""Runs etcdpilot as a user does, in a directory of its own."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from etcdpilot.etcd.transport.probe_deadlines import SCALE_VARIABLE
from etcdpilot.hosts.processes import all_processes
from lab.support import forking
from lab.support.etcd_versions import usual_etcd
from lab.support.local.ports import port_range_environment
from lab.support.paths import HEALTH_CHECK

PATIENCE = 90


@dataclass(frozen=True)
class Ended:
    code: int
    out: str
    err: str

    @property
    def document(self) -> Any:
        return json.loads(self.out)


@dataclass
class Folder:
    """A working directory for one test, with its own cache and state home. `close` kills the
    members that have their data in it."""

    path: Path
    environment: dict[str, str]

    @classmethod
    def at(cls, path: Path, **more: str) -> Self:
        kept = {
            name: value
            for name, value in os.environ.items()
            if name == SCALE_VARIABLE or not name.startswith(("ETCD", "PYTHONDONT"))
        }
        homes = {"XDG_CACHE_HOME": str(path / "cache"), "XDG_STATE_HOME": str(path / "state-home")}
        own = homes | {"TERM": "dumb", "ETCDPILOT_ETCD": usual_etcd()} | port_range_environment()
        return cls(path, kept | own | more)

    def run(
        self,
        *arguments: str,
        stdin: str = "",
        code: int | None = 0,
        env: Mapping[str, str] | None = None,
        patience: float = PATIENCE,
        program: Sequence[str] = (),
    ) -> Ended:
        done = forking.run(
            [*program, *arguments] if program else self.command(*arguments),
            cwd=self.path,
            env={**self.environment, **(env or {})},
            stdin=stdin,
            timeout=patience,
        )
        ended = Ended(done.returncode, done.stdout, done.stderr)
        assert code is None or ended.code == code, (
            f"{arguments} ended with {ended.code}\n{ended.out}\n{ended.err}"
        )
        assert "Traceback" not in ended.err, ended.err
        return ended

    def check_health(self, *selection: str, **more: Any) -> Ended:
        """Require a healthy cluster, or the exit `code`. See `lab.support.health_check`."""
        return self.run(*selection, program=HEALTH_CHECK, **more)

    def begin(self, *arguments: str, **more: str) -> subprocess.Popen[str]:
        return self.begin_python("-m", "etcdpilot", *arguments, **more)

    def begin_python(self, *arguments: str, **more: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [sys.executable, *arguments],
            cwd=self.path,
            env=self.environment | more,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    @staticmethod
    def command(*arguments: str) -> list[str]:
        return [sys.executable, "-m", "etcdpilot", *arguments]

    def members(self) -> dict[str, int]:
        """The process ID of each running member that has its data in this directory."""
        found = {}
        for process in all_processes():
            options = dict(
                word.lstrip("-").split("=", 1) for word in process.arguments if "=" in word
            )
            if (
                options.get("data-dir", "").startswith(str(self.path))
                and Path(process.executable).name == "etcd"
            ):
                found[options.get("name", "?")] = process.pid
        return found

    def close(self) -> None:
        for pid in self.members().values():
            os.kill(pid, signal.SIGKILL)

    def destroy(self) -> None:
        """Kill all members and delete the directory. The WAL of each member takes 128 MB."""
        self.close()
        shutil.rmtree(self.path, ignore_errors=True)
