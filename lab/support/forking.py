"""Starts commands of etcdpilot quickly, for tests: it forks them from a process that has imported
all modules.

Tests run thousands of commands, and a short one needs most of its processor time for imports.
Everything else is as in a new process: arguments, environment, working directory, streams and exit
code.

Only a process that has called `allow` forks. All others start each command as a user does, so a
benchmark can use the helpers of the tests and still measures the start of the program.
"""

from __future__ import annotations

import gc
import json
import os
import runpy
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache
from importlib import import_module
from pathlib import Path
from pkgutil import walk_packages
from select import select

import msgspec

from lab.support.paths import ROOT

ETCDPILOT = str(Path(sys.executable).with_name("etcdpilot"))
AS_MODULE, AS_FILE = [sys.executable, "-m"], [sys.executable, "-P"]
MOST = 1 << 18  # maximum size of the arguments and the environment, in bytes

_allowed = False


def allow() -> None:
    """For programs that check results and do not measure times."""
    global _allowed
    _allowed = True


def run(
    argv: Sequence[str | bytes],
    *,
    cwd: Path,
    env: Mapping[str, str],
    stdin: str = "",
    timeout: float = 110,
    inside: tuple[str, ...] = (),
) -> subprocess.CompletedProcess[str]:
    """Like `run_bytes`, but with text."""
    done = run_bytes(argv, cwd=cwd, env=env, stdin=stdin.encode(), timeout=timeout, inside=inside)
    return subprocess.CompletedProcess(
        done.args, done.returncode, done.stdout.decode(), done.stderr.decode()
    )


def run_bytes(
    argv: Sequence[str | bytes],
    *,
    cwd: Path,
    env: Mapping[str, str],
    stdin: bytes = b"",
    timeout: float = 110,
    inside: tuple[str, ...] = (),
) -> subprocess.CompletedProcess[bytes]:
    """Like `subprocess.run`, but after `allow` fast for `[*AS_MODULE, MODULE, …]`,
    `[*AS_FILE, FILE, …]` and `[ETCDPILOT, …]`. Other commands start in the usual way.

    `inside`: a command that starts the given one in another environment, such as `ip netns exec
    NAME`."""
    if not _allowed or (argv[:2] not in (AS_MODULE, AS_FILE) and argv[0] != ETCDPILOT):
        return subprocess.run(
            [*inside, *argv],
            cwd=cwd,
            env=env,
            input=stdin,
            capture_output=True,
            timeout=timeout,
            check=False,
        )
    request = json.dumps([[os.fsdecode(each) for each in argv], str(cwd), dict(env)]).encode()
    answers, answer = os.pipe()
    with (
        os.fdopen(answers, "rb", buffering=0) as answered,
        tempfile.TemporaryFile() as given,
        tempfile.TemporaryFile() as out,
        tempfile.TemporaryFile() as err,
    ):
        given.write(stdin)
        given.seek(0)
        files = [given.fileno(), out.fileno(), err.fileno(), answer]
        try:
            socket.send_fds(server(inside)[0], [request], files)
        finally:
            os.close(answer)
        pid = _number(answered.read(8))
        if not select([answered], [], [], timeout)[0]:
            os.kill(pid, signal.SIGKILL)
            raise subprocess.TimeoutExpired(argv, timeout)
        code = _number(answered.read(8))
        out.seek(0)
        err.seek(0)
        return subprocess.CompletedProcess(argv, code, out.read(), err.read())


@cache
def server(inside: tuple[str, ...]) -> tuple[socket.socket, subprocess.Popen[bytes]]:
    """Start the process that forks. Returns the socket for requests to it, and the process.

    It ends when the process of the tests ends."""
    ours, its = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * MOST)
    with its:
        process = subprocess.Popen(
            [*inside, sys.executable, "-m", "lab.support.forking", str(its.fileno())],
            cwd=ROOT,
            pass_fds=[its.fileno()],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
    return ours, process


def serve(requests: socket.socket) -> None:
    import_all()
    warm_up()
    gc.freeze()
    running: dict[int, int] = {}
    woken, wake = os.pipe()
    os.set_blocking(wake, False)
    signal.set_wakeup_fd(wake)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    while True:
        ready, _, _ = select([requests.fileno(), woken], [], [])
        if woken in ready:
            os.read(woken, 1024)
            report_ended(running)
        if requests.fileno() in ready:
            request, files, _, _ = socket.recv_fds(requests, MOST, 4)
            if not request:
                return
            *streams, answer = files
            pid = os.fork()
            if pid == 0:
                signal.set_wakeup_fd(-1)
                signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                become(streams, *json.loads(request))
                sys.exit()
            tell(answer, pid)
            running[pid] = answer
            for stream in streams:
                os.close(stream)


def import_all() -> None:
    import etcdpilot

    for each in walk_packages(etcdpilot.__path__, "etcdpilot."):
        if not each.name.startswith(("etcdpilot.testing", "etcdpilot.__main__")):
            import_module(each.name)


def warm_up() -> None:
    """Do once what each command would compute from the code alone, at its first use."""
    from etcdpilot.catalog.lookup import recognise
    from etcdpilot.clusterfile.load import ClusterFile
    from etcdpilot.libs.log_formats import heads
    from etcdpilot.state import records
    from etcdpilot.state.record_types import Stored

    ClusterFile.model_rebuild()
    recognise("")  # reads the catalogue
    heads()
    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # OpenSSL loads its algorithms
    for record in vars(records).values():
        if isinstance(record, Stored):
            msgspec.json.Decoder(record.kind)  # reads the annotations of its classes


def report_ended(running: dict[int, int]) -> None:
    while running:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == 0:
            return
        answer = running.pop(pid)
        tell(answer, os.waitstatus_to_exitcode(status))
        os.close(answer)


def tell(answer: int, number: int) -> None:
    """Send a PID or an exit code to the test, unless it has stopped waiting after its time
    limit."""
    with suppress(BrokenPipeError):
        os.write(answer, number.to_bytes(8, signed=True))


def become(
    streams: Sequence[int], argv: list[str], folder: str, environment: dict[str, str]
) -> None:
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
    os.closerange(3, 256)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    tempfile.tempdir = None  # so that it is read again from the new environment
    time.tzset()
    if argv[:2] == AS_MODULE:
        sys.path[0] = folder
        sys.argv = argv[2:]
        runpy.run_module(argv[2], run_name="__main__", alter_sys=True)
    elif argv[:2] == AS_FILE:
        sys.argv = argv[2:]
        runpy.run_path(argv[2], run_name="__main__")
    else:
        sys.path[0] = str(Path(ETCDPILOT).parent)
        sys.argv = argv
        runpy.run_path(argv[0], run_name="__main__")


def _number(eight_bytes: bytes) -> int:
    if not eight_bytes:
        raise ChildProcessError("the process that starts commands has ended")
    return int.from_bytes(eight_bytes, signed=True)


if __name__ == "__main__":
    serve(socket.socket(fileno=int(sys.argv[1])))
