"""A local member counts as stopped only when its ports are free."""

import subprocess
import sys
import time
from pathlib import Path

import pytest

from etcdpilot.hosts.host_interface import HostQuery
from etcdpilot.hosts.local_host import LocalHost, is_taken
from etcdpilot.hosts.processes import is_running

# The kernel frees the memory of a killed process before it closes its sockets.
LARGE_SERVER = """
import socket, threading, time
memory, server = b"x" * (128 << 20), socket.create_server(("127.0.0.1", 0))
threading.Thread(target=time.sleep, args=(60,)).start()
print(server.getsockname()[1], flush=True)
"""


async def test_a_killed_member_does_not_listen_any_more(tmp_path):
    words = [sys.executable, "-c", LARGE_SERVER, f"--data-dir={tmp_path}"]
    with subprocess.Popen(words, stdout=subprocess.PIPE) as process:
        port = int(process.stdout.readline())
        await LocalHost("m1", str(tmp_path), str(tmp_path)).stop_at_once("")
        assert not is_taken(port)


@pytest.mark.skipif(not Path("/proc/self/comm").exists(), reason="needs Linux")
async def test_only_a_program_that_goes_on_makes_a_port_busy(tmp_path):
    as_etcd = "with open('/proc/self/comm', 'w') as name: name.write('etcd')" + LARGE_SERVER
    with subprocess.Popen([sys.executable, "-c", as_etcd], stdout=subprocess.PIPE) as process:
        port = int(process.stdout.readline())
        host = LocalHost("m1", str(tmp_path), str(tmp_path))
        question = HostQuery("", "", str(tmp_path), (), (), (port,))
        try:
            assert (await host.look(question)).busy_ports == (port,)
        finally:
            process.kill()
        deadline = time.monotonic() + 60
        while is_running(process.pid) and time.monotonic() < deadline:
            pass  # a sleep would miss the moment
        assert (await host.look(question)).busy_ports == ()
