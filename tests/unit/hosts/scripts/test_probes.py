"""Asking a host's program for its version starts no script, and ends."""

import shutil
import subprocess

import pytest

from etcdpilot.hosts.scripts.programs import VERSION_OF


@pytest.mark.parametrize("probe", ["version_of", "consent_for"])
@pytest.mark.parametrize("first_line", ["#!/bin/sh", "#ELF", ""])
def test_a_script_is_not_run(probe, first_line, tmp_path):
    etcd = tmp_path / "etcd"
    etcd.write_text(f'{first_line}\ntouch "$0.ran"\n')
    etcd.chmod(0o755)
    subprocess.run(["sh", "-c", f'{VERSION_OF}{probe} "$0"', etcd], check=False)
    assert list(tmp_path.iterdir()) == [etcd]


@pytest.mark.skipif(not shutil.which("timeout"), reason="needs coreutils")
def test_a_probe_that_hangs_is_ended():
    impatient = VERSION_OF.replace("-k 1 10", "-k 1 0.1")
    script = impatient + "version_of /bin/sh sh -c 'exec sleep 60'"
    done = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False)
    assert done.stdout == "a binary that does not answer\n"
