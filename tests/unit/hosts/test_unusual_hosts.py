"""Hosts and SSH settings that differ from those of the test hosts."""

from __future__ import annotations

import hashlib
import shutil
import socket
import subprocess
import sys
from copy import replace
from pathlib import Path

import asyncssh
import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.write import init_file
from etcdpilot.hosts.connection.login_failures import unreachable
from etcdpilot.hosts.connection.ssh_config import SshSettings
from etcdpilot.hosts.connection.ssh_login import SshLogin, connected
from etcdpilot.hosts.scripts.write_files import MAKE_USER
from etcdpilot.hosts.setup import look_at_host
from etcdpilot.planning.checks.systems import unfit_system_refusals
from etcdpilot.rendering.consumer_commands import CONNECTIONS
from etcdpilot.workflows.context.machines import document_of
from tests.unit.clusters import cluster, observation, planning_input
from tests.unit.planning.sample_hosts import GOOD, MEMORY, host


def programs(folder: Path, real: str, **scripts: str) -> dict[str, str]:
    """The environment of a host that has only these."""
    for name in real.split():
        (folder / name).symlink_to(shutil.which(name) or name)
    for name, text in scripts.items():
        path = folder / name.replace("_", "-")
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
    return {"PATH": str(folder)}


def run(script: str, env: dict[str, str], *words: str) -> subprocess.CompletedProcess[bytes]:
    command = ["/bin/sh", "-c", script, "sh", *words]
    return subprocess.run(command, env=env, capture_output=True, check=False)


@pytest.mark.parametrize(
    ("in_file", "in_config", "is_recorded"),
    [
        ("", "accept-new", True),
        ("", "ask", False),
        ("strict", "accept-new", False),
        ("accept-new", "true", True),
    ],
)
async def test_the_cluster_file_decides_about_new_host_keys_before_the_ssh_configuration(
    tmp_path: Path, in_file: str, in_config: str, is_recorded: bool
) -> None:
    text = init_file(["127.0.0.1"], version="3.5.30")
    if in_file:
        text = text.replace("  paths:", f"  ssh: {{host-keys: {in_file}}}\n  paths:")
    login = SshLogin.of("127.0.0.1", load(text).spec.members[0].ssh)
    known, key = tmp_path / "known", asyncssh.generate_private_key("ssh-ed25519")
    async with asyncssh.listen("127.0.0.1", 0, server_host_keys=[key]) as server:
        values = {
            "port": [str(server.get_port())],
            "stricthostkeychecking": [in_config],
            "userknownhostsfile": [str(known)],
            "identityagent": ["none"],
            "identityfile": [str(tmp_path / "missing")],
        }
        with pytest.raises(asyncssh.Error) as failed:  # the server lets nobody in
            await connected(login, SshSettings("127.0.0.1", values))
    assert known.exists() is is_recorded
    remedy = unreachable("a", login, failed.value).remedy
    assert ("remove `host-keys: strict`" in str(remedy)) is (in_file == "strict")


def test_a_recorded_machine_has_host_keys_that_earlier_releases_can_read() -> None:
    (member,) = load(init_file(["192.0.2.1"], version="3.5.30")).spec.members
    assert document_of(member)["ssh"]["host_keys"] == "strict"


@pytest.mark.parametrize(
    ("systemd", "sandbox", "advice"),
    [(219, False, "Use hosts"), (237, True, "sandbox: false"), (237, False, ""), (239, True, "")],
)
def test_an_old_systemd_is_refused_only_for_what_it_cannot_do(
    systemd: int, sandbox: bool, advice: str
) -> None:
    members = (replace(x, service=replace(x.service, sandbox=sandbox)) for x in cluster().members)
    wanted, old = replace(cluster(), members=tuple(members)), host(replace(GOOD, systemd=systemd))
    inputs = planning_input(wanted, observation(old, old, old), MEMORY)
    remedies = [each.remedy for each in unfit_system_refusals(inputs, wanted.names)]
    assert [advice in str(each) for each in remedies] == ([True] if advice else [])


def test_files_are_compared_with_a_sha256sum_that_has_no_option_for_zero_bytes(tmp_path: Path):
    real = shutil.which("sha256sum")
    env = programs(tmp_path, "", sha256sum=f'[ "$1" != -z ] && exec {real} "$@"')
    files = [tmp_path / name for name in ("a  b", "back\\slash", "new\nline")]
    for file in files:
        file.write_text(file.name)
    sums = run(look_at_host.LOOK.partition("say sums ''\n")[2], env, *map(str, files)).stdout
    assert look_at_host.pairs(b"service\0x\0machine\0x\0sums\0\0" + sums)[1] == {
        str(file): hashlib.sha256(file.name.encode()).hexdigest() for file in files
    }


@pytest.mark.parametrize(("options", "used"), [("--inline", b"sysusers"), ("--root", b"useradd")])
def test_a_user_is_made_with_the_program_that_can(tmp_path: Path, options: str, used: bytes):
    sysusers = (
        f'case $1 in --help) echo " {options}" ;; {options}) echo sysusers ;; *) exit 1 ;; esac'
    )
    env = programs(tmp_path, "grep", id="exit 1", useradd="echo useradd", systemd_sysusers=sysusers)
    assert run(MAKE_USER + "make_user etcd", env).stdout.strip() == used


@pytest.mark.skipif(not Path("/proc/net/tcp").exists(), reason="needs /proc")
def test_the_connection_of_a_consumer_is_found_without_ss(tmp_path: Path) -> None:
    env = programs(tmp_path, "cat cut grep readlink", getent=":", sleep=":")
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)) as wire:
            reading = {"args": ["cat"], "stdin": subprocess.PIPE}
            with (
                subprocess.Popen(**reading, pass_fds=[wire.fileno()]) as client,
                subprocess.Popen(**reading) as other,
            ):

                def passes(pid: int, port: int) -> bool:
                    check = CONNECTIONS.format(endpoints=f"127.0.0.1 {port}")
                    return run(f"{check}pids={pid}; stays_connected", env).returncode == 0

                assert passes(client.pid, port)
                assert not passes(other.pid, port) and not passes(client.pid, 1)


def test_on_windows_the_program_names_wsl() -> None:
    start = "import os; from etcdpilot.__main__ import run; os.name = 'nt'; run()"
    done = subprocess.run([sys.executable, "-c", start, "version"], capture_output=True, text=True)
    assert done.returncode == 1 and "WSL" in done.stderr
