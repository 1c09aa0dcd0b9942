"""Plans on a simulated cluster. After an interruption at any step, the next plan has exactly the
remaining steps, and no step does harm."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from copy import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.model.etcd.answers import Alarm, AlarmType
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import retired
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.spec.cluster_spec import ClientAccess, Subject
from etcdpilot.model.spec.external_cluster import external_cluster
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import DataObservation, EtcdObservation, Process
from etcdpilot.model.steps.member_steps import MoveLeader, ProbePeer, RemoveMember, StartLearner
from etcdpilot.model.steps.steps import (
    MoveDataAside,
    RestartMember,
    StartMembers,
    Step,
    StopMembers,
    WriteFiles,
)
from etcdpilot.model.steps.timer_steps import StartTimers
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.planning.checks import proof
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.commands.apply import plan as planned
from etcdpilot.planning.commands.apply import unfinished
from etcdpilot.planning.commands.restart_plans import restart_plan
from etcdpilot.planning.converge.membership_refusals import (
    client_warnings,
    loopback_refusals,
    only_voter_refusals,
    same_host_refusals,
)
from lab.support.extent import examples
from tests.support.doubles.scenario import Scenario
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.unit.clusters import cluster, member
from tests.unit.planning.formed_cluster import formed, run

NAMES = "abcde"
Break = Callable[[Scenario], None]


def killed(made: Scenario) -> None:
    made.say("kill b")


def all_killed(made: Scenario) -> None:
    for name in made.names:
        made.say(f"kill {name}")


def changed(made: Scenario) -> None:
    made.say("option snapshot-count=5000")


def changed_and_killed(made: Scenario) -> None:
    killed(made)
    changed(made)


def grown(made: Scenario) -> None:
    made.say("file a b c d e")


def shrunk(made: Scenario) -> None:
    made.say("file a")


def replaced(made: Scenario) -> None:
    made.say("kill c")
    made.say("file a b d")


def exchanged(made: Scenario) -> None:
    made.say("file a b d")


CASES: list[Break] = [
    killed,
    all_killed,
    changed,
    changed_and_killed,
    grown,
    shrunk,
    replaced,
    exchanged,
]


def without_markers(steps: Iterable[Step]) -> list[str]:
    """Leave out the steps that only write `etcdpilot.json`. That file has the IDs of all members,
    so it is written again after each change of them."""
    return [
        str(step)
        for step in steps
        if not isinstance(step, WriteFiles)
        or any(
            not file.path.endswith("etcdpilot.json") for _, files in step.files for file in files
        )
    ]


def settled(made: Scenario) -> None:
    """Carry out the last plan, which may only write files: those of members that joined before the
    last change of members. After that, nothing is left to do."""
    last = made.cluster.plan()
    assert all(isinstance(each.step, WriteFiles) for each in last.steps), last.steps
    assert run(made, last)
    assert made.say("plan") == ["nothing to do"]


@pytest.mark.parametrize("response_lost", [False, True], ids=["lost", "response_lost"])
@pytest.mark.parametrize("break_it", CASES, ids=lambda case: case.__name__)
def test_after_an_interruption_at_any_step_only_the_remaining_steps_are_planned(
    break_it: Break, response_lost: bool
):
    whole = formed()
    break_it(whole)
    length = len(whole.cluster.plan().steps)
    assert length
    gets_timers = isinstance(whole.cluster.plan().steps[-1].step, StartTimers)
    before = len(whole.cluster.taken)
    assert run(whole, whole.cluster.plan())
    goal, wanted = whole.cluster.membership_now(), without_markers(whole.cluster.taken[before:])
    for cut in range(length):
        made = formed()
        break_it(made)
        before = len(made.cluster.taken)
        made.cluster.cut_after, made.cluster.response_lost = before + cut, response_lost
        assert not run(made, made.cluster.plan())
        rest = made.cluster.plan()
        # A probe changes nothing, so after an interruption it is repeated.
        probed = bool(cut) and isinstance(made.cluster.taken[-1], ProbePeer)
        steps = without_markers(each.step for each in rest.steps)
        # If only the timers of new members are left, this plan has the files with their IDs too.
        has_joined = gets_timers and cut >= length - 2
        assert not rest.refusals and len(steps) <= length - cut + probed + has_joined, cut
        assert run(made, rest)
        assert made.cluster.membership_now() == goal, cut
        settled(made)
        # Only a step whose response may have been lost is repeated: files are written again, or
        # members are started again.
        again = without_markers(made.cluster.taken[before:])
        assert len(again) <= len(wanted) + 1 + probed, (cut, again)


@pytest.mark.parametrize("response_lost", [False, True], ids=["lost", "response_lost"])
def test_a_first_start_that_was_interrupted_at_any_step_can_be_finished(response_lost: bool):
    length = len(Scenario().cluster.plan().steps)
    for cut in range(length):
        made = Scenario()
        made.cluster.cut_after, made.cluster.response_lost = cut, response_lost
        assert not run(made, made.cluster.plan())
        assert run(made, made.cluster.plan())
        assert made.say("status") == ["a:voting  b:voting  c:voting"]
        assert made.say("plan") == ["nothing to do"]


@pytest.mark.parametrize("listed", [True, False], ids=["every member in the list", "a part of it"])
def test_a_first_start_in_which_one_member_did_not_start_can_be_finished(listed: bool):
    """The controller died while it started the members. Two of them answer, and the third was never
    started."""
    made = Scenario()
    plan = made.cluster.plan()
    (at,) = [
        number for number, each in enumerate(plan.steps) if isinstance(each.step, StartMembers)
    ]
    made.cluster.cut_after, made.cluster.response_lost = at, True
    assert not run(made, plan)
    made.cluster.dies("c")
    made.cluster.hosts["c"].data, made.cluster.hosts["c"].ran = None, None
    # The controller died before it recorded that the cluster exists.
    made.cluster.recorded = replace(made.cluster.recorded, formed=False)
    if not listed:
        made.cluster.entries.pop()
    assert not made.cluster.inputs().has_formed
    assert run(made, made.cluster.plan())
    assert made.say("status") == ["a:voting  b:voting  c:voting"]
    assert made.say("plan") == ["nothing to do"]


@pytest.mark.parametrize(
    ("age", "steps"),
    [(None, [MoveDataAside]), (60.0, [StopMembers, MoveDataAside]), (1.0, []), (0.0, [])],
)
def test_a_member_without_any_log_entry_is_reset_unless_it_has_just_started(
    age: float | None, steps: list[type]
):
    """`age` of the process in seconds: None if it does not run, 0 if its age is unknown."""
    made = Scenario()
    assert made.say("apply cut 3")
    observed = made.cluster.observation()
    host = observed.reachable["b"]
    process = None if age is None else Process(1, "etcd", (), (), 1000.0 - age if age else 0.0)
    machine = replace(host.machine, clock=1000.0)
    host = replace(
        host,
        machine=machine,
        process=process,
        data=DataObservation(True, True, False, 0, blank=True),
    )
    hosts = tuple((name, Known(host) if name == "b" else each) for name, each in observed.hosts)
    plan = planned(replace(made.cluster.inputs(), observed=replace(observed, hosts=hosts)))
    assert [
        type(each.step) for each in plan.steps if isinstance(each.step, StopMembers | MoveDataAside)
    ] == steps


EVENTS = st.lists(
    st.one_of(
        st.sampled_from([f"kill {name}" for name in NAMES] + [f"wipe {name}" for name in NAMES]),
        st.sampled_from(["option snapshot-count=5000", "option snapshot-count=9000", "forget"]),
        st.sets(st.sampled_from(NAMES), min_size=1).map(
            lambda names: f"file {' '.join(sorted(names))}"
        ),
        st.tuples(st.sampled_from(["cut", "response_lost"]), st.integers(0, 8)).map(
            lambda pair: f"apply {pair[0]} {pair[1]}"
        ),
        st.just("apply"),
    ),
    max_size=8,
)


@settings(max_examples=examples(150), deadline=None)
@given(st.sampled_from(["a", "ab", "abc", "abcde"]), EVENTS)
def test_no_plan_does_harm_after_any_sequence_of_faults(names: str, events: list[str]):
    """The simulated cluster raises `Harmed` if a step costs data, quorum or a vote. `judge` also
    checks each plan."""
    made = formed(names)
    for event in events:
        verb, *words = event.split()
        if verb == "kill" and made.cluster.entry(words[0]) is None:
            continue
        if verb == "wipe" and made.cluster.hosts[words[0]].running:
            continue
        known = "forget" not in events or any(
            made.cluster.hosts[name].data for name in words if verb == "file"
        )
        if verb == "file" and not known:
            continue  # without records and data, it looks like a new cluster
        made.say(event)
        judge(made.cluster.plan())


def judge(plan: Plan) -> None:
    if plan.refusals:
        return
    for each in plan.steps:
        before, after, meanwhile = each.relies_on, each.leaves, each.step.during(each.relies_on)
        if (
            not isinstance(each.step, StopMembers)
            and before.quorum.holds
            and before.quorum.voters > 2
        ):
            assert meanwhile.quorum.holds and after.quorum.holds, each.step
        assert len(after.learners) <= max(1, len(before.learners)), each.step
    rolling = [each.step.member for each in plan.steps if isinstance(each.step, RestartMember)]
    handed = [each.step.leader for each in plan.steps if isinstance(each.step, MoveLeader)]
    assert len(rolling) == len(set(rolling)), "no member is restarted twice"
    if rolled := [leader for leader in handed if leader in rolling]:
        assert rolling[-1] in rolled, "the leader is restarted last"


def test_failed_members_are_removed_before_new_ones_join():
    made = formed()
    replaced(made)
    steps = [each.step for each in made.cluster.plan().steps]
    kinds = [type(step).__name__ for step in steps]
    assert kinds.index("RemoveMember") < kinds.index("AddLearner")
    assert [step.member for step in steps if isinstance(step, RemoveMember)] == ["c"]


def test_a_dead_member_can_be_removed_during_an_alarm():
    """A full database can be repaired only in a cluster without dead members."""
    made = formed()
    made.say("kill c")
    made.say("file a b")
    made.cluster.alarms = (Alarm(1, AlarmType.NOSPACE),)
    plan = made.cluster.plan()
    assert not plan.refusals
    assert any(isinstance(each.step, RemoveMember) for each in plan.steps)


def test_a_running_voter_is_removed_only_after_its_replacement_votes():
    made = formed()
    exchanged(made)
    kinds = [type(each.step).__name__ for each in made.cluster.plan().steps]
    assert kinds.index("PromoteLearner") < kinds.index("RemoveMember")


def test_a_stopped_member_is_started_before_others_are_restarted():
    made = formed()
    killed(made)
    plan = restart_plan(made.cluster.inputs())
    assert not plan.refusals and str(plan.steps[0].step) == "start b"
    assert [each.step.member for each in plan.steps if isinstance(each.step, RestartMember)] == [
        "c",
        "a",
    ]


def test_a_change_is_incomplete_while_a_stopped_member_is_on_an_unreachable_host():
    made = formed()
    killed(made)
    made.say("unreachable b")
    plan = made.cluster.plan()
    assert not plan.steps and unfinished(made.cluster.wanted, plan) == ("b",)
    made.say("reachable b")
    assert not unfinished(made.cluster.wanted, made.cluster.plan()), "now it can be started"


def test_a_step_that_would_lose_quorum_is_refused_with_its_number():
    two_of_three = Membership.of(a=MemberState.VOTING, b=MemberState.VOTING, c=MemberState.DOWN)
    (step,) = proof.planned_steps((RestartMember("a", "it was requested"),), two_of_three)
    refusal = proof.step_quorum_refusal(step, external_cluster("old", ClientAccess(())))
    assert refusal.invariant == "I2" and "would lose its quorum" in refusal.what
    assert "1 of 3 voters answer, 2 are needed" in refusal.why


@given(
    st.dictionaries(
        st.sampled_from(NAMES),
        st.sampled_from([s for s in MemberState if s is not MemberState.ABSENT]),
    )
)
def test_starting_members_never_makes_a_quorum_smaller(states: dict[str, MemberState]):
    now = Membership.from_states(states)
    down = tuple(name for name, state in states.items() if state is MemberState.DOWN)
    for each in proof.planned_steps((StartMembers(down),) if down else (), now):
        assert each.leaves.quorum.tolerance >= now.quorum.tolerance
        assert each.leaves.voters == now.voters


def test_a_change_of_members_warns_that_clients_need_the_new_urls() -> None:
    made = formed()
    changed(made)
    plan = made.cluster.plan()
    assert not plan.new_client_urls and not any(
        "etcdpilot env" in str(each) for each in plan.warnings
    )
    grown(made)
    plan = made.cluster.plan()
    assert plan.new_client_urls and any("etcdpilot env" in str(each) for each in plan.warnings)


def test_replacing_a_member_at_its_address_warns_that_it_refuses_clients_meanwhile() -> None:
    made = formed()
    inputs = made.cluster.inputs()
    assert any(
        "not supported for learner" in str(each)
        for each in client_warnings(inputs, (StartLearner("b"),))
    )
    assert not list(client_warnings(inputs, (RestartMember("b", "it was requested"),)))


def test_a_single_ca_that_lets_clients_join_as_members_must_be_confirmed() -> None:
    def refusals(**tls: object) -> tuple[Refusal, ...]:
        return SimulatedCluster(cluster(tls={"single_authority": True, **tls})).plan().refusals

    assert "peer port" in refusals()[0].what
    assert not refusals(clients_may_be_peers=True)
    assert not refusals(subject=Subject("members", ()))


def test_a_running_cluster_with_a_single_ca_can_still_be_changed() -> None:
    made = Scenario()
    made.cluster = SimulatedCluster(
        cluster(tls={"single_authority": True, "clients_may_be_peers": True})
    )
    assert run(made, made.cluster.plan())
    wanted = made.cluster.wanted
    made.cluster.wanted = replace(wanted, tls=replace(wanted.tls, clients_may_be_peers=False))
    assert not any("peer port" in each.what for each in made.cluster.plan().refusals)


def test_a_member_whose_certificate_the_others_would_reject_is_not_added() -> None:
    """A single member accepts only its own name if clients have certificates of the same CA."""
    made = Scenario()
    made.cluster = SimulatedCluster(cluster(member(0), tls={"single_authority": True}))
    assert run(made, made.cluster.plan())
    made.cluster.wanted = cluster(member(0), member(1), tls={"single_authority": True})
    (refusal,) = made.cluster.plan().refusals
    assert "etcd-0 would not accept etcd-1" in refusal.what
    assert "subject: {CN: etcd-0}" in str(refusal.remedy)
    tls = replace(made.cluster.wanted.tls, subject=Subject("etcd-0", ()))
    made.cluster.wanted = replace(made.cluster.wanted, tls=tls)
    found = made.cluster.plan()
    assert not found.refusals
    assert not any(isinstance(each.step, RestartMember) for each in found.steps)


def test_the_only_voter_cannot_be_removed_or_replaced() -> None:
    """The suggested command must not be refused for the same reason."""
    made = formed("a")
    inputs, (member,) = made.cluster.inputs(), made.cluster.wanted.members
    wanted = replace(inputs.wanted, members=(replace(member, retire="1"),))
    voters = Membership.from_states({retired("a"): MemberState.VOTING})
    inputs = replace(inputs, wanted=wanted, observed=replace(inputs.observed, membership=voters))
    (refusal,) = only_voter_refusals(inputs)
    assert "only voter" in refusal.what and "member add NAME" in str(refusal.remedy)
    assert not list(same_host_refusals(inputs))
    removal = plan_of(inputs, [RemoveMember(retired("a"), "1", because="x")])
    (refusal,) = removal.refusals
    assert "last voter" in refusal.what and "member add NAME" in str(refusal.remedy)


def test_a_member_on_the_loopback_address_needs_another_one_before_others_join() -> None:
    inputs = formed().cluster.inputs()
    first, *others = cluster().members
    near = replace(first, advertise_peer_urls=("http://localhost:2380",))
    wanted = replace(cluster(), members=(near, *others))
    (refusal,) = loopback_refusals(replace(inputs, wanted=wanted))
    assert f"member update {near.name} {near.host}" in str(refusal.remedy)
    assert not list(loopback_refusals(replace(inputs, wanted=replace(wanted, members=(near,)))))


def test_an_etcd_that_somebody_else_has_installed_is_replaced_by_our_own() -> None:
    """Even one of the wanted release. Otherwise the members would restart at every `apply`, and a
    restore would not find its programs."""
    made = Scenario()
    for host in made.cluster.hosts.values():
        host.binary, host.installed = made.cluster.wanted.version, False
    made.say("apply")
    assert all(host.installed for host in made.cluster.hosts.values())
    for host in made.cluster.hosts.values():
        host.installed = False
    assert len(made.say("plan")) == 1
    made.say("apply")
    assert made.say("plan") == ["nothing to do"]


def test_a_program_is_installed_once_even_if_two_parts_of_a_change_need_it() -> None:
    made = formed()
    all_killed(made)
    made.say("file a b c d")
    steps = [str(each.step) for each in made.cluster.plan().steps]
    assert len(steps) == len(set(steps)), steps


@pytest.mark.parametrize("why", [NoAnswer.SILENT, NoAnswer.NO_LEADER])
def test_members_that_only_this_machine_cannot_reach_are_not_stopped(why: NoAnswer) -> None:
    """A firewall hides two members that serve their clients. Members without a leader
    cannot serve clients, so they may be stopped."""
    made = formed()
    made.say("option snapshot-count=5000")
    inputs = made.cluster.inputs()
    hidden = {"a": MemberState.DOWN, "b": MemberState.DOWN, "c": MemberState.VOTING}
    statuses = tuple(
        (name, status if name == "c" else Unknown("in any words", kind=why))
        for name, status in inputs.observed.etcd.statuses
    )
    etcd = replace(inputs.observed.etcd, statuses=statuses)
    observed = replace(inputs.observed, etcd=etcd, membership=Membership.from_states(hidden))
    found = planned(replace(inputs, observed=observed))
    stops = any(isinstance(each.step, StopMembers) for each in found.steps)
    refused = any("etcdpilot down" in str(each.remedy) for each in found.refusals)
    assert stops and refused is (why is NoAnswer.SILENT)


@pytest.mark.parametrize("answering", [True, False])
def test_a_first_start_does_not_continue_with_data_that_has_other_peer_urls(
    answering: bool,
) -> None:
    made = formed()
    made.cluster.recorded = replace(made.cluster.recorded, formed=False)
    inputs = made.cluster.inputs()
    hosts = tuple(
        (name, Known(replace(host, marker=Known(replace(host.marker.value, cluster_id="")))))
        for name, host in inputs.observed.reachable.items()
        if isinstance(host.marker, Known)
    )
    observed = replace(inputs.observed, hosts=hosts)
    if not answering:
        unknown = EtcdObservation(Unknown("no member answers"), ())
        observed = replace(observed, etcd=unknown, membership=Membership())
    # etcd computes the ID of the cluster from its peer URLs.
    recorded = replace(inputs.recorded, cluster_id="c1")
    found = planned(replace(inputs, observed=observed, recorded=recorded))
    assert "etcdpilot destroy" in str(found.refusals[0].remedy)
