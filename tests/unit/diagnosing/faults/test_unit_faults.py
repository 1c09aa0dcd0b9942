"""What systemd's account of a start means. The lines have the form of systemd 252."""

import json

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.libs.systemd_failures import failure_in
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import BadFile, FileState, ListedFile
from etcdpilot.observing.starts.unit_properties import journal_report, unit_report
from tests.unit.start_evidence import BEGINS, LINES, SERVES, STOPS, fatal, one_down, seen

RESULTS = "protocol timeout exit-code signal core-dump watchdog exec-condition oom-kill start-limit-hit resources"
TIMEOUT = "etcd.service: start operation timed out. Terminating."
KILLED = "etcd.service: Main process exited, code=killed, status=9/KILL"
ELECTIONS = ['{"level":"info","msg":"2 is starting a new election at term 2"}'] * 3


def unit(text="", path="/lib/systemd/system/etcd.service", **shown):
    shown = {"Id": "etcd.service", "Result": "success"} | shown
    lines = "\n".join(f"{name}={value}" for name, value in shown.items())
    return unit_report(answers(f"unit\0{lines}\0part\0{path}\0text\0[Service]\n{text}\0".encode()))


def first(*lines, **changes):
    return diagnose(one_down(seen(2, *lines, **changes)))[0]


def test_each_documented_result_and_status_has_a_row_of_its_own():
    for result in RESULTS.split():
        assert failure_in([f"Result={result}"])[0].name == result
    statuses = set(range(200, 246)) - {223, 234}  # these are not assigned
    rows = {failure_in([f"ExecMainStatus={each}"])[0].name for each in statuses}
    assert len(rows) == len(statuses)


@pytest.mark.parametrize("result", RESULTS.split())
def test_a_crash_loop_without_a_log_is_never_called_stopped(result):
    assert first(unit=unit(Result=result, NRestarts=5)).rule == "CLU-037"


def test_a_timeout_is_the_cause_unless_the_member_waited_for_a_quorum():
    (edit,) = first(TIMEOUT, STOPS, unit=unit()).facts.edits
    assert edit.path.startswith("/etc/systemd/system/etcd.service.d/") and not edit.is_guess
    assert edit.after == "[Service]\nTimeoutStartSec=infinity\n"
    assert first(*ELECTIONS, TIMEOUT, unit=unit(Result="timeout")).rule == "CLU-004"


@pytest.mark.parametrize(
    ("line", "directive"),
    [
        ("etcd.service: Failed with result 'oom-kill'.", "MemoryMax=4M"),
        (KILLED, "MemoryLimit=4M"),
        ("fatal error: newosproc", "TasksMax=3"),
        ("etcd.service: Watchdog timeout (limit 3s)!", "WatchdogSec=3"),
    ],
)
def test_a_limit_is_named_and_lifted_in_its_own_file(line, directive):
    finding = first(line, unit=unit(f"{directive}\nUser=etcd\n", "/etc/a.conf"))
    (edit,) = finding.facts.edits
    assert directive in finding.what and edit.path == "/etc/a.conf"
    assert directive not in edit.after and edit.after.endswith("\nUser=etcd\n")


def test_a_member_that_was_killed_once_is_started():
    assert first(SERVES, KILLED, unit=unit(Result="signal")).rule == "CLU-004"


def test_a_run_that_waits_for_a_quorum_cancels_an_older_crash_but_not_lost_data():
    assert first(LINES["CLU-034"], BEGINS, *ELECTIONS, runs=True).rule == "CLU-004"
    assert first(LINES["DATA-001"], BEGINS, *ELECTIONS, runs=True).rule == "DATA-001"


def test_an_empty_ca_is_named_although_etcd_runs():
    empty = BadFile("peer-trusted-ca-file", "/pki/ca.crt", FileState.EMPTY)
    assert "/pki/ca.crt is empty" in first(*ELECTIONS, runs=True, bad_files=(empty,)).what


def test_the_priority_marks_a_fatal_line_in_the_invocation_after_a_stop():
    entries = (
        {"MESSAGE": STOPS, "_SYSTEMD_INVOCATION_ID": "a"},
        {"MESSAGE": [*b"new\x1b"], "_SYSTEMD_INVOCATION_ID": "b", "PACKAGE": "p", "PRIORITY": "2"},
    )
    text = "\n".join(json.dumps({"__REALTIME_TIMESTAMP": "1", **each}) for each in entries)
    assert first(log=Known(journal_report(f'cut"}}\n{text}'))).why == "Its log says: p: new?"


def test_an_unknown_panic_is_blamed_on_a_skipped_release():
    lines = ('{"msg":"starting an etcd server","etcd-version":"3.7.5"}', LINES["CLU-038"])
    assert first(*lines, data={"version": "3.4"}).rule == "DATA-019"
    assert first(*lines, data={"version": "3.6"}).rule == "CLU-038"
    assert first(*lines, data={"version": "3.0"}).rule == "CLU-038"


def test_a_member_without_options_is_not_told_to_change_permissions():
    assert first(fatal("mkdir default.etcd: permission denied")).rule == "CLU-035"


@pytest.mark.parametrize(("path", "is_guess"), [("/var/lib/etcd/", False), ("/var/lib/et", True)])
def test_a_new_owner_of_a_working_directory_beside_the_data_is_a_guess(path, is_guess):
    barrier = ListedFile(path, 0, 0, "root", 0o40700, 0)
    denied = BadFile("WorkingDirectory", path, FileState.DENIED, barrier)
    finding = first(unit=unit(Result="exit-code", ExecMainStatus=200), bad_files=(denied,))
    (edit,) = finding.facts.edits
    assert edit.is_guess is is_guess
