"""Short commands spend most of their time on imports, so they must not load heavy ones."""

import os
import signal
import subprocess
import sys

FOR_CHANGES = {"asyncssh", "pydantic", "rich", "sqlite3", "etcdpilot.applying.executor"}
FOR_DOCTOR = {"cryptography.x509", "etcdpilot.planning", "etcdpilot.rendering.consumer_connections"}
UNUSED = (
    ("kv get key", FOR_DOCTOR | {"cryptography", "etcdpilot.workflows.context.external"}),
    ("status", FOR_DOCTOR),
    ("doctor", {"etcdpilot.observing.installed.own_machine"}),
)
LISTING = """
import os, sys
from etcdpilot.cli.main import run_command
run_command()
print(*sys.modules, flush=True)
os._exit(0)
"""


def modules_of(command, folder):
    printed = subprocess.check_output(
        [sys.executable, "-c", LISTING, *command.split()],
        cwd=folder.path,
        env=folder.environment | {"ETCDPILOT_PROBE_SCALE": "10"},
        text=True,
        timeout=120,
    )
    return set(printed.splitlines()[-1].split())


def test_short_commands_load_only_what_they_use(folder):
    folder.run("up", "--members", "1")
    folder.run("kv", "put", "key", "value")
    for command, unused in UNUSED:
        loaded = modules_of(command, folder)
        assert "etcdpilot.etcd.api.kv" in loaded, command
        assert loaded & (FOR_CHANGES | unused) == set(), command


def test_a_repair_that_starts_members_loads_no_other_platform_and_no_restore(folder):
    folder.run("up", "--members", "1")
    (pid,) = folder.members().values()
    os.kill(pid, signal.SIGKILL)
    loaded = modules_of("repair --yes", folder)
    folder.run("kv", "put", "key", "value")
    unused = {
        "etcdpilot.workflows.repair.foreign.foreign_members",
        "etcdpilot.workflows.backup.snapshot_restore",
        "etcdpilot.workflows.backup.recovery",
    }
    assert loaded & {"asyncssh", "pydantic", *unused} == set()
