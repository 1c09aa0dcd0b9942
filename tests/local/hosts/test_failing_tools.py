"""The examination of a member with real scripts, while their tools fail or its process exits."""

import os
import shutil
import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts.failed_start_scripts import EXAMINE, READ_BLOCKS
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.observing.starts.failed_starts import examine

WAL = f"{0:016x}-{0:016x}.wal"
HOLDER = f"""
import fcntl, sys
files = open("member/snap/db", "w"), open("member/wal/{WAL}", "w")
print("entries", file=files[1], flush=True)
fcntl.flock(files[0], fcntl.LOCK_EX)
print(flush=True)
sys.stdin.read()
"""


@pytest.fixture
def holder(tmp_path):
    for part in ("member/snap", "member/wal", "bin"):
        (tmp_path / part).mkdir(parents=True)
    (tmp_path / "ca.pem").write_text("-----END CERTIFICATE-----\n")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-S", "-c", HOLDER], cwd=tmp_path, **pipes) as process:
        process.stdout.readline()
        yield process


def question(folder, port=1):
    options = dict.fromkeys(("listen-client-urls", "listen-peer-urls"), f"http://127.0.0.1:{port}")
    return MemberLocation(
        "m1", options | {"trusted-ca-file": f"{folder}/ca.pem"}, str(folder), LogSource()
    )


def replace_tool(name, script, folder, monkeypatch):
    (folder / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
    (folder / "bin" / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}/bin:{os.environ['PATH']}")


@pytest.mark.parametrize("tool", ["stat", "grep", "sed", "find", "readlink", "ss", "id", "dd"])
async def test_a_tool_that_fails_proves_nothing(tmp_path, holder, monkeypatch, tool):
    only_free_space = f'[ "$1" = -f ] && exec {shutil.which("stat")} "$@"'
    replace_tool(tool, only_free_space if tool == "stat" else "exit 1", tmp_path, monkeypatch)
    seen = await examine(LocalMachine().run, question(tmp_path))
    assert seen.runs is not False and not (seen.is_detached or seen.bad_files)
    assert isinstance(seen.data, Unknown) or seen.data.value.has_wal


async def test_one_killed_call_makes_the_whole_look_unknown(tmp_path, holder, monkeypatch):
    script = f'case "$*" in *ca.pem) kill -KILL $$ ;; esac; exec {shutil.which("grep")} "$@"'
    replace_tool("grep", script, tmp_path, monkeypatch)
    assert not (await examine(LocalMachine().run, question(tmp_path))).is_examined


async def test_a_process_that_exits_during_the_look_has_no_deleted_database(
    tmp_path, holder, monkeypatch
):
    kill = f'case "$1 $3" in "/proc/{holder.pid}/fd {tmp_path}"*) kill -KILL {holder.pid}; sleep 0.2 ;; esac'
    replace_tool("find", f'{shutil.which("find")} "$@"\n{kill}', tmp_path, monkeypatch)
    seen = await examine(LocalMachine().run, question(tmp_path), with_data=False)
    assert holder.wait(5) < 0 and not seen.is_detached


@pytest.mark.parametrize("cut", [EXAMINE, READ_BLOCKS, None], ids=["files", "content", "nothing"])
async def test_an_answer_that_is_cut_short_is_no_loss_of_data(tmp_path, holder, cut):
    async def run(doing, script, *arguments):
        printed = await LocalMachine().run(doing, script, *arguments)
        return printed[: printed.find(b"present\0")] if script == cut else printed

    assert isinstance((await examine(run, question(tmp_path))).data, Unknown if cut else Known)


async def test_the_host_counts_clients_that_were_not_accepted(tmp_path, holder):
    with socket.create_server(("127.0.0.1", 0)) as server, ExitStack() as clients:
        for _ in range(3):
            clients.enter_context(socket.create_connection(server.getsockname()))
        seen = await examine(LocalMachine().run, question(tmp_path, server.getsockname()[1]))
    assert (seen.connections.count, seen.connections.busiest) == (3, "127.0.0.1") and seen.started
