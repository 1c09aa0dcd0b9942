"""Runs the jobs of a workflow file for GitHub Actions: each in a fresh clone, step by step."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from lab.support.paths import ROOT

EXAMPLE = ROOT / "examples/ci/github-actions.yml"
Shell = Callable[[list[str], Path, dict[str, str]], subprocess.CompletedProcess[str]]
GH = '#!/bin/sh\n[ "$1 $2 $3 $4" = "pr comment 7 --body-file" ] && cp "$5" "$(dirname "$0")/../comment"\n'


def git(folder: Path, *words: str | Path) -> str:
    who = ("-c", "user.name=tests", "-c", "user.email=tests@example.com")
    argv = ["git", *who, "-C", str(folder), *map(str, words)]
    return subprocess.run(argv, check=True, capture_output=True, text=True).stdout


@dataclass
class WorkflowRun:
    """One run for `event`, in `folder`. `shell` starts a command where the runner is."""

    folder: Path
    repository: Path
    event: str
    secrets: Mapping[str, str]
    shell: Shell
    branch: str = "main"
    printed: str = ""
    workflow: dict[str, Any] = field(default_factory=lambda: yaml.safe_load(EXAMPLE.read_text()))

    def __post_init__(self) -> None:
        (self.folder / "bin").mkdir(parents=True)
        (self.folder / "bin/gh").write_text(GH)
        (self.folder / "bin/gh").chmod(0o755)

    @property
    def comment(self) -> str:
        return (self.folder / "comment").read_text()

    @property
    def summary(self) -> str:
        return (self.folder / "summary").read_text()

    def all_jobs(self) -> int:
        """The exit code of the first step that fails."""
        return next(filter(None, map(self.job, self.workflow["jobs"])), 0)

    def job(self, name: str) -> int:
        job, clone, code = self.workflow["jobs"][name], self.folder / name, 0
        for step in job["steps"] if self.holds(job.get("if", ""), 0) else ():
            if not self.holds(step.get("if", ""), code):
                continue
            if "uses" in step:
                self.use(step["uses"].partition("@")[0], step.get("with", {}), clone)
                continue
            named = self.workflow["env"] | job.get("env", {}) | step.get("env", {})
            done = self.shell(["bash", "-e", "-c", step["run"]], clone, self.environment(named))
            self.printed += f"$ {step['run']}\n{done.stdout}{done.stderr}"
            code = code or done.returncode
        return code

    def holds(self, condition: str, code: int) -> bool:
        parts = [each.strip() for each in condition.split("&&") if each]
        events = [
            re.fullmatch(r"github\.event_name == '(\w+)'", x) for x in parts if x != "always()"
        ]
        return ("always()" in parts or not code) and all(each[1] == self.event for each in events)

    def use(self, action: str, given: dict[str, Any], clone: Path) -> None:
        match action:
            case "actions/checkout":
                depth = [] if given.get("fetch-depth") == 0 else ["--depth=1"]
                git(
                    self.folder, "clone", *depth, "-b", self.branch, self.repository.as_uri(), clone
                )
            case "actions/upload-artifact":
                (self.folder / f"artifact-{given['name']}").mkdir()
                shutil.copy(clone / given["path"], self.folder / f"artifact-{given['name']}")
            case "actions/download-artifact":
                shutil.copytree(
                    self.folder / f"artifact-{given['name']}", clone, dirs_exist_ok=True
                )
            case _:
                raise AssertionError(f"the tests do not know {action}")

    def environment(self, named: Mapping[str, str]) -> dict[str, str]:
        known = {f"secrets.{name}": value for name, value in self.secrets.items()}
        known |= {"github.actor": "reviewer", "github.run_id": "1", "github.token": "none"}
        known |= {"github.event.number": "7"}
        path = (str(self.folder / "bin"), str(Path(sys.executable).parent), os.environ["PATH"])
        return {
            **{x: re.sub(r"\$\{\{ (\S+) }}", lambda m: known[m[1]], y) for x, y in named.items()},
            "PATH": os.pathsep.join(path),
            "GITHUB_STEP_SUMMARY": str(self.folder / "summary"),
            "XDG_CACHE_HOME": str(self.folder / "cache"),
            "XDG_STATE_HOME": str(self.folder / "state-home"),
            "AWS_EC2_METADATA_DISABLED": "true",
        }
