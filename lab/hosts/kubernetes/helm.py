"""Runs Helm on the operator's chart."""

from __future__ import annotations

import subprocess

import pytest

from lab.hosts.etcd_binaries import helm_folder
from lab.support.paths import ROOT

PROGRAM = helm_folder() / "helm"
CHART = ROOT / "charts" / "etcdpilot-operator"
needs_helm = pytest.mark.skipif(
    not PROGRAM.exists(), reason="needs Helm: run lab/bin/binaries --tools"
)


def helm(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([PROGRAM, *words, CHART], capture_output=True, text=True, check=False)
