"""`explain` leads from the log of a program around etcd to the cause, or to the next look."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner

from etcdpilot.catalog import lookup
from etcdpilot.catalog.fitted_advice import programs
from etcdpilot.catalog.log_summary import LogSummary
from etcdpilot.catalog.lookup import all_entries
from etcdpilot.cli.logs import text_of
from etcdpilot.cli.main import main
from etcdpilot.workflows.doctor.member_logs import line_of
from tests.unit.cli.explain_runs import FAILS, SERVES, TIME, explain, ids, zap

REFUSED = "dial tcp 127.0.0.1:2379: connect: connection refused"
K3S = f'Mar 01 10:00:00 a k3s[7]: time="{TIME}" level='
PATRONI = "2026-03-01 10:00:00,120 ERROR: Failed to get list of machines from http://db:2379"
APISIX = (
    "2026/03/01 10:00:00 [error] 4#4: *9 [lua] config_etcd.lua:5: failed to fetch data from etcd: "
)
MILVUS = "[2026/03/01 10:00:00.000 +00:00] [WARN] [sessionutil/session_util.go:5] "
UPDATE = "etcd 10:00:00.12 INFO  ==> Updating member in existing cluster"
TALOS = (
    "         [Running]: Started task etcd (PID 7) for container etcd (2m1s ago)",
    "         [Preparing]: Running pre state (2m4s ago)",
    "         [Waiting]: Waiting for etcd spec (2m5s ago)",
)
LOGS = {
    "kube-apiserver": (
        "refused-locally",
        "crictl logs",
        f"W0301 10:00:00.1  1 logging.go:59] grpc: addrConn.createTransport failed: {REFUSED}",
        "F0301 10:00:20.1  1 instance.go:2] Error creating leases: context deadline exceeded",
    ),
    "kubeadm": (
        "kubeadm-data-exists",
        "lost+found",
        "error execution phase preflight: [preflight] Some fatal errors occurred:",
        "\t[ERROR DirAvailable--var-lib-etcd]: /var/lib/etcd is not empty",
    ),
    "kubeadm join": (
        "kubeadm-check",
        "member list",
        "error execution phase check-etcd: error syncing endpoints with etcd: context deadline exceeded",
    ),
    "kubeadm without certificates": (
        "kubeadm-external-files",
        "Copy",
        "[ERROR ExternalEtcdClientCertificates]: /pki/store.pem doesn't exist",
    ),
    "kube-apiserver, cut off": (
        "storage-connection-closed",
        "--etcd-servers",
        "E0301 10:00:00.1  1 status.go:7] apiserver received an error: error reading from server",
    ),
    "a refused snapshot": (
        "snapshot-refused",
        "receiver's log",
        zap("warn", "failed to send database snapshot", error="unexpected http status Bad Gateway"),
    ),
    "no file locks": (
        "no-fsync",
        "local",
        zap("fatal", "failed to open WAL", error="bad file descriptor"),
    ),
    "a crash in defrag": (
        "maintenance-cut-off",
        "liveness probe",
        zap("warn", "retrying of unary invoker failed", error="transport is closing"),
        "Failed to defragment etcd member[db:2379] (transport is closing)",
    ),
    "two saves": (
        "snapshot-file-gone",
        "one save at a time",
        "Error: could not rename a.db.part to a.db (no such file or directory)",
    ),
    "a bare panic": ("runtime-panic", "stack", "panic: runtime error: index out of range [4]"),
    "a panic with a cause": ("port-taken", "Stop", FAILS, "panic: runtime error: nil pointer"),
    "Talos restarts etcd": (
        "talos-restarts",
        "talosctl logs etcd",
        "[talos] service[etcd](Waiting): Error running Containerd(etcd), going to restart forever",
    ),
    "Talos leaves": (
        "removal-unanswered",
        "may have succeeded",
        "error in reset sequence: failed to leave cluster:",
        "failed to remove member 17: etcdserver: server stopped",
    ),
    "k3s": (
        "other-token",
        "original `token`",
        f'{K3S}warning msg="open /etc/a.yaml: no such file or directory"',
        f'{K3S}fatal msg="bootstrap data already found and encrypted with different token"',
    ),
    "RKE2": (
        "waits-for-etcd",
        "/var/log/pods",
        "INFO[0003] Starting rke2",
        "ERRO[0004] dial tcp 127.0.0.1:6443: connect: connection refused",
        "INFO[0039] Waiting for etcd server to become available",
    ),
    "k0s": ("k0s-join", "9443", "Error: failed to sync etcd config: unexpected status 500"),
    "k0s, cut off": (
        "port-taken",
        "Stop",
        f'time="t" level=info msg={json.dumps(FAILS)[:-4]}>',
    ),
    "Bitnami hangs": (
        "script-stuck",
        "BITNAMI_DEBUG",
        "etcd 10:00:00.12 INFO  ==> Detected data from previous deployments",
    ),
    "Talos before its bootstrap": ("talos-not-joined", "talosctl bootstrap", *TALOS[1:]),
    "Talos without a quorum": (
        "deadline",
        "talosctl logs etcd",
        "EVENTS   [Running]: Health check failed: context deadline exceeded (1m2s ago)",
        *TALOS,
    ),
    "Talos with damaged data": (
        "damaged-wal",
        "talosctl etcd remove-member",
        "10.5.0.2: " + zap("fatal", "discovery failed", error="walpb: crc mismatch"),
    ),
    "Bitnami": ("script-update", "quorum", UPDATE, "Error: context deadline exceeded"),
    "Bitnami's file": ("script-update", "member_id", UPDATE, "Error: bad member ID arg (x)"),
    "a chart": (
        "bootstrapped",
        "etcdpilot repair --pods",
        zap("info", "configuring peer listeners", urls="http://a-0.a-headless.b.svc:2380"),
        zap("fatal", "discovery failed", error="member 1a has already been bootstrapped"),
    ),
    "Patroni on v2": (
        "patroni-v2",
        "`etcd3`",
        f"{PATRONI}/v2: EtcdException('404 page not found')",
    ),
    "Patroni": ("no-route", "firewall", f"{PATRONI}/v3: MaxRetryError(ConnectTimeoutError())"),
    "APISIX": (
        "unresolved",
        "deployment.etcd.host",
        f"{APISIX}has no healthy etcd endpoint available",
        f"{APISIX}store could not be resolved (3: Host not found)",
    ),
    "APISIX in a container": (
        "refused-locally",
        "that container itself",
        f"{APISIX}http://127.0.0.1:2379: connection refused",
    ),
    "Milvus": ("session-lost", "SSD", f'{MILVUS}["session keepalive channel closed"]'),
    "Java": (
        "other-ca",
        "CA",
        "io.grpc.StatusRuntimeException: UNAVAILABLE: io exception",
        "\tat io.grpc.Status.asRuntimeException(Status.java:535)",
        "Caused by: javax.net.ssl.SSLHandshakeException: PKIX path building failed",
    ),
    "Python": (
        "no-user",
        "Log in",
        "grpc._channel._InactiveRpcError: <_InactiveRpcError of RPC that terminated with:",
        '\tdetails = "etcdserver: user name is empty"',
    ),
    "Go": (
        "handshake-timeout",
        "Start the other members",
        zap("warn", "retrying", error="authentication handshake failed: context deadline exceeded"),
        "Error: context deadline exceeded",
    ),
    "only elections": ("campaigning", "half", zap("info", "1a became pre-candidate at term 4")),
    "many leaders": (
        "elected",
        "slow",
        *[zap("info", "a changed leader from a to b at term 5")] * 3,
    ),
    "only traces": ("trace", "slow disk", *[zap("info", "trace[1] transaction")] * 2),
    "only a signal": (
        "stops",
        "liveness",
        SERVES,
        zap("info", "received signal; shutting down", 20),
    ),
    "a unit": (
        "invalid-value",
        "write 250",
        'invalid value "250ms" for ETCD_HEARTBEAT_INTERVAL: x',
    ),
    "a choice": (
        "invalid-value",
        "existing",
        'invalid value "a" for flag -initial-cluster-state: x',
    ),
    "a name": ("unknown-flag", "`data-dir`", "flag provided but not defined: -datadir"),
}


@pytest.mark.parametrize("case", LOGS.values(), ids=LOGS)
def test_the_cause_comes_first_with_advice_for_its_platform(case):
    entry, advice, *lines = case
    first = explain(*lines)[1][0]
    assert first["id"] == entry and advice in first["remedy"]


@pytest.mark.parametrize(
    "lines",
    [
        (UPDATE, "etcd 10:00:01.12 INFO  ==> ** Starting etcd **"),
        ("EVENTS   [Running]: Health check successful (1m2s ago)", *TALOS),
        (
            f'{K3S}info msg="Waiting for etcd server to become available"',
            f'{K3S}info msg="ETCD server is now running"',
        ),
        (
            zap("info", "1a became candidate at term 4"),
            zap("info", "1a elected leader 2b at term 4"),
        ),
    ],
    ids=["Bitnami", "Talos", "k3s", "an election"],
)
def test_a_step_that_has_finished_is_no_fault(lines):
    assert explain(*lines) == (0, [])


def test_a_neighbours_log_without_a_word_about_etcd_is_no_all_clear():
    assert explain(*[f'{K3S}info msg="Waiting for the API server"'] * 2) == (1, [])


def test_no_advice_for_talos_needs_ssh():
    talos = programs()["Talos"]
    assert [x.id for x in all_entries().values() if "--host " in str(talos.advice_for(x))] == []


def test_a_log_of_etcd_alone_does_not_load_the_neighbours(monkeypatch):
    lookup._phrases_by_word.cache_clear()
    lookup._best_match.cache_clear()
    monkeypatch.delattr(lookup, "all_entries")
    lines = ("Started etcd.service.", "etcd.service: Deactivated successfully.", FAILS, SERVES)
    assert {x.entry.id for x in LogSummary(lines).ordered()} == {"port-taken", "serves"}


@pytest.mark.parametrize(
    "text",
    [
        f"{text_of(line_of(FAILS), raw=False)}\n" * 2,
        f"{json.dumps(json.loads(FAILS), indent=2)}\n" * 2,
        json.dumps([json.loads(FAILS) | {"urls": [{"a": 1}]}] * 2, indent=4),
        f"{json.dumps({'MESSAGE': FAILS}, indent=1, separators=(',', ' : '))}\n" * 2,
        json.dumps([json.loads(FAILS)] * 2, indent=2).replace("\n", "\n\x1b[1;39m"),
    ],
    ids=["logs", "jq", "an array", "json-pretty", "jq -C"],
)
def test_a_log_is_read_after_another_tool_has_formatted_it(text):
    assert explain(text)[1] in (
        [each | {"line": n} for each in explain(FAILS, FAILS)[1]] for n in (1, 2)
    )


@pytest.mark.parametrize(
    ("change", "count", "is_cause"),
    [
        ({}, 20, True),
        ({}, 2, False),
        ({"ts": "2026-03-01T08:00:00Z"}, 20, False),
        ({"remote-addr": "10.0.0.9:4"}, 20, False),
        ({"msg": "rejected connection on client endpoint"}, 20, False),
    ],
    ids=["fits", "a probe", "hours before", "another host", "another port"],
)
def test_a_refusal_is_a_cause_only_if_time_and_endpoint_fit(change, count, is_cause):
    fields = {"remote-addr": "10.0.0.2:4", "error": "client didn't provide a certificate"} | change
    refusal = zap("warn", "rejected connection on peer endpoint", **fields)
    peer = zap("warn", "prober detected unhealthy status", error="read tcp 10.0.0.2:2380: EOF")
    assert any(each["follows"] for each in explain(*[refusal] * count, peer)[1]) == is_cause


def test_a_probe_comes_after_a_crash_that_is_over():
    probe = zap("warn", "rejected connection", error="certificate signed by unknown authority")
    assert ids(probe, FAILS, *[SERVES] * 20) == ["port-taken", "other-ca"]


def test_unknown_lines_share_one_block_at_the_end():
    lines = (zap("warn", "odd key /a/b"), zap("warn", "odd key /c"), zap("error", "other"), FAILS)
    cause, rest = CliRunner().invoke(main, ["explain", "-"], "\n".join(lines)).output.split("\n\n")
    assert cause.startswith("failure: the member's port")
    assert rest.splitlines()[1:] == ["   Line 1 and 1 more: odd key /a/b", "   Line 3: other"]


def test_elections_count_only_if_no_restart_explains_them():
    start, elected = "starting an etcd server", "1a elected leader 2b at term 4"
    assert explain(*[zap("info", elected)] * 3)[1]
    assert explain(*[zap("info", start), zap("info", elected)] * 3) == (0, [])


BEGUN = zap("info", "created temporary db file", path="a.db.part")
EARLY = "x509: certificate has expired or is not yet valid: current time 08:00 is before 10:00"


@pytest.mark.parametrize(
    ("first", "lines"),
    [
        (
            "refused-locally",
            [f"rpc error: code = Canceled desc = latest balancer error: {REFUSED}"],
        ),
        ("expired", [f'{K3S}error msg="Get https://127.0.0.1:9345/cacerts: {EARLY}"']),
        ("snapshot-begun", [BEGUN]),
        ("page-fault", ["runtime.sigpanic()", "\ts.go:3 +0x2", "go.etcd.io/bbolt.(*DB).page(...)"]),
    ],
)
def test_a_fault_is_found_beside_harmless_words_and_in_a_bare_stack(first, lines):
    assert ids(*lines)[0] == first


def test_a_snapshot_that_goes_on_is_no_fault():
    assert "snapshot-begun" not in ids(BEGUN, zap("info", "fetching snapshot"))
