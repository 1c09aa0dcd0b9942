"""The evidence of a member is read from its log and its managers without knowing the fault."""

import json
import time
from copy import replace
from datetime import UTC, datetime, timedelta
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.hosts.scripts.script_output import Answers
from etcdpilot.model.reports.member_blocks import rows_of
from etcdpilot.model.reports.starts import ListedFile
from etcdpilot.observing.pods.pod_reports import naming_of
from etcdpilot.observing.starts.log_excerpts import excerpt_of
from etcdpilot.observing.starts.manager_views import block_of
from etcdpilot.observing.starts.recent_logs import present_warnings
from tests.unit.diagnosing.recent_logs import line
from tests.unit.doctor_evidence import NOW
from tests.unit.start_evidence import BEGINS, SERVES, fatal, seen
from tests.unit.tables import cases

USUAL = '{"level":"warn","msg":"a remark at every start"}'


def excerpt(*lines):
    return excerpt_of((each, NOW + timedelta(seconds=n)) for n, each in enumerate(lines))


def texts(lines):
    return [each.text for each in lines]


def journal(*messages, at=None):
    stamp = str(int((at or time.time()) * 1e6))
    return "\n".join(json.dumps({"MESSAGE": x, "__REALTIME_TIMESTAMP": stamp}) for x in messages)


def block(start=None, **said):
    pairs = ((word.replace("_", "-"), value) for word, value in said.items())
    return block_of(Answers(pairs), start or seen(2))


def test_the_first_failure_is_shown_beside_the_latest_one_and_repetitions_are_not():
    loop = (BEGINS, USUAL, fatal("lock 17 is held", "later")) * 20
    log = excerpt(BEGINS, USUAL, SERVES, fatal("the disk sings", "sooner"), *loop)
    assert texts(log.first) == ["sooner: the disk sings"]
    assert texts(log.latest) == ["later: lock 17 is held"]
    assert log.served_at < log.failing_since < log.latest[0].at


def test_a_failure_before_the_member_last_served_is_over():
    log = excerpt(BEGINS, fatal("long ago"), BEGINS, SERVES)
    assert not log.first and not log.latest


def test_neither_a_stack_nor_the_list_of_options_hides_the_error():
    stack = ("goroutine 1 [running]:", *("main.run(0x1)", "\tmain.go:7 +0x1d") * 30)
    assert texts(excerpt(BEGINS, "panic: odd", *stack).latest) == ["panic: odd"]
    usage = ("Usage:", *(f"etcd --option-{'x' * n}" for n in range(30)))
    assert texts(excerpt("no such thing: -z", *usage).latest) == ["no such thing: -z"]


def test_a_request_of_a_client_is_never_quoted():
    slow = '{"level":"warn","msg":"apply request took too long","request":"put:<key:\\"hush\\">"}'
    assert "hush" not in repr(excerpt(BEGINS, slow, fatal("odd")))


def test_a_kubelet_that_does_not_run_is_quoted():
    start = seen(2)
    start = replace(start, location=replace(start.location, manager_unit="kubelet"))
    state = "Id=kubelet.service\nLoadState=loaded\nActiveState=activating\nNRestarts=40"
    log = journal('E0301 10:00:00.1 7 run.go:74] "command failed" err="swap is on"')
    manager = block(start, manager=state, manager_log=log).manager
    assert (manager.name, manager.runs, manager.state) == ("kubelet", False, "crash-looping")
    assert "swap is on" in manager.error.text


def test_a_container_has_its_exit_code_its_restarts_and_its_command():
    state = {"Status": "exited", "ExitCode": 137, "OOMKilled": True}
    container = {"Name": "/db", "State": state, "RestartCount": 4, "Path": "etcd", "Args": ["-h"]}
    found = block(container=json.dumps([container]))
    assert found.process.state == "container db has exited, out of memory"
    assert (found.process.exit_code, found.process.restarts) == (137, 4)
    assert found.command == ("etcd", "-h")


