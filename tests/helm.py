"""Runs Helm on the operator's chart."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from lab.etcd_binaries import cache_folder

PROGRAM = cache_folder() / "tools" / "helm" / "helm"
CHART = Path(__file__).parents[1] / "charts" / "etcdpilot-operator"
needs_helm = pytest.mark.skipif(not PROGRAM.exists(), reason="needs Helm: run lab/binaries --tools")


def helm(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([PROGRAM, *words, CHART], capture_output=True, text=True, check=False)
