"""Runs Patroni and PostgreSQL on this machine, as a program that uses an etcd cluster."""

from __future__ import annotations

import json
import os
import pwd
import shutil
import signal
import socket
import subprocess
import time
import urllib.request
from pathlib import Path
from typing import Any

import yaml

from lab.hosts.readiness import patroni
from lab.support.extent import LONG

BINARIES = patroni()
USER = "postgres"
PATIENCE = {"ttl": 20, "retry_timeout": 9} if LONG else {"ttl": 60, "retry_timeout": 29}
AS_USER = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups")


def why_not() -> str:
    """Why Patroni cannot run here; empty if it can."""
    if BINARIES is None:
        return "needs Patroni and PostgreSQL: run lab/bin/prepare"
    if os.geteuid() != 0:
        return "needs root, to run Patroni as the user postgres"
    return ""


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


class Patroni:
    """One node of the Patroni cluster `main`."""

    def __init__(self, folder: Path, name: str, settings: str) -> None:
        self.name, self.folder = name, folder / name
        self.rest, self.port = free_port(), free_port()
        self.file = self.folder / "patroni.yml"
        self.folder.mkdir()
        self.file.write_text(yaml.safe_dump(self.configuration()) + settings)
        user = pwd.getpwnam(USER)
        for path in (self.folder, self.file):
            os.chown(path, user.pw_uid, user.pw_gid)
        self.file.chmod(0o600)
        self.process: subprocess.Popen[bytes] | None = None

    def configuration(self) -> dict[str, Any]:
        login = {"username": "postgres", "password": "secret"}
        return {
            "scope": "main",
            "name": self.name,
            "restapi": {"listen": f"127.0.0.1:{self.rest}"},
            "bootstrap": {
                # A machine that is busy with other tests may stall for longer than 9 seconds.
                "dcs": {"loop_wait": 1, **PATIENCE},
                "initdb": ["no-sync", {"auth": "trust"}, {"encoding": "UTF8"}],
            },
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}",
                "data_dir": str(self.folder / "data"),
                "bin_dir": BINARIES,
                "authentication": {"superuser": login, "replication": login},
                "parameters": {"fsync": "off", "unix_socket_directories": str(self.folder)},
                "pg_hba": [
                    "local all all trust",
                    "host all all all trust",
                    "host replication all all trust",
                ],
            },
        }

    def start(self) -> None:
        with (self.folder / "log").open("ab") as log:
            self.process = subprocess.Popen(
                [*AS_USER, "patroni", str(self.file)],
                stdout=log,
                stderr=log,
                cwd=self.folder,
                env={"PATH": os.environ["PATH"], "HOME": str(self.folder)},
            )
        script = self.folder / "reload"
        script.write_text(f"#!/bin/sh\nexec kill -HUP {self.process.pid}\n")
        script.chmod(0o755)

    @property
    def log(self) -> str:
        return (self.folder / "log").read_text()

    def status(self) -> dict[str, Any]:
        """The status from Patroni's REST API; empty if it does not answer."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.rest}/patroni", timeout=3) as said:
                found: dict[str, Any] = json.load(said)
                return found | {"role": found["role"].replace("master", "primary")}  # before 4.0
        except OSError:
            return {}

    def wait_for(self, role: str, seconds: float = 60) -> None:
        deadline = time.monotonic() + seconds
        while (said := self.status()).get("role") != role or said["state"] not in (
            "running",
            "streaming",
        ):
            assert time.monotonic() < deadline, f"{self.name}: {said}\n{self.log[-3000:]}"
            time.sleep(0.1)

    def ask(self, statement: str) -> str:
        """Run an SQL statement, and return the output of psql."""
        argv = [f"{BINARIES}/psql", "-XAtq", "-U", "postgres", "-h", "127.0.0.1"]
        done = subprocess.run(
            [*argv, "-p", str(self.port), "-c", statement, "postgres"],
            capture_output=True,
            text=True,
            check=False,
            timeout=30,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def control(self, *words: str) -> None:
        """Run a command of patronictl."""
        done = subprocess.run(
            ["patronictl", "-c", str(self.file), *words],
            capture_output=True,
            text=True,
            check=False,
            timeout=90,
        )
        assert done.returncode == 0, done.stdout + done.stderr

    def stop_patroni(self) -> None:
        """If Patroni was paused, PostgreSQL keeps running."""
        assert self.process is not None
        self.process.terminate()
        self.process.wait(timeout=30)

    def stop(self) -> None:
        """Kill Patroni and its PostgreSQL, and delete their files."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        pid = self.folder / "data" / "postmaster.pid"
        if pid.exists():
            os.kill(int(pid.read_text().split()[0]), signal.SIGQUIT)
        shutil.rmtree(self.folder, ignore_errors=True)
