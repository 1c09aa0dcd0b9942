"""A finding says no more than was observed."""

import json
from copy import replace
from datetime import timedelta
from itertools import permutations

import pytest

from etcdpilot.diagnosing.members.log_findings import deserves_finding
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.advice import Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.reachability import OpenConnections
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.spec.embedded_etcd import K0s, K3s
from etcdpilot.model.state.member_state import Port, Signs
from etcdpilot.workflows.doctor.examinations import has_met_restart, with_starts
from tests.unit.diagnosing import sound_members
from tests.unit.diagnosing.failed_probes import LATE, invented_causes
from tests.unit.diagnosing.recent_logs import log
from tests.unit.diagnosing.sound_members import start_of
from tests.unit.doctor_evidence import (
    NO_LEADER,
    NOW,
    cluster_evidence,
    cut_off,
    dead,
    entry,
    member,
    with_signs,
)
from tests.unit.start_evidence import EMPTY, LINES, SERVES, STOPS, all_down, fatal, one_down, seen

ASKED = NOW - timedelta(seconds=3)
FROZEN = {"runs": True, "resume": ("kill", "-KILL", "9")}
NOBODY = fatal("cannot fetch cluster info from peer urls: could not retrieve cluster information")


def mute(number, client=Port.HANGS, peer=Port.RESPONDS):
    return replace(dead(number, LATE), signs=Signs(client_port=client, peer_port=peer))


def only(*members, **changes):
    entries = Known(tuple(each.entry for each in members))
    return with_signs(ClusterEvidence("c1", NOW, members, entries, **changes))


def statements(evidence):
    return " ".join(f"{x.what} {x.why}" for x in diagnose(evidence) if x.severity.is_bad)


def restored():
    start = seen(2, LINES["DATA-016"])
    return replace(start, files=(replace(start.files[0], changed=1000.0),))


SITUATIONS = {
    "sound": cluster_evidence(),
    "stopped": one_down(seen(2, SERVES, STOPS)),
    "all stopped": all_down(*(seen(n, SERVES, STOPS) for n in (1, 2, 3))),
    "its port is free again": one_down(seen(2, LINES["CLU-034"], listeners=())),
    "its data was put back": one_down(restored()),
    "a clock is ahead": cluster_evidence(member(2, clock=Known(90.0))),
    "a full server listens": cluster_evidence(
        mute(2),
        starts=(seen(2, data={"is_full": True}, runs=True, listeners=(("*:2379", "k3s"),)),),
        shown_manager=K3s(),
    ),
}


@pytest.mark.parametrize("situation", SITUATIONS)
def test_a_failed_probe_adds_no_cause(situation):
    assert list(invented_causes(SITUATIONS[situation])) == []


@pytest.mark.parametrize("is_frozen", [False, True])
def test_a_failed_probe_makes_no_cause_of_a_harmless_option(tmp_path, is_frozen):
    balanced = {"advertise-client-urls": "https://etcd.example:443"}
    hosts = tuple(sound_members.member(tmp_path, n, balanced if n == 2 else {}) for n in (1, 2, 3))
    second, start = dead(2), start_of(hosts[1], SERVES, STOPS)
    if is_frozen:
        second, start = mute(2, peer=Port.HANGS), start_of(hosts[1], SERVES, **FROZEN)
    evidence = cluster_evidence(second, installed=hosts, starts=(start,))
    assert list(invented_causes(evidence)) == []
    for order in permutations(hosts):
        assert statements(replace(evidence, installed=order)) == statements(evidence)


@pytest.mark.parametrize("port", [Port.HANGS, Port.NO_CONNECTION])
def test_a_frozen_member_is_only_called_suspended(port):
    evidence = cluster_evidence(
        mute(2, port, port), reached=True, starts=(seen(2, SERVES, **FROZEN),)
    )
    (finding,) = diagnose(evidence)
    assert "suspended" in finding.what


@pytest.mark.parametrize("size", [1, 3])
def test_members_with_too_many_clients_are_not_said_to_lack_a_leader(size):
    numbers, full = range(1, size + 1), OpenConnections(900, 1024, "10.0.0.99", 880)
    evidence = only(*map(mute, numbers))
    counted = with_starts(evidence, tuple(seen(n, runs=True, connections=full) for n in numbers))
    assert diagnose(counted)[0].rule == "HOST-002" and "leader" not in statements(counted)
    assert "no leader" not in statements(evidence) and "leaderless" not in statements(evidence)


