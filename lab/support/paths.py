"""The folders that tests read."""

import os
from pathlib import Path

ROOT = Path(__file__).parents[2]
TESTS = ROOT / "tests"


def cache_folder() -> Path:
    """The directory for images and programs that later test runs use again."""
    return Path(os.environ.get("ETCDPILOT_LAB_CACHE") or Path.home() / ".cache" / "etcdpilot-lab")
