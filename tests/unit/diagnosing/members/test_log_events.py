"""`doctor` reports the last hour, and names a line as a cause only if it can be one."""

import os
from datetime import UTC, datetime, timedelta

import pytest

from etcdpilot.catalog.log_summary import LogSummary
from etcdpilot.console.findings.diagnosis_json import diagnosis_document
from etcdpilot.console.findings.diagnosis_output import diagnosis_text
from etcdpilot.diagnosing.members.log_findings import course_of
from etcdpilot.diagnosing.rules import diagnose, diagnosis_of
from etcdpilot.drivers.log_readers import HostLog
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts.etcd_search import OWN_KILL
from etcdpilot.hosts.scripts.uninstall import END_OF_LOG, FREE
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import Consumer, Elections, Histogram
from etcdpilot.model.reports.logs import RecentLog
from etcdpilot.model.state.installed import LogSource
from etcdpilot.observing.installed.unmanaged import stray_data_advice
from etcdpilot.observing.starts.recent_logs import events_in
from etcdpilot.workflows.doctor.last_hour import FEW_LINES, read_recent, with_repetitions_confirmed
from tests.unit.diagnosing.recent_logs import line, log
from tests.unit.doctor_evidence import MIB, NOW, cluster_evidence, dead, member, slow
from tests.unit.start_evidence import all_down

STALL, SERVES = "slow fdatasync", "ready to serve client requests"
EXPIRED = "x509: certificate has expired"


def found_in(*logs):
    return diagnose(cluster_evidence(logs=logs))


def refusals(caller, *, port="", ago=5, count=20, error=EXPIRED):
    return [line(ago, f"rejected connection{port}", error, remote=f"{caller}:4711")] * count


def test_a_fault_is_over_only_if_it_is_over_on_all_members():
    evidence = cluster_evidence(logs=(log(1, line(600, STALL)), log(3, line(1, STALL))))
    events = sorted(evidence.events, key=lambda each: each.member)
    assert "It is over" in course_of(events[:1]) and "It is over" not in course_of(events)


def test_one_stall_is_a_warning_with_its_time_and_its_members():
    (found,) = found_in(log(1, line(600, STALL)), log(3, line(598, STALL)))
    assert (found.rule, found.severity, found.where) == ("DISK-002", Severity.WARNING, "m1 and m3")
    assert f"2 lines, {(NOW - timedelta(minutes=10)).astimezone():%F %T}" in found.why
    assert "It is over. It hit 2 members at once." in found.why


@pytest.mark.parametrize(
    ("ages", "severities"),
    [((4000,), []), ((900, 890, 880), ["warning"]), ((900, 600, 300), ["error"])],
)
def test_what_is_over_is_an_error_only_if_it_keeps_returning(ages, severities):
    found = found_in(log(1, *(line(each, STALL) for each in ages)))
    assert [each.severity.value for each in found] == severities


@pytest.mark.parametrize(("ago", "count"), [(300, 1), (4000, 0)])
def test_a_panic_has_the_time_of_the_line_before_it(ago, count):
    lines = line(ago, SERVES, level="info"), "fatal error: runtime: out of memory"
    found = found_in(log(2, *lines, line(200, SERVES, level="info")))
    assert ["crashed" in each.what for each in found] == [True] * count


def test_times_are_corrected_by_the_clock_of_the_host():
    (event,) = events_in("m1", [line(7205, STALL)], NOW, timedelta(hours=-2))
    assert (event.is_over, event.last) == (False, NOW - timedelta(seconds=5))


def test_a_corrected_mistake_is_listed_but_is_no_finding():
    failure = line(90, "listen tcp 10.0.0.11:2380: bind: address already in use", level="fatal")
    logs = (log(1, failure, line(60, SERVES, level="info")),)
    diagnosis = diagnosis_of(cluster_evidence(logs=logs))
    (event,) = diagnosis_document(diagnosis)["last_hour"]
    assert not diagnosis.findings and (event["entry"], event["is_over"]) == ("port-taken", True)
    assert "last hour:\n  m1: " in diagnosis_text(diagnosis)
    assert "etcdpilot explain MESSAGE" in diagnosis_text(diagnosis)


@pytest.mark.parametrize(
    ("caller", "count", "expected"),
    [("10.0.0.99", 10, ["CONS-012"]), ("10.0.0.99", 9, []), ("10.0.0.11", 10, [])],
)
def test_a_client_whose_handshakes_fail_is_named(caller, count, expected):
    found = found_in(log(2, *refusals(caller, count=count)))
    assert [each.rule for each in found] == expected
    assert all(f"{caller}: a certificate has expired" in each.what for each in found)


@pytest.mark.parametrize(
    ("port", "ago", "is_cause"), [("peer", 5, True), ("peer", 600, False), ("client", 5, False)]
)
def test_only_present_refusals_of_peers_explain_an_outage(port, ago, is_cause):
    lines = refusals("127.0.0.1", port=f" on {port} endpoint", ago=ago)
    first, *rest = diagnose(all_down(logs=(log(1, *lines), log(2, *lines))))
    assert (first.rule == "CLU-072") == is_cause == any(each.cause for each in rest)


