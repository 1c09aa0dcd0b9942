"""Warnings and logs of libraries are not shown to users."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

IMPORT_EVERYTHING = """
import importlib, pkgutil, etcdpilot
for module in pkgutil.walk_packages(etcdpilot.__path__, "etcdpilot."):
    if not module.name.endswith("__main__"):
        importlib.import_module(module.name)
"""
LOG_AS_A_LIBRARY = """
import logging, warnings, click
from etcdpilot.cli import main, version as module

@click.command()
def version():
    warnings.warn("from a library")
    logging.getLogger("asyncio").error("from a library")

module.version = version
main.run()
"""
UNREACHABLE = """
name: quiet
etcd: {version: 3.5.37, source: {directory: /opt/etcd}}
members: [{name: etcd-0, host: 127.0.0.1, client-port: 1, peer-port: 2}]
hosts: {ssh: {port: 1}}
"""


def run(*argv: str, folder: Path) -> subprocess.CompletedProcess[str]:
    """Run Python with its default warnings, whatever the settings of this test run are."""
    hidden = ("PYTHONWARNINGS", "GRPC_", "ETCDPILOT_")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(hidden)}
    return subprocess.run(
        [sys.executable, *argv],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        timeout=100,
        check=False,
    )


def test_importing_every_module_prints_nothing(tmp_path: Path) -> None:
    done = run("-c", IMPORT_EVERYTHING, folder=tmp_path)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_a_command_prints_neither_the_warnings_nor_the_log_of_a_library(tmp_path: Path) -> None:
    done = run("-c", LOG_AS_A_LIBRARY, "version", folder=tmp_path)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


@pytest.mark.parametrize("command", ["plan", "status"])
def test_an_unreachable_cluster_gives_only_the_error_of_etcdpilot(
    command: str, tmp_path: Path
) -> None:
    (tmp_path / "cluster.yaml").write_text(UNREACHABLE)
    done = run("-m", "etcdpilot", command, folder=tmp_path)
    assert done.returncode != 0
    assert (
        "Warning" not in done.stderr
        and "site-packages" not in done.stderr
        and "E0000" not in done.stderr
    )
