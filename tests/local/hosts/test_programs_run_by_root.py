"""Root runs only programs that no other user can change or replace."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from etcdpilot.drivers.systemd_driver import SystemdDriver
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.hosts.data_directory.v2_store import CHECK_AS_ROOT
from etcdpilot.hosts.lock_on_host import NO_CHECK
from etcdpilot.hosts.processes import processes_of
from etcdpilot.hosts.scripts.etcd_search import DESCRIBE
from etcdpilot.hosts.scripts.programs import REQUIRE
from etcdpilot.hosts.setup.install_etcd import FINISH, POINT_TO, RECEIVE
from etcdpilot.hosts.setup.probe_listener import LISTEN
from etcdpilot.model.state.observation import Process
from tests.local.another_user import NOBODY, as_root, give_to_nobody
from tests.unit.clusters import cluster, member


@as_root
def test_root_runs_no_program_on_a_host_that_etcds_user_can_change_or_replace(
    tmp_path: Path,
) -> None:
    program = tmp_path / "theirs" / "bin" / "etcd"
    program.parent.mkdir(parents=True)
    program.write_text(f"#!/bin/sh\ntouch {tmp_path}/was-run\n")
    program.chmod(0o755)
    link = tmp_path / "link"
    link.symlink_to(program)

    def said_of(path: Path) -> str:
        return subprocess.run(
            ["sh", "-c", REQUIRE, "sh", str(path)], capture_output=True, text=True, check=False
        ).stderr

    def is_refused() -> bool:
        checked = ["sh", "-c", NO_CHECK + CHECK_AS_ROOT, "sh", str(program)]
        listening = ["sh", "-c", NO_CHECK + LISTEN, "sh", str(tmp_path / "probe"), str(program)]
        for words in (checked, listening):
            subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        was_run = tmp_path / "was-run"
        ran = was_run.exists()
        was_run.unlink(missing_ok=True)
        return not ran and "another user can change it" in said_of(program) and said_of(link) != ""

    assert not is_refused() and said_of(program) == said_of(link) == ""
    give_to_nobody(tmp_path / "theirs")
    assert is_refused()
    os.chown(tmp_path / "theirs", 0, -1)
    program.chmod(0o775)
    assert not is_refused()  # the group is root's
    program.chmod(0o757)
    assert is_refused()
    assert "No such file" in said_of(tmp_path / "nothing")
    without_namei = ["sh", "-c", f"PATH=/nowhere; {REQUIRE}", "sh", "/bin/sh"]
    assert subprocess.run(without_namei, capture_output=True, check=False).returncode


@as_root
def test_programs_are_installed_and_used_where_etcds_user_could_replace_their_directory(
    tmp_path: Path,
) -> None:
    """For example, /opt/etcd may belong to this user, and etcdpilot keeps its programs in
    /opt/etcd/lib/etcdpilot."""
    theirs, run_by_root, secret = (tmp_path / name for name in ("theirs", "run-by-root", "secret"))
    folder, new = theirs / "etcd-3.5.30", theirs / "etcd-3.5.30.new"
    new.mkdir(parents=True)
    give_to_nobody(theirs)
    secret.mkdir()
    (secret / "etcd").touch(mode=0o600)

    def run(script: str, *arguments: object, sent: str = "") -> str:
        words = ["sh", "-c", NO_CHECK + script, "sh", *map(str, arguments)]
        return subprocess.run(words, input=sent, capture_output=True, text=True, check=False).stderr

    def replaced_by(another: Path) -> str:
        new.rename(theirs / "away")
        new.symlink_to(another)
        said = run(RECEIVE, new / "etcd", len(program), sent=program)
        new.unlink()
        (theirs / "away").rename(new)
        return said

    program = "#!/bin/sh\necho etcd Version: 3.5.30\n"
    assert "not a directory that belongs to root" in replaced_by(secret)
    assert (secret / "etcd").stat().st_mode & 0o777 == 0o600 and (secret / "etcd").read_text() == ""
    assert run(RECEIVE, new / "etcd", len(program), sent=program) == ""

    evil = theirs / "evil"
    evil.mkdir()
    for name in ("etcd", "etcdutl"):
        (evil / name).write_text(f"#!/bin/sh\ntouch {run_by_root}\n")
        (evil / name).chmod(0o755)
        give_to_nobody(evil / name)
    give_to_nobody(evil)
    new.rename(theirs / "away")
    evil.rename(new)
    finish = (folder, theirs / "bin", "the manifest", "3.5.30", "etcd")
    assert (
        "not a directory that belongs to root" in run(FINISH, *finish) and not run_by_root.exists()
    )
    new.rename(evil)
    (theirs / "away").rename(new)
    assert run(FINISH, *finish) == "" and (theirs / "bin" / "etcd").read_text() == program
    (theirs / "bin" / "etcd").unlink()
    assert (
        run(POINT_TO, folder, theirs / "bin") == ""
        and (theirs / "bin" / "etcd").resolve() == folder / "etcd"
    )


@as_root
def test_a_process_of_another_user_is_not_taken_for_a_local_member() -> None:
    """Otherwise, etcdpilot would record its program as that of the member, and run it at the next
    start."""
    words = [sys.executable, "-c", "input()", "--data-dir=/root/dev/data"]
    for user, found in ((NOBODY, 0), (0, 1)):
        with subprocess.Popen(
            ["sh", "-c", 'echo; read -r line; exit "$#"', *words],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            user=user,
        ) as one:
            assert one.stdout is not None
            # A process that has just started has no arguments yet.
            one.stdout.readline()
            assert len(processes_of("/root/dev/run", "/root/dev/data")) == found
            one.communicate(b"\n")


@as_root
def test_a_process_that_becomes_another_program_while_a_host_is_looked_at_is_not_run(
    tmp_path: Path,
) -> None:
    program = shutil.copy("/bin/cat", tmp_path / "etcd")
    # The process becomes another program at the worst moment: right after the check that the old
    # one belongs to root.
    meanwhile = 'namei() { command namei "$@"; kill -USR1 "$main"; sleep 0.3; }\n'
    with subprocess.Popen(
        ["sh", "-c", f"trap 'exec {program}' USR1; echo; while :; do sleep 0.05; done"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()
        about = f"MainPID={process.pid}\nFragmentPath=/etc/systemd/system/etcd.service"
        said = subprocess.run(
            ["sh", "-c", f'{meanwhile}{DESCRIBE}describe "$1"', "sh", about], capture_output=True
        )
        assert os.readlink(f"/proc/{process.pid}/exe") == str(program)
        process.kill()
    assert b"\nversion=" in said.stdout and b"coreutils" not in said.stdout


@as_root
def test_a_program_of_root_that_a_service_has_mounted_on_a_path_of_its_own_is_not_run(
    tmp_path: Path,
) -> None:
    """It would load libraries from the directory of that path, where the user of the service may
    have put others."""
    theirs = tmp_path / "etcd"
    theirs.touch()
    give_to_nobody(theirs)
    mounted = [
        "unshare",
        "--mount",
        "sh",
        "-c",
        f"mount --bind /bin/cat {theirs} && echo && exec {theirs}",
    ]
    with subprocess.Popen(mounted, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None and process.stdin is not None
        process.stdin.write(b"running\n")
        process.stdin.flush()
        if process.stdout.readline() != b"\n":
            pytest.skip("file systems cannot be mounted here")
        process.stdout.readline()
        about = f"MainPID={process.pid}\nFragmentPath=/etc/systemd/system/etcd.service"
        said = subprocess.run(
            ["sh", "-c", f'{DESCRIBE}describe "$1"', "sh", about], capture_output=True
        )
        program = os.readlink(f"/proc/{process.pid}/exe")
        process.kill()
    assert program == str(theirs) and b"\nversion=" not in said.stdout


@as_root
def test_a_program_of_root_in_a_directory_of_its_services_user_is_not_run(tmp_path: Path) -> None:
    """This user could put libraries next to it, or mount a file system there that falsely shows
    root as the owner of the program."""
    program = Path(shutil.copy("/bin/cat", tmp_path / "etcd"))
    with subprocess.Popen([program], stdin=subprocess.PIPE) as process:
        about = f"MainPID={process.pid}\nFragmentPath=/etc/systemd/system/etcd.service"
        words = ["sh", "-c", f'{DESCRIBE}describe "$1"', "sh", about]
        assert b"\nversion=cat" in subprocess.run(words, capture_output=True, check=True).stdout
        give_to_nobody(tmp_path)
        assert b"\nversion=" not in subprocess.run(words, capture_output=True, check=True).stdout
        process.kill()


@pytest.mark.parametrize(
    ("running", "used"),
    [
        ("/usr/local/libexec/etcdpilot/etcd-3.5.30", "/usr/local/libexec/etcdpilot/etcd-3.5.30"),
        ("/var/lib/etcd/lib/etcdpilot/etcd-3.5.30", "/usr/local/bin"),
    ],
)
async def test_only_programs_that_root_installed_are_run_beside_a_member_on_a_host(
    running: str, used: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = SimpleNamespace(process=Process(1, f"{running}/etcd", (), ()))
    check = AsyncMock(return_value="none")
    monkeypatch.setattr(SystemdDriver, "inspect", AsyncMock(return_value=seen))
    monkeypatch.setattr(SystemdDriver, "check_v2_store", check)
    await SystemdDriver(cluster(), member(0), "etcd-0", hosts_of(cluster())).v2_data()
    check.assert_awaited_once_with(f"{used}/etcdutl", member(0).paths.data)