@pytest.mark.parametrize(("started_ago", "rules"), [(9000, ["CLU-072"]), (605, [])])
def test_a_lost_peer_is_reported_unless_a_restart_explains_it(started_ago, rules):
    lost = line(600, "prober detected unhealthy status", "dial tcp 10.0.0.12:2380: i/o timeout")
    second = member(2, metrics={"started": NOW.timestamp() - started_ago})
    found = diagnose(cluster_evidence(second, logs=(log(1, *[lost] * 10),)))
    assert [each.rule for each in found] == rules


@pytest.mark.parametrize("caller", ["10.0.0.99", "10.0.0.12"])
def test_refusals_do_not_explain_a_member_that_logs_nothing(caller):
    logs = log(1, *refusals(caller, port=" on peer endpoint")), log(2), log(3)
    first, *_ = diagnose(cluster_evidence(dead(3), logs=logs))
    assert (first.rule, first.cause) == ("CLU-004", None)


@pytest.mark.parametrize(
    "text",
    [
        "E | etcdserver: invalid authentication request to user slow fdatasync was issued",
        "N | auth: Role panic: no space left on device is created",
    ],
)
def test_a_name_that_a_client_has_chosen_is_no_event(text):
    events = log(1, f"{NOW.astimezone():%F %T}.000000 {text}").events
    assert not {"slow-disk", "disk-full"} & {each.entry for each in events}


@pytest.mark.parametrize(("ago", "is_cause"), [(600, True), (2000, False)])
def test_an_election_follows_from_a_stall_only_at_its_time(ago, is_cause):
    elections = Elections((f"{NOW - timedelta(seconds=ago):%F %T} UTC",))
    members = (member(each, metrics={"leader_changes": 2}) for each in (1, 2, 3))
    logs = (log(1, line(601, STALL)),)
    _, election = diagnose(cluster_evidence(*members, logs=logs, elections=elections))
    assert (election.rule, bool(election.cause)) == ("CLU-012", is_cause)


def test_without_logs_the_metrics_show_one_stall():
    syncs = Histogram(((0.001, 9999), (1.024, 9999), (8.192, 10000)))
    second = member(2, metrics={"wal_fsync": syncs, "started": NOW.timestamp() - 900})
    (found,) = diagnose(cluster_evidence(second))
    assert (found.rule, found.severity) == ("DISK-002", Severity.WARNING)


def test_a_raft_log_that_fills_the_memory_is_named():
    sizes = {"process_resident_memory_bytes": 1000, "etcd_mvcc_db_total_size_in_bytes": 50}
    totals = tuple((name, each * MIB) for name, each in sizes.items())
    (found,) = diagnose(cluster_evidence(member(2, metrics={"totals": totals})))
    assert "20 times its database" in found.what and "snapshot-count" in found.why


def test_equal_findings_are_shown_once():
    members = (member(each, metrics={"wal_fsync": slow(0.064)}) for each in (1, 2, 3))
    diagnosis = diagnosis_of(cluster_evidence(*members))
    assert len(diagnosis.findings) == 3
    assert diagnosis_text(diagnosis).count("The disk is slow") == 1


def test_reminders_wait_during_an_outage():
    reminder = (Finding.warning("BAK-003", "cluster", "No schedule is installed."),)
    for members, is_shown in (((), True), ((dead(1), dead(2)), False)):
        text = diagnosis_text(diagnosis_of(cluster_evidence(*members, findings=reminder)))
        assert ("No schedule" in text) == is_shown and "BAK-003" in text


@pytest.mark.parametrize("deep", [False, True])
async def test_a_busy_log_is_read_whole_on_request_and_is_otherwise_a_gap(tmp_path, deep):
    now = datetime.now(UTC)
    noise = [line(9, "apply request took too long", now=now)] * FEW_LINES
    (file := tmp_path / "log").write_text("\n".join([line(90, STALL, now=now), *noise, ""]))
    reader = HostLog(LocalMachine().run, LogSource(file=str(file)), "")
    recent = await read_recent("m1", reader, 0, deep=deep)
    assert any(each.entry == "slow-disk" for each in recent.events) == deep != bool(recent.gap)


def test_data_without_a_service_is_named(tmp_path):
    (wal := tmp_path / "home/ann/default.etcd/member/wal").mkdir(parents=True)
    assert not stray_data_advice(LocalMachine(str(tmp_path)))
    (wal / "0.wal").touch()
    check, _ = stray_data_advice(LocalMachine(str(tmp_path))).commands
    assert check.words == ("ls", "-l", "/home/ann/default.etcd/member/wal")


