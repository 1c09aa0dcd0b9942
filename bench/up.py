"""Measures `up`, and compares it with a script that starts the same processes.

    python -m bench.up [--rounds 7] [--etcd DIRECTORY]

The script uses the certificates of a cluster that `up` has created. It starts the `run` scripts of
the members without data, and waits with `etcdctl endpoint health`. That command alone is the
alternative to `up` while the cluster runs.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

from bench.budgets import Budget
from bench.harness import Report, command_line, in_turns, scratch, timed, until_it_succeeds
from bench.local_cluster import (
    Etcdctl,
    add_etcd_option,
    etcd_words,
    etcdpilot_seconds,
    kill_members,
    running_cluster,
)
from lab.support.local.commands import Folder

FIRST = Budget(2, "as much again for certificates and checks")
AGAIN = Budget(20, "also starts Python and compares all files")


def main() -> int:
    options = add_etcd_option(command_line(__doc__, rounds=7)).parse_args()
    report = Report()
    with running_cluster(options.etcd) as folder, scratch() as root:
        etcdctl = Etcdctl.of(folder)
        again = in_turns(
            options.rounds,
            {
                "up": lambda: etcdpilot_seconds(folder, "up"),
                "etcdctl": lambda: etcdctl.seconds("endpoint", "health"),
            },
            warm_up=True,
        )
        kill_members(folder)
        first = in_turns(
            options.rounds,
            {
                "up": lambda: first_up(root / "new", folder, options.etcd),
                "script": lambda: by_script(folder, etcdctl),
            },
        )
    report.ratio("up", first["up"], first["script"], "a script", FIRST)
    report.ratio("up again", again["up"], again["etcdctl"], "etcdctl endpoint health", AGAIN)
    return report.exit_code


def first_up(path: Path, earlier: Folder, etcd: str) -> float:
    path.mkdir()
    folder = Folder.at(path, XDG_CACHE_HOME=earlier.environment["XDG_CACHE_HOME"])
    try:
        return etcdpilot_seconds(folder, "up", *etcd_words(etcd))
    finally:
        kill_members(folder)
        shutil.rmtree(path)


def by_script(folder: Folder, etcdctl: Etcdctl) -> float:
    """Start the members with the same flags and certificates, as a new cluster."""
    commands = []
    for script in sorted(folder.path.glob(".etcdpilot/*/members/*/run")):
        shutil.rmtree(script.parent / "data")
        command = "exec " + script.read_text().partition("exec ")[2]
        commands.append(command.replace("cluster-state=existing", "cluster-state=new"))

    def start() -> None:
        for command in commands:
            quiet = subprocess.DEVNULL
            subprocess.Popen(["sh", "-c", command], stdout=quiet, stderr=quiet)
        healthy = [etcdctl.program, "--command-timeout=300ms", "endpoint", "health"]
        until_it_succeeds(healthy, pause=0, env=etcdctl.environment)

    try:
        return timed(start)
    finally:
        kill_members(folder)


if __name__ == "__main__":
    sys.exit(main())
