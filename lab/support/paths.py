"""The folders that tests read."""

import os
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
TESTS = ROOT / "tests"
HEALTH_CHECK = (sys.executable, "-P", str(ROOT / "lab/support/health_check.py"))


def cache_folder() -> Path:
    """The directory for images and programs that later test runs use again."""
    return Path(os.environ.get("ETCDPILOT_LAB_CACHE") or Path.home() / ".cache" / "etcdpilot-lab")
