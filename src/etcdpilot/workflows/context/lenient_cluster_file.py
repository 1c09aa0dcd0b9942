"""Reads a cluster file for a command that only looks. In an outage, a misspelled option of etcd
must not stop it."""

from __future__ import annotations

from pathlib import Path

from etcdpilot.clusterfile.load import load
from etcdpilot.files.user_files import folder_of, read_text
from etcdpilot.model.errors import Problem
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.workflows.context.cluster_file import with_local_binaries


def read_without_wrong_options(path: Path) -> tuple[ClusterSpec, tuple[Problem, ...]]:
    """SpecError for every other problem. The result is never cached."""
    loaded = load(read_text(path), str(path), str(folder_of(path)), skips_options=True)
    return with_local_binaries(loaded.spec), loaded.warnings