def test_a_leader_whose_reads_time_out_is_not_said_to_have_none():
    assert "no leader" not in statements(
        cluster_evidence(*(member(n, read=LATE) for n in (1, 2, 3)))
    )


def test_a_start_between_two_probes_is_named_and_causes_a_second_look():
    evidence = one_down(seen(2, SERVES, runs=True, started=NOW.timestamp()), asked_at=ASKED)
    assert has_met_restart(evidence) and "during this look" in statements(evidence)
    assert not has_met_restart(replace(evidence, asked_at=NOW + timedelta(minutes=1)))


def test_a_lost_connection_to_an_earlier_process_is_no_partition():
    young = member(2, metrics={"started": NOW.timestamp()})
    evidence = cluster_evidence(cut_off(2, number=1), young, asked_at=ASKED)
    assert has_met_restart(evidence) and not diagnose(evidence)


def test_an_answer_outranks_the_failure_of_an_earlier_process():
    start = seen(2, LINES["CLU-036"], runs=True, started=NOW.timestamp() - 600)
    evidence = cluster_evidence(member(2, read=NO_LEADER), starts=(start,), asked_at=ASKED)
    assert [each.rule for each in diagnose(evidence)] == ["CLU-026"]


def test_the_death_of_a_leader_explains_one_election():
    metrics = {"leader_changes": 2, "started": NOW.timestamp() - 60, "connected": (("1", False),)}
    evidence = cluster_evidence(dead(1), *(member(n, metrics=metrics) for n in (2, 3)))
    assert [each.rule for each in diagnose(evidence)] == ["CLU-004"]


@pytest.mark.parametrize("first", [member(1, read=NO_LEADER, status={"leader": 0}), mute(1)])
def test_a_failed_join_of_k0s_keeps_the_recovery_and_forbids_the_restart(first):
    joiner = dead(2, entry=entry(2, name="", client_urls=()))
    start = seen(2, NOBODY, data=EMPTY, runs=True, listeners=())
    findings = diagnose(only(first, joiner, starts=(start,), shown_manager=K0s()))
    advice = Remedy(*(each.remedy for each in findings))
    assert "peerAddress" in str(findings[0].remedy) and "Do not restart" in str(findings[0].remedy)
    assert "repair --rebuild" in str(advice) and "start it" not in str(advice).lower()
    assert "member list from none" not in findings[0].what and not advice.edits


def test_the_ca_of_one_named_host_accuses_no_other(tmp_path):
    foreign = Finding.error("TLS-010", "m1 https://10.0.0.11:2379", "Not trusted.", "", "Renew it.")
    evidence = all_down(installed=(sound_members.member(tmp_path, 2),), findings=(foreign,))
    assert [each.where for each in diagnose(evidence) if each.rule == "TLS-010"] == ["m2"]


def test_a_host_name_in_a_listener_gets_its_file_and_a_correction(tmp_path):
    named = {
        name: urls.replace("10.0.0.12", "node2") for name, urls in sound_members.sound(2).items()
    }
    host = sound_members.member(tmp_path, 2, named)
    start = start_of(host, fatal("expected IP in URL for binding (https://node2:2380)"))
    first, *_ = diagnose(all_down(start, installed=(host,)))
    assert "/etc/default/etcd" in str(first.remedy) and first.facts.edits


@pytest.mark.parametrize("runs", [False, None, True])
def test_the_name_of_a_stopped_container_is_no_fault_of_dns(tmp_path, runs):
    host = replace(
        sound_members.member(tmp_path, 2), manager=Engine("m2", aliases=frozenset({"m2"}))
    )
    error = "dial tcp: lookup m2 on 127.0.0.11:53: no such host"
    fields = {"level": "warn", "ts": NOW.isoformat(), "msg": "prober detected unhealthy status"}
    (event,) = log(1, *[json.dumps(fields | {"error": error})] * 10).events
    evidence = one_down(start_of(host, SERVES, runs=runs), installed=(host,))
    assert deserves_finding(event, evidence) == bool(runs)


def test_a_kill_behind_a_wrapper_proves_no_failed_start(tmp_path):
    host = sound_members.member(tmp_path, 2)
    killed = "etcd.service: Main process exited, code=exited, status=137/n/a"
    first, *_ = diagnose(one_down(start_of(host, SERVES, killed, runs=False), installed=(host,)))
    assert first.what.startswith("The member crashed")
