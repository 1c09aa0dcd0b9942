"""Runs one installation of etcdpilot against the hosts of a case."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from lab.generators.broken.cases import Case
from lab.generators.broken.circles import circle_from
from lab.hosts import Lab

TIME_LIMIT = 420


@dataclass(frozen=True)
class Program:
    path: str
    lab: Lab
    case: Case
    last: dict[str, Any] = field(default_factory=dict)  # what `doctor` has printed

    def argv(self, verb: str, *options: str) -> list[str]:
        hosts = ",".join(each.ssh_address for each in self.case.sound)
        return [self.path, verb, "--host", hosts, *options]

    def run(self, verb: str, *options: str) -> tuple[int | None, str, str]:
        """Return the exit code, which is None after the time limit, stdout and stderr."""
        return self.run_as_printed(self.argv(verb, *options)[1:])

    def circle_from(self, output: str, verb: str, *options: str) -> str:
        """Return the way by which the output of this failed command leads back to it, if any."""
        failed = self.argv(verb, *options)[1:]
        return circle_from(failed, output, lambda words: "".join(self.run_as_printed(words)[1:]))

    def run_as_printed(self, words: Sequence[str]) -> tuple[int | None, str, str]:
        argv = [self.path, *words]
        try:
            done = self.lab.run_etcdpilot(argv, cwd=self.lab.home, timeout=TIME_LIMIT)
        except subprocess.TimeoutExpired:
            return None, "", f"did not end within {TIME_LIMIT} s"
        return done.returncode, done.stdout, done.stderr

    def findings(self) -> list[dict[str, Any]]:
        """Run `doctor`. An error that it prints in place of findings counts as one."""
        _, printed, errors = self.run("doctor", "-o", "json")
        try:
            document = json.loads(printed)
        except ValueError:
            document = {"error": {"what": "no JSON", "details": [printed, errors]}}
        self.last.update(document)
        if "findings" in document:
            return document["findings"]
        blank = dict.fromkeys(("rule", "where", "what", "why", "remedy"), "")
        return [blank | {"severity": "error"} | document.get("error", document)]