def test_a_kill_that_etcdpilot_has_announced_is_no_crash():
    at = f"{NOW.timestamp() - 60:.6f} h1"
    killed = [
        f"{at} systemd[1]: etcd.service: Main process exited, code=killed, status=9/KILL",
        f"{at} systemd[1]: etcd.service: Failed with result 'signal'.",
    ]
    assert any(each.ends_process for each in events_in("m1", killed, NOW))
    assert not events_in("m1", [f"{at} logger[9]: {OWN_KILL}", *killed], NOW)


@pytest.mark.parametrize(("age", "entries"), [(60, ["unknown-flag"]), (7200, [])])
async def test_lines_without_a_time_have_that_of_their_file(tmp_path, age, entries):
    file, now = tmp_path / "etcd.log", datetime.now(UTC)
    file.write_text(
        '{"level":"info","ts":"2020-01-01T00:00:00Z","msg":"closed etcd server"}\nflag provided but not defined: -nam\nUsage:\n'
    )
    os.utime(file, (now.timestamp() - age,) * 2)
    text = await HostLog(LocalMachine().run, LogSource(file=str(file)), "").recent(50)
    assert [each.entry for each in events_in("m1", text.splitlines(), now)] == entries


def test_the_log_of_a_destroyed_cluster_says_nothing_about_the_next_one():
    assert f"'MESSAGE={END_OF_LOG}'" in FREE
    end = f"{NOW.timestamp() - 60:.6f} h1 logger[9]: {END_OF_LOG}"
    (event,) = events_in("m1", [line(90, STALL), end, line(30, STALL)], NOW)
    assert event.count == 1 and event.first == event.last


def test_an_unknown_peer_counts_only_while_the_member_is_not_stopping():
    unknown = "failed to find remote peer in cluster"
    stop = [line(40, "closing etcd server", level="info"), *[line(39, unknown)] * 15]
    assert not [each for each in events_in("m1", stop, NOW) if each.entry == "stranger"]
    again = [line(30, "starting an etcd server", level="info"), *[line(9, unknown)] * 2]
    assert [x.count for x in events_in("m1", stop + again, NOW) if x.entry == "stranger"] == [2]


@pytest.mark.parametrize(("host", "count"), [("h1", 0), ("h2", 1)])
def test_explain_ignores_the_unknown_peers_only_of_the_member_that_stops(host, count):
    lines = [
        "Jan 02 10:00:00 h1 etcd[7]: received terminated signal, shutting down...",
        f"Jan 02 10:00:01 {host} etcd[7]: failed to find member 8e9e05c52164694d in cluster cdf8",
    ]
    assert LogSummary(lines).count_of("stranger") == count


@pytest.mark.parametrize(
    ("ago", "started_ago", "is_error"), [(5, 9000, True), (30, 9000, False), (5, 20, False)]
)
def test_a_failing_call_of_a_peer_is_an_error_only_while_it_repeats(ago, started_ago, is_error):
    lost = line(ago, "prober detected unhealthy status", "dial tcp 10.0.0.12:2380: i/o timeout")
    second = member(2, metrics={"started": NOW.timestamp() - started_ago})
    found = diagnose(cluster_evidence(second, logs=(log(1, *[lost] * 10),)))
    errors = [(each.rule, each.where) for each in found if each.severity.is_bad]
    assert errors == [("CLU-085", "m1")] * is_error


@pytest.mark.parametrize(
    ("endpoint", "ago", "rules"),
    [("10.0.0.12", 5, ["CONS-019"]), ("10.0.0.12", 600, ["CONS-012"]), ("other", 5, ["CONS-012"])],
)
def test_a_consumer_of_this_cluster_that_is_refused_now_is_an_error(endpoint, ago, rules):
    patroni = Consumer("Patroni", "m1", "/etc/patroni.yml", (f"https://{endpoint}:2379",))
    lines = refusals("10.0.0.11", port=" on client endpoint", ago=ago)
    found = diagnose(cluster_evidence(consumers=(patroni,), logs=(log(2, *lines),)))
    assert [each.rule for each in found if each.rule != "CONS-001"] == rules


@pytest.mark.parametrize("goes_on", [False, True])
async def test_a_fault_that_was_corrected_a_moment_ago_does_not_repeat_now(tmp_path, goes_on):
    def lost(ago):
        error = "dial tcp 10.0.0.12:2380: i/o timeout"
        return line(ago, "prober detected unhealthy status", error, now=datetime.now(UTC)) + "\n"

    (file := tmp_path / "log").write_text(lost(11) * 10)
    reader = HostLog(LocalMachine().run, LogSource(file=str(file)), "")
    events = events_in(
        "m1", file.read_text().splitlines(), datetime.now(UTC) - timedelta(seconds=9)
    )
    if goes_on:
        file.write_text(file.read_text() + lost(0))
    members = (member(each, metrics={"started": 1}) for each in (1, 2, 3))
    evidence = cluster_evidence(*members)
    recent = await with_repetitions_confirmed(RecentLog("m1", events), reader, 0, evidence)
    assert [each.repeats_now for each in recent.events] == [goes_on]
