"""A team on the controller of a lab: machines that have only Git and a real S3 server in common."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site
from lab.hosts.site import CRASH_INJECTION
from lab.support.local.s3_server import KEY, SECRET, S3Server, s3_server
from tests.support.workflow_files import WorkflowRun, git

BUCKET = "team"


class Workstation(Site):
    """A clone, with its own key, cache and state directory."""

    def __init__(self, team: Team, name: str) -> None:
        super().__init__(team.lab, team.folder / name / "clone")
        self.key = self.folder.parent / "etcd.key"
        self.environment = {
            "ETCDPILOT_DECRYPT_WITH": str(self.key),
            "ETCDPILOT_ACTOR": name,
            "XDG_CACHE_HOME": str(self.folder.parent / "cache"),
            "XDG_STATE_HOME": str(self.folder.parent / "state-home"),
            "AWS_ACCESS_KEY_ID": KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET,
        }
        git(team.folder, "clone", team.repository, self.folder)

    def run(
        self, *words: str, code: int | None = 0, **more: Any
    ) -> subprocess.CompletedProcess[str]:
        return super().run(*words, code=code, **{"env": self.environment, "timeout": 600} | more)

    def run_and_kill(self, moment: str, *words: str) -> subprocess.CompletedProcess[str]:
        argv = [*CRASH_INJECTION, moment, *words]
        done = self.lab.run_etcdpilot(argv, cwd=self.folder, env=self.environment, timeout=600)
        assert done.returncode == -9, done.stdout + done.stderr
        return done

    def pull(self) -> Workstation:
        git(self.folder, "checkout", "--", ".")
        git(self.folder, "pull", "--ff-only", "origin", "main")
        return self

    def push(self, branch: str = "main") -> None:
        git(self.folder, "add", "cluster.yaml")
        git(self.folder, "commit", "--allow-empty", "-m", "Change the cluster")
        git(self.folder, "push", "origin", f"HEAD:refs/heads/{branch}")


class Team:
    """The first machine has an age key, the second an SSH key."""

    def __init__(self, lab: Lab, folder: Path, server: S3Server) -> None:
        self.lab, self.folder, self.server, self.runs = lab, folder, server, 0
        self.repository, self.key_of_ci = folder / "origin.git", new_identity()
        git(folder, "init", "--bare", "-b", "main", self.repository)
        self.first, self.second = Workstation(self, "first"), Workstation(self, "second")
        (self.second.folder / "README").write_text("etcd\n")
        git(self.second.folder, "add", "README")
        git(self.second.folder, "commit", "-m", "Say what this is")
        git(self.second.folder, "push", "origin", "HEAD:main")
        git(self.first.folder, "pull", "origin", "main")
        self.first.key.write_text(new_identity())
        subprocess.run(
            ["ssh-keygen", "-qt", "ed25519", "-N", "", "-f", self.second.key], check=True
        )

    @property
    def sections(self) -> str:
        """For the cluster file."""
        keys = (
            public_key_of(self.first.key.read_text()),
            Path(f"{self.second.key}.pub").read_text().strip(),
            public_key_of(self.key_of_ci),
        )
        listed = "".join(f"    - {each}\n" for each in keys)
        endpoint = f"  endpoint: {self.server.endpoint}\n"
        return (
            f"backup:\n  store: s3://{BUCKET}/backups\n{endpoint}  encrypt-to:\n{listed}"
            f"state:\n  store: s3://{BUCKET}/state\n{endpoint}  encrypt-to:\n{listed}"
        )

    def workflow(self, event: str = "push", branch: str = "main") -> WorkflowRun:
        def shell(argv: list[str], cwd: Path, env: dict[str, str]) -> Any:
            return self.lab.controller(argv, check=False, timeout=600, env=env, cwd=cwd)

        self.runs += 1
        secrets = {"STATE_KEY": self.key_of_ci, "STORE_KEY_ID": KEY, "STORE_SECRET": SECRET}
        folder = self.folder / f"run-{self.runs}"
        return WorkflowRun(folder, self.repository, event, secrets, shell, branch)

    def job(self) -> Workstation:
        """A job of CI that runs other commands than those of the example."""
        self.runs += 1
        fresh = Workstation(self, f"job-{self.runs}")
        fresh.key.write_text(self.key_of_ci)
        return fresh

    def stored(self) -> dict[str, bytes]:
        """All files of the shared state."""
        with self.lab.inside_controller():
            filer = f"{self.server.filer}/buckets/{BUCKET}/state/prod.state"
            return dict(files_below(filer))


def files_below(url: str) -> Iterator[tuple[str, bytes]]:
    """Through SeaweedFS's own API, from this thread, which is in the network of the controller."""
    listing = Request(f"{url}/?limit=1000", headers={"Accept": "application/json"})
    with urlopen(listing, timeout=10) as answer:
        names = [each["FullPath"].rpartition("/")[2] for each in json.load(answer)["Entries"]]
    for name in names:
        if "." in name:
            with urlopen(f"{url}/{name}", timeout=10) as answer:
                yield name, answer.read()
        else:
            yield from files_below(f"{url}/{name}")


@contextmanager
def team_of(lab: Lab, folder: Path) -> Iterator[Team]:
    (folder / "s3").mkdir()
    with lab.inside_controller(), s3_server(folder / "s3") as server:
        server.make_bucket(BUCKET)
        yield Team(lab, folder, server)
