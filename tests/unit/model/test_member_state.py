"""The state of a member follows from what was seen of it, and the quorum from the states."""

from copy import replace
from itertools import combinations_with_replacement

import pytest

from etcdpilot.console.findings.status_output import quorum_text
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.etcd.answers import Header, MemberEntry, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import PlannedStep
from etcdpilot.model.reports.evidence import MemberEvidence, MemberMetrics
from etcdpilot.model.reports.handshakes import Handshake, HandshakeOutcome
from etcdpilot.model.spec.cluster_spec import ClientAccess, Roster, RosterEntry
from etcdpilot.model.spec.external_cluster import external_cluster
from etcdpilot.model.state.member_state import DoesNotRead, Port, Signs, Standing, standings
from etcdpilot.model.state.membership import Membership, MemberState, Quorum
from etcdpilot.model.state.observation import EtcdObservation, LoginRefused
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.member_steps import AddLearner, RemoveMember
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.signs import first_inquiry, with_own_signs, with_reports
from etcdpilot.planning.checks.proof import step_quorum_refusal
from tests.unit.doctor_evidence import cluster_evidence

ANSWER = MemberStatus(Header(1, 1, 1, 1), "3.5.30", 1, 1, 1, 1, 1, 1, False, ())
READS = Signs(answer=ANSWER, reads=True)
LEADERLESS = Signs(answer=replace(ANSWER, leader=0))
CLOSED = Signs(client_port=Port.REFUSES, peer_port=Port.REFUSES)
DROPPED = Signs(client_port=Port.NO_CONNECTION, peer_port=Port.NO_CONNECTION)
WAITING = Signs(client_port=Port.HANGS, peer_port=Port.RESPONDS)
CASES = {
    "both ports are closed": (CLOSED, READS, Standing.DOWN),
    "its host has no process": (replace(WAITING, has_process=False), READS, Standing.DOWN),
    "its host has a process": (replace(CLOSED, has_process=True), READS, Standing.SILENT),
    "a firewall refuses us": (replace(CLOSED, is_connected=True), READS, Standing.HIDDEN),
    "a firewall drops us": (replace(DROPPED, is_connected=True), READS, Standing.HIDDEN),
    "its machine is off": (replace(DROPPED, is_connected=False), READS, Standing.SILENT),
    "only its peer port is open": (
        replace(CLOSED, peer_port=Port.RESPONDS),
        READS,
        Standing.SILENT,
    ),
    "it is suspended": (
        Signs(client_port=Port.HANGS, peer_port=Port.HANGS, is_connected=True),
        READS,
        Standing.SILENT,
    ),
    "it survives alone": (LEADERLESS, CLOSED, Standing.NO_LEADER),
    "it still names its leader": (Signs(answer=ANSWER), CLOSED, Standing.NO_LEADER),
    "it was restarted alone": (WAITING, CLOSED, Standing.NO_LEADER),
    "no login works without a leader": (Signs(has_leader=False), CLOSED, Standing.NO_LEADER),
    "it has not joined yet": (
        replace(WAITING, never_started=True, has_process=True),
        CLOSED,
        Standing.NO_LEADER,
    ),
    "its disk hangs": (Signs(answer=ANSWER), READS, Standing.STALLED),
    "the password is wrong": (
        Signs(refuses_login=True, reads=True),
        CLOSED,
        Standing.REFUSES_LOGIN,
    ),
    "it denies its status, and answers no read": (
        Signs(refuses_login=True),
        CLOSED,
        Standing.UNSEEN,
    ),
    "a partition has just begun": (
        replace(DROPPED, is_connected=True),
        LEADERLESS,
        Standing.UNSEEN,
    ),
    "our certificate is wrong": (
        Signs(refuses_tls=True, client_port=Port.RESPONDS),
        DROPPED,
        Standing.UNSEEN,
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_a_member_is_down_only_if_it_is_known_not_to_run(case):
    signs, others, expected = CASES[case]
    assert standings({"a": signs, "b": others, "c": others})["a"] is expected


def test_closed_ports_prove_nothing_behind_a_forwarded_port():
    members = {"a": READS, "b": CLOSED, "c": replace(CLOSED, is_connected=False)}
    found = standings(members, is_indirect=True)
    assert (found["b"], found["c"]) == (Standing.UNSEEN, Standing.DOWN)


def test_a_linearizable_read_proves_the_quorum_whatever_can_be_reached():
    found = standings({"a": READS, "b": DROPPED, "c": CLOSED})
    quorum = Quorum.of(found.values(), proven=True)
    assert quorum.holds and quorum.tolerance == 0
    assert quorum.counted == "at least 2 of 3 voters work"


def test_no_quorum_holds_without_a_read_of_a_voter():
    learner = Signs(answer=replace(ANSWER, is_learner=True), reads=True, is_voter=False)
    kinds = {x for signs, others, _ in CASES.values() for x in (signs, others)} | {learner}
    for three in combinations_with_replacement(kinds, 3):
        found = standings(dict(zip("abc", three, strict=True)))
        voters = [found[name] for name, each in zip("abc", three, strict=True) if each.is_voter]
        is_proven = any(each.proves_quorum for each in three)
        assert is_proven or not Quorum.of(voters, proven=is_proven).holds, three


def test_members_that_were_not_reached_are_not_said_to_lack_a_leader():
    cut_off = replace(DROPPED, is_connected=True)
    found = standings({"a": LEADERLESS, "b": cut_off, "c": cut_off})
    said = quorum_text(Quorum.of(found.values(), proven=False))
    assert said == "no quorum is seen from here (1 of 3 voters up but leaderless, 2 needed)"


def refusal_of(step, **unusable):
    states = {"a": MemberState.VOTING} | dict.fromkeys(unusable, MemberState.DOWN)
    before = replace(Membership.from_states(states), standings=(*unusable.items(),), is_proven=True)
    wanted = external_cluster("old", ClientAccess(("http://10.0.0.1:2379",)))
    return step_quorum_refusal(PlannedStep(step, before, step.after(before)), wanted)


def test_a_plan_does_not_count_on_members_that_it_cannot_ask():
    for step in (RemoveMember("c", "c", because=""), AddLearner("d", ("http://d:2380",))):
        refusal = refusal_of(step, b=Standing.HIDDEN, c=Standing.HIDDEN)
        assert "b and c cannot be reached directly" in refusal.what
        assert "The cluster has a quorum" in refusal.why


def test_a_failed_member_is_removed_only_if_the_others_have_a_quorum():
    step = RemoveMember("c", "c", because="")
    assert refusal_of(step, b=Standing.HIDDEN, c=Standing.DOWN) is None
    assert refusal_of(RemoveMember("a", "a", because=""), b=Standing.HIDDEN, c=Standing.DOWN)


@pytest.mark.parametrize(
    ("outcome", "rule"),
    [
        (HandshakeOutcome.TIMEOUT, "CLU-003"),
        (HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY, "CLU-022"),
    ],
)
def test_a_late_refusal_of_our_certificate_is_not_taken_for_a_lost_quorum(outcome, rule) -> None:
    url, late = "https://10.0.0.11:2379", Unknown("no connection", kind=NoAnswer.HANGING)
    met = Handshake(url, outcome)
    asked = MemberEvidence(url, url, status=late, handshake=met, signs=WAITING)
    evidence = replace(cluster_evidence(), members=(with_own_signs(asked),), entries=late)
    assert diagnose(evidence)[0].rule == rule


@pytest.mark.parametrize(
    ("signs", "commands"), [(replace(WAITING, is_connected=True), 0), (CLOSED, 1)]
)
def test_a_member_that_its_peers_are_connected_to_is_not_to_be_replaced(signs, commands):
    evidence = replace(cluster_evidence(), managed=False, hosts=(), desired=None)
    first, *others = evidence.members
    silent = replace(first, status=Unknown("no answer"), read=Unknown("no answer"), signs=signs)
    findings = diagnose(replace(evidence, members=(silent, *others)))
    [down] = (each for each in findings if each.rule == "CLU-004")
    assert str(down.remedy).count("etcdpilot member replace") == commands


def test_a_leader_that_has_just_died_is_down_although_a_status_still_names_it():
    follower = MemberMetrics(0.0, connected=(("1", False),), member_id="2")
    assert with_reports(CLOSED, ANSWER.leader, (), (READS,)).is_connected
    dead = with_reports(CLOSED, ANSWER.leader, (follower,), (READS,))
    assert standings({"a": dead, "b": READS, "c": READS})["a"] is Standing.DOWN


def test_a_member_that_starts_after_the_cluster_was_found_is_not_out_of_reach():
    peers = ("http://192.0.2.1:2380",)
    roster = Roster("1", (RosterEntry("d", peers, (), id="4", is_learner=True),))
    started = MemberEntry(4, "d", peers, ("http://192.0.2.1:2379",), True)
    found = first_inquiry(
        roster, EtcdObservation(Known((started,)), ()), RecordedState("t", "1", ())
    )
    assert found.standings == {"d": Standing.NEVER_STARTED}


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (Known(ANSWER), Standing.WORKING),
        (DoesNotRead("", answer=ANSWER), Standing.NO_LEADER),
        (LoginRefused(""), Standing.REFUSES_LOGIN),
        (DoesNotRead("", denial=LoginRefused("")), Standing.SILENT),
        (Unknown("", kind=NoAnswer.REFUSED), Standing.DOWN),
        (Unknown("a proxy says: Connection refused"), Standing.SILENT),
        (Unknown("", kind=NoAnswer.TLS_FAILED), Standing.UNSEEN),
    ],
)
def test_the_kind_of_an_answer_decides_the_state_and_not_its_words(status, expected):
    entry = MemberEntry(ANSWER.member_id, "a", (), ("http://192.0.2.1:2379",), False)
    observed = EtcdObservation(Known((entry,)), (("a", status),))
    inquiry = first_inquiry(Roster("1", ()), observed, RecordedState("t", "1", ()))
    assert inquiry.standings == {"a": expected}