def test_the_newest_changed_file_is_shown_although_the_member_has_served_since():
    now = time.time()
    ages = {"/etc/unit": 9000, "/etc/etcd.conf": 900}
    files = [ListedFile(path, 1, 0, "root", 0o100644, now - age) for path, age in ages.items()]
    files.append(ListedFile("/bin/etcd", 1, 0, "root", 0o100755, now - 120))
    log = journal(BEGINS, SERVES, "panic: nil pointer dereference")
    found = block(seen(2, used_files=tuple(files)), journal=log, boot=str(int(now - 90000)))
    later = datetime.now(UTC)
    assert dict(rows_of(found, later))["Changed"] == (
        "/bin/etcd (2 min ago); /etc/etcd.conf (15 min ago)"
    )
    assert "/etc/unit" in dict(rows_of(found, later, details=True))["Changed"]


def test_the_tail_folds_repetitions_and_reaches_back_to_the_start_of_the_run():
    start = [line(0, f"step {'x' * n} of the start", level="info") for n in range(50)]
    members = [line(0, f"added member {n}", level="info") for n in range(3)]
    waits = [line(0, text) for n in range(400) for text in (f"try {n} timed out", "once more")]
    tail = excerpt(BEGINS, fatal("an earlier run"), BEGINS, *start, *members, *waits).longer
    assert len(tail) == 56 and tail[0].text == "Running:" and "step of" in tail[1].text
    assert [(x.text, x.count) for x in tail[-3:]] == [
        ("added member 2", 1),
        ("try 399 timed out", 400),
        ("once more", 400),
    ]


def test_the_tail_of_a_long_run_has_both_of_its_ends():
    tail = excerpt(BEGINS, *(line(0, "x " * n + "y", level="info") for n in range(400))).longer
    assert len(tail) < 130 and tail[0].text == "Running:" and tail[-1].text.count("x") == 399


@cases(
    "lines, is_shown",
    {
        "it goes on": ([line(ago, "odd") for ago in (12, 7, 2)], True),
        "it is rare, and due": ([line(ago, "odd") for ago in (85, 55, 25)], True),
        "it has ended": ([line(ago, "odd") for ago in (40, 35, 30)], False),
        "one burst": ([line(2, "odd")] * 20, False),
        "it serves since": ([*(line(ago, "odd") for ago in (12, 7, 2)), SERVES], False),
        "plain information": ([line(ago, "odd", level="info") for ago in (12, 7, 2)], False),
        "its peer is down": ([line(ago, "odd", peer="8e9e05c5") for ago in (12, 7, 2)], False),
    },
)
def test_a_warning_is_present_while_it_is_repeated(lines, is_shown):
    warnings = present_warnings(lines, NOW, timedelta(), ["8e9e05c5"])
    assert (texts(warnings.latest) if warnings else []) == (["odd"] if is_shown else [])


def test_a_present_warning_hides_its_secrets():
    lines = [line(ago, "odd", "password=hush") for ago in (12, 7, 2)]
    said = repr(present_warnings(lines, NOW, timedelta(), ()))
    assert "odd" in said and "hush" not in said


def test_a_crash_loop_is_not_over_because_its_newest_run_serves():
    run = (BEGINS, SERVES, fatal("another token", "starting"))
    assert texts(excerpt(*run, *run, BEGINS, SERVES).latest) == ["starting: another token"]


@pytest.mark.parametrize(
    ("spec", "said"),
    [
        (None, "does not exist"),
        ({"selector": {"app": "other"}}, "does not select"),
        ({"selector": {"app": "etcd"}}, "lacks publishNotReadyAddresses"),
        ({"selector": {"app": "etcd"}, "publishNotReadyAddresses": True}, ""),
    ],
)
async def test_the_service_of_a_pod_that_is_not_ready_is_read(spec, said):
    unready = {
        "metadata": {"labels": {"app": "etcd"}},
        "spec": {"subdomain": "peers"},
        "status": {"conditions": [{"type": "Ready", "status": "False"}]},
    }
    api = Mock(get=AsyncMock(return_value=spec and {"spec": spec}))
    naming = await naming_of(api, "apps", [unready])
    assert said in naming and bool(naming) == bool(said)


def test_the_lines_that_our_own_probes_cause_are_no_evidence():
    probe = '{"level":"warn","msg":"rejected connection","server-name":"probe.etcdpilot.invalid"}'
    assert not excerpt(BEGINS, SERVES, probe).latest
