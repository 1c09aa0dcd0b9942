"""Earlier versions of a file, if it is in a Git repository."""

import subprocess
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

from etcdpilot.files.environment import child_environment

MOST_COMMITS, SECONDS = 50, 10


def versions_since(path: Path, since: datetime) -> Iterator[str]:
    """The texts that it has had in the present branch since that time, the newest first. The last
    one is the text that it had at that time."""
    path = path.resolve()
    if not any((folder / ".git").exists() for folder in path.parents):
        return
    log = git(path, "log", f"-{MOST_COMMITS}", "--format=%H %ct", "--", f":(literal){path.name}")
    for line in log.splitlines():
        commit, _, seconds = line.partition(" ")
        if not seconds.isdecimal():
            continue  # such as the check of a signature
        yield git(path, "cat-file", "blob", f"{commit}:./{path.name}")
        if int(seconds) < int(since.timestamp()):
            return


def git(path: Path, *words: str) -> str:
    """Empty if it fails, or is not installed."""
    try:
        done = subprocess.run(
            ["git", *words],
            cwd=path.parent,
            env=child_environment(needed=("GIT_CONFIG_",)),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=SECONDS,
            check=True,
        )
    except OSError, subprocess.SubprocessError:
        return ""
    return done.stdout.decode("utf-8-sig", errors="replace")
