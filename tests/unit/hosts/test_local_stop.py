"""A local member counts as stopped only when its ports are free."""

import subprocess
import sys

from etcdpilot.hosts.local import LocalHost, is_taken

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
