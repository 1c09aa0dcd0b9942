"""`explain` reads a line with its error, its fields, its neighbours and its duration."""

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from tests.unit.cli.explain_runs import SERVES, explain, ids, zap

OLD = "2026-03-01 10:00:00.000000 I | etcdserver: "
ELECTED = zap("info", "1a elected leader 2b at term 4", 10)
SYNCED = zap(
    "warn",
    "retrying",
    target="10.0.0.7:2379",
    error="dial tcp 127.0.0.1:2379: connect: connection refused",
)


def start(has_data, second=0, **more):
    fields = {"member_initialized": has_data, "name": "a", "data_dir": "/d"} | more
    fields = {name.replace("_", "-"): value for name, value in fields.items()}
    return zap("info", "starting an etcd server", second, **fields)


def slow(second=0, **fields):
    return zap("warn", "apply request took too long", second, took="2.5s", **fields)


def confstate(hour):
    fields = {"ts": f"2026-03-01T{hour}:00:00Z", "error": "missing confstate information"}
    return zap("warn", "Failed to detect schema version", **fields)


LOGS = {
    "one start": ("started-empty", start(False)),
    "a cut line": ("started-empty", start(False)[:-5]),
    "a first start": ("started-empty", start(False), SERVES, start(True, 20)),
    "newest first": ("started-empty", start(True, 20), start(False)),
    "another member": ("started-empty", start(True), start(False, name="b")),
    "a rejoin": ("joins-empty", start(True), start(False, initial_cluster_state="existing")),
    "lost data": ("data-vanished", start(True), start(False, 20)),
    "no volume": ("data-vanished", start(False), SERVES, start(False, 20)),
    "lost in 3.4": (
        "data-vanished",
        f"{OLD}restarting member 1a in cluster 2b at commit index 9",
        f"{OLD}starting member 1a in cluster 2b",
    ),
    "a new path": ("other-data-dir", start(True), start(False, data_dir="/e")),
    "forced": ("forced-new-cluster", start(True, force_new_cluster=True), SERVES),
    "during an election": ("waited-for-election", ELECTED, slow(11)),
    "after an election": ("slow-request", ELECTED, slow(30)),
    "its error": ("no-leader", slow(error="etcdserver: no leader")),
    "its error in 3.4": (
        "waited-for-election",
        f'{OLD}request "a" with result "error:etcdserver: leader changed" took too long (1s) to execute',
    ),
    "a key is no error": ("slow-request", slow(request="etcdserver: no leader")),
    "a timeout": ("unanswered-request", slow(error="context deadline exceeded")),
    "its size": ("large-read", slow(response="range_response_count:90000 size:700000")),
    "no harmless error": (
        "expired",
        zap("warn", "failed to get hashKV", error="x509: certificate has expired"),
    ),
    "briefly": ("no-confstate", confstate(10), confstate(10)),
    "for hours": ("confstate-bug", confstate(10), confstate(13)),
    "at each start": ("no-confstate", confstate(10), start(True), confstate(13)),
    "the reason comes second": (
        "key-usage",
        "Error: remote error: tls: bad certificate",
        zap("warn", "rejected connection", error="x509: incompatible key usage"),
    ),
    "the kernel": ("out-of-memory", "[ 7.1] etcd invoked oom-killer: order=0"),
    "another victim": (
        "memory-shortage",
        "[ 7.1] java invoked oom-killer: order=0",
        "[ 7.2] Out of memory: Killed process 12 (java)",
    ),
    "a peer is down": (
        "peer-inactive",
        zap("warn", "dropped Raft message as its buffer is full", **{"remote-peer-active": False}),
    ),
    "wrapped by a terminal": ("localhost-advertised", SYNCED[:70], SYNCED[70:140], SYNCED[140:]),
    "fields below the message": (
        "wal-in-use",
        "failed to lock file",
        "{",
        '"error": "file already locked"',
        "}",
    ),
    "an event": (
        "probe-kills",
        "  Warning  Unhealthy  4s  kubelet  Startup probe failed: code 503",
    ),
    "an unknown event": ("unknown", "  Warning  Odd  4s  kubelet  the moon is full"),
    "a bystander": (
        "slow-disk",
        "Mar 01 10:00:00 a sshd[3]: open /x: no such file or directory",
        "Mar 01 10:00:00 a etcd[4]: slow fdatasync",
    ),
    "another port": (
        "apiserver-unreachable",
        "error execution phase check-etcd: dial tcp 10.0.0.1:6443: i/o timeout",
    ),
}


@pytest.mark.parametrize("case", LOGS.values(), ids=LOGS)
def test_the_first_explanation_fits_the_details(case):
    entry, *lines = case
    assert ids(*lines)[0] == entry


def test_a_harmless_line_comes_with_its_condition():
    (message,) = explain(argument=start(False))[1]
    assert "first start" in message["harmless_if"] and "first start" in message["remedy"]
    log = "\n".join((zap("warn", "failed hash kv request"), SERVES, SERVES))
    assert "Harmless if a peer" in CliRunner().invoke(main, ["explain", "-"], log).output
