"""The advice for hung members, and for a database that its keys fill, works as printed."""

from __future__ import annotations

import os
import re
import signal

import pytest

from tests.extent import only_long
from tests.local.advice import in_shell
from tests.local.changing import KILLED, Cluster

pytestmark = pytest.mark.local


@pytest.fixture
def cluster(tmp_path):
    made = Cluster.at(tmp_path)
    yield made
    made.destroy()


@only_long
def test_a_frozen_majority_is_restarted(cluster):
    before = cluster.begin_with(3).members()
    for name in ("etcd-1", "etcd-2"):
        os.kill(before[name], signal.SIGSTOP)
    first = cluster.run("doctor", "-o", "json", code=1).document["findings"][0]
    assert first["rule"] == "CLU-003" and "Start" not in first["remedy"]
    in_shell(cluster, re.search("etcdpilot restart .*", first["remedy"])[0] + " --yes")
    assert before.items() & cluster.members().items() == {("etcd-0", before["etcd-0"])}
    cluster.assert_healthy_and_unchanged(*before)


@pytest.mark.parametrize("members", [1, pytest.param(3, marks=only_long)])
def test_a_higher_quota_ends_the_alarm_also_after_an_interruption(cluster, members):
    cluster.begin_with(members, "--no-tls")
    for number in range(4):
        cluster.run("kv", "put", f"/{number}", "x" * 100_000)
    cluster.edit("etcd:\n", "etcd:\n  options: {quota-backend-bytes: 100000}\n")
    cluster.run("apply", "--yes")
    assert "recover nospace" in cluster.run("kv", "put", "/more", "x", code=None).err
    said = cluster.run("recover", "nospace", "--yes", code=6).err
    cluster.edit("100000", re.search(r"`(\d+MiB)`", said)[1])
    steps = cluster.run("plan", "-o", "json").document["steps"]
    assert cluster.run_and_kill(f"before:{len(steps)}", "apply", "--yes").code == KILLED
    assert "disarm" in cluster.run("apply", "--yes").out
    cluster.run("kv", "put", "/more", "x" * 90_000)
