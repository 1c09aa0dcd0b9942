"""A command is repeated while a member is still shutting down, because the first run was killed
right after it had sent the signal."""

from __future__ import annotations

import os
import signal
import time
from contextlib import closing, suppress
from http.client import HTTPConnection

import pytest

from etcdpilot.hosts.local_host import is_taken
from lab.support.etcd_versions import usual_line
from lab.support.extent import long_case, only_long
from lab.support.local.changing import Cluster

pytestmark = pytest.mark.local


@pytest.fixture(params=usual_line(-1), ids=str)
def cluster(tmp_path, request):
    made = Cluster.at(tmp_path, ETCDPILOT_ETCD=str(request.param.directory))
    yield made.begin_with(1, "--no-tls")
    made.destroy()


def until(holds):
    for _ in range(6000):
        if holds():
            return
        time.sleep(0.01)
    raise AssertionError("it did not happen")


def repeat_and_let_it_end(cluster, pid, *command):
    """The suspended member goes on once the command has begun a step, unless that kills it."""
    lines = len(cluster.journal())
    running = cluster.begin(*command)

    def has_begun():
        return any(line["event"] == "started" for line in cluster.journal()[lines:])

    until(lambda: running.poll() is not None or has_begun())
    time.sleep(0.5)
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGCONT)
    output = running.communicate(timeout=90)
    assert running.returncode == 0, output
    assert cluster.members()["etcd-0"] != pid
    assert cluster.run("ctl", "--", "get", "kept").out == "kept\nfrom the beginning\n"


@pytest.mark.parametrize("command", ["up", "restart --yes", long_case("apply --yes")])
def test_a_member_that_has_closed_its_client_port_is_started_again(cluster, command):
    pid, port = cluster.members()["etcd-0"], cluster.ports[0][0]
    if command.startswith("apply"):
        cluster.edit("etcd:\n", "etcd:\n  options: {snapshot-count: 1234}\n")
    with closing(HTTPConnection("127.0.0.1", port)) as client:
        # etcd waits some seconds for a watcher to leave.
        client.request("POST", "/v3/watch", '{"create_request": {"key": "aw=="}}')
        assert b"created" in client.getresponse().readline()
        os.kill(pid, signal.SIGTERM)
        until(lambda: not is_taken(port))
        os.kill(pid, signal.SIGSTOP)
    repeat_and_let_it_end(cluster, pid, *command.split())


@only_long
def test_a_member_that_has_not_yet_handled_the_signal_is_started_again(cluster):
    pid = cluster.members()["etcd-0"]
    os.kill(pid, signal.SIGSTOP)
    os.kill(pid, signal.SIGTERM)
    repeat_and_let_it_end(cluster, pid, "up")
