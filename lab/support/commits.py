"""Gets the source of an earlier commit."""

from __future__ import annotations

import io
import subprocess
import tarfile
from pathlib import Path

from lab.support.paths import ROOT


def unpack(commit: str, target: Path, *more: str) -> Path | None:
    """The source, the examples and `more` folders of a commit. None if git or it is missing."""
    command = ["git", "-c", f"safe.directory={ROOT}", "archive", commit, "src", "examples", *more]
    try:
        archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout
    except OSError, subprocess.CalledProcessError:
        return None
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extraction_filter = getattr(tarfile, "data_filter", None)
        files.extractall(target)
    return target
