"""`etcdpilot destroy` on a cluster of this machine; on real hosts see
tests/hosts/test_ownership.py."""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

import pytest

from lab.support.local.commands import Folder

pytestmark = pytest.mark.local


def test_a_local_cluster_is_destroyed_only_by_its_name_and_can_be_brought_back(folder: Folder):
    folder.run("up")
    folder.run("ctl", "--", "put", "kept", "value")
    refused = folder.run("destroy", code=3)
    # The message shows only the option. A complete command could select another cluster than the
    # one that the user has typed.
    assert (
        "add this to your command:\n      --yes-i-mean dev" in refused.err
        and len(folder.members()) == 3
    )
    said = folder.run("destroy", "--yes-i-mean", "dev").out
    assert folder.members() == {}
    (line,) = [line for line in said.splitlines() if "data, certificates and backups: " in line]
    new, old = line.partition(": ")[2].split("    (previously ")
    assert (
        not Path(old.rstrip(")")).exists() and "no cluster file" in folder.run("status", code=2).err
    )
    *_, rename, apply, undo = (x for x in said.splitlines() if x.startswith("    "))
    assert new in rename and Path(folder.path, shlex.split(undo)[-2], "member").is_dir()
    subprocess.run(["sh", "-c", rename], cwd=folder.path, check=True)
    folder.run(*shlex.split(apply)[1:], "--yes")
    assert folder.run("ctl", "--", "get", "kept").out == "kept\nvalue\n"
