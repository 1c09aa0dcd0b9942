"""Runs programs of this machine, such as ip, nft and mount."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path


class LabError(Exception):
    """The lab could not do something. If a command failed, the message contains its output."""


def run(
    argv: Sequence[str],
    *,
    stdin: str | None = None,
    cwd: str | Path | None = None,
    timeout: float = 60,
) -> str:
    """Return the standard output of a command. Raises LabError if the command fails."""
    done = subprocess.run(
        argv, input=stdin, cwd=cwd, capture_output=True, text=True, timeout=timeout, check=False
    )
    if done.returncode != 0:
        raise LabError(
            f"`{' '.join(argv)}` failed with exit code {done.returncode}: {done.stderr.strip() or done.stdout.strip()}"
        )
    return done.stdout


def succeeds(argv: Sequence[str]) -> bool:
    """Whether a command exits with 0. For checks, and for removing things that may not exist."""
    return (
        subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode
        == 0
    )
