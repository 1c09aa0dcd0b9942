"""Records the commit in wheels and source archives, for `etcdpilot version`."""

import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

MODULE = "etcdpilot/built_from.py"


def commit_of(root: Path) -> str:
    """Return the commit of this checkout, or else $COMMIT, which the Containerfile sets."""
    if not (root / ".git").exists():
        return os.environ.get("COMMIT", "")
    describe = ["git", "describe", "--always", "--dirty", "--abbrev=9", "--exclude=*"]
    try:
        return subprocess.run(describe, cwd=root, capture_output=True, text=True).stdout.strip()
    except OSError:
        return ""


class CommitHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """An editable installation gets none, because its code changes. A source archive has it."""
        root = Path(self.root)
        if version == "editable" or (root / "src" / MODULE).exists():
            return
        if commit := commit_of(root):
            self.folder = tempfile.TemporaryDirectory()
            file = Path(self.folder.name, "built_from.py")
            file.write_text(f"COMMIT = {commit!r}\n")
            place = MODULE if self.target_name == "wheel" else f"src/{MODULE}"
            build_data["force_include"][str(file)] = place
