"""Runs commands of etcdpilot on the controller of a lab, in a directory with a cluster file."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from lab.hosts.host import Host
from lab.hosts.laboratory import Lab
from lab.support.crash_injection import WITH_CRASH
from lab.support.forking import ETCDPILOT
from lab.support.paths import HEALTH_CHECK

CRASH_INJECTION = (sys.executable, *WITH_CRASH)


class Site:
    """A cluster on hosts of the lab, with its cluster file in `folder`. Each command runs in its
    own process on the controller."""

    def __init__(self, lab: Lab, folder: Path, name: str = "prod") -> None:
        self.lab, self.folder, self.name = lab, folder, name
        self.file = folder / "cluster.yaml"
        self.state = folder / ".etcdpilot" / name
        folder.mkdir(parents=True, exist_ok=True)

    def init_with(self, etcd: Path, *hosts: str, options: tuple[str, ...] = ()) -> Self:
        """Write the cluster file that `etcdpilot init` prints for these hosts. Default: all hosts
        in use, by their addresses."""
        where = hosts or tuple(host.address for host in self.lab.hosts)
        said = self.run("init", *where, "--name", self.name, "--etcd-dir", str(etcd), *options)
        return self.write(said.stdout)

    def write(self, text: str) -> Self:
        self.file.write_text(text)
        return self

    def set_sections(self, sections: str) -> Self:
        """Append sections to the cluster file, in place of those with the same names."""
        text = self.file.read_text()
        for name in re.findall(r"(?m)^([\w-]+):", sections):
            text = re.sub(rf"(?m)^{name}:.*\n(?:[ -].*\n)*", "", text)
        return self.write(text + sections)

    def edit(self, *changes: tuple[str, str]) -> Self:
        """Replace texts in the cluster file, which must contain them."""
        text = self.file.read_text()
        for old, new in changes:
            assert old in text, text
            text = text.replace(old, new)
        return self.write(text)

    def run(
        self, *words: str, code: int | None = 0, program: Sequence[str] = (ETCDPILOT,), **more: Any
    ) -> subprocess.CompletedProcess[str]:
        """Run `etcdpilot WORDS`. Its exit code must be `code`. None allows any exit code."""
        done = self.lab.run_etcdpilot([*program, *words], cwd=self.folder, **more)
        assert code is None or done.returncode == code, (
            f"etcdpilot {words}: {done.returncode}\n{done.stdout}{done.stderr}"
        )
        return done

    def apply(self, *words: str, code: int | None = 0, **more: Any) -> str:
        done = self.run("apply", "--yes", *words, code=code, **more)
        return done.stdout + done.stderr

    def run_and_kill(
        self, moment: str, *words: str, **more: Any
    ) -> subprocess.CompletedProcess[str]:
        """Run `etcdpilot WORDS`, and kill it at this moment, unless it ends before.
        `lab.support.crash_injection` describes the moments."""
        return self.lab.run_etcdpilot(
            [*CRASH_INJECTION, moment, *words], cwd=self.folder, timeout=300, **more
        )

    def expire_locks(self) -> None:
        """Make the locks of a killed command 31 seconds older, so that the next command can take
        them over."""
        for host in self.lab.hosts:
            if host.on:
                host.run(
                    "touch -c -d '-31 seconds' /run/etcdpilot/*.lock /run/etcdpilot/*.lock/owner",
                    check=False,
                )

    def delete_locks(self) -> None:
        """Delete the locks that a killed command has left on the hosts."""
        for host in self.lab.hosts:
            if host.on:
                host.run("rm -rf /run/etcdpilot/*.lock", check=False)

    def journal(self) -> list[dict[str, Any]]:
        path = self.state / "journal.jsonl"
        return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []

    def has_nothing_to_do(self) -> bool:
        """Whether another `apply` has nothing to do. It may print warnings before it says so."""
        return self.run("apply", "--yes").stdout.endswith(
            f"Nothing to do: {self.name} matches its cluster file.\n"
        )

    def json_output(self, *words: str, **more: Any) -> Any:
        """The JSON output of a command such as `status`, with any exit code."""
        return json.loads(self.run("-o", "json", *words, code=None, **more).stdout)

    def ctl(self, *words: str, **more: Any) -> str:
        return self.run("ctl", "--", *words, **more).stdout

    def check_health(self, *selection: str, **more: Any) -> subprocess.CompletedProcess[str]:
        """Require a healthy cluster, or the exit `code`. See `lab.support.health_check`."""
        return self.run(*selection, program=HEALTH_CHECK, **more)

    def healthy(self) -> bool:
        return self.check_health(code=None).returncode == 0

    def member(self, name: str) -> Host:
        """The host of a member, if `init` has chosen the names: etcd-0 is on the first host."""
        return self.lab.hosts[int(name.rpartition("-")[2])]

    def leader(self) -> str:
        return str(self.json_output("status")["cluster"]["leader"])
