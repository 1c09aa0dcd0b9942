"""A cluster whose changes are recorded."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import yaml

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from lab.support.local.changing import Cluster
from lab.support.waits import until

PATIENCE = 180.0


class Recording(Cluster):
    def configure(self, **settings: object) -> None:
        key = self.path / "key.txt"
        if not key.exists():
            key.write_text(new_identity())
        usual = {"store": str(self.path / "first"), "encrypt-to": public_key_of(key.read_text())}
        given = {name.replace("_", "-"): value for name, value in settings.items()}
        before = self.file.read_text().partition("\nbackup:")[0]
        backup = {x: y for x, y in (usual | {"stream": True} | given).items() if y is not None}
        self.file.write_text(f"{before}\n{yaml.dump({'backup': backup})}")

    @property
    def log(self) -> str:
        return (self.path / "recorder.log").read_text()

    @contextmanager
    def recorder(self) -> Iterator[None]:
        words = self.command("backup", "stream")
        with (
            (self.path / "recorder.log").open("w") as log,
            subprocess.Popen(words, cwd=self.path, env=self.environment, stdout=log) as process,
        ):
            try:
                until(lambda: "Recording from" in self.log, PATIENCE)
                yield
                assert process.poll() is None, self.log
            finally:
                process.send_signal(signal.SIGTERM)

    def record(self, value: str) -> None:
        self.run("kv", "put", "/a", value)
        until(lambda: self.read("--at", "latest") == value, PATIENCE)

    def read(self, *more: str) -> str:
        return self.run("kv", "get", "/a", "--raw", *more, code=None).out

    def periods(self) -> list[dict]:
        listed = self.run("backup", "list", "-o", "json").document
        assert not listed["stream_problems"]
        return listed["periods"]
