"""Runs suggested commands as they are printed."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

from lab.support.local.commands import PATIENCE, Folder


def suggested(text: str) -> list[str]:
    """The commands of etcdpilot that have a line of their own."""
    return re.findall(r"^ +(etcdpilot .*)$", text, re.MULTILINE)


def in_shell(folder: Folder, line: str, code: int = 0) -> str:
    """What the command prints, with its errors."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{folder.environment['PATH']}"
    done = subprocess.run(
        ["sh", "-c", line],
        cwd=folder.path,
        env=folder.environment | {"PATH": path},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=PATIENCE,
    )
    said = (done.stdout + done.stderr).decode(errors="replace")
    assert done.returncode == code, f"{line} ended with {done.returncode}\n{said}"
    return said
