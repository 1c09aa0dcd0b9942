"""Changes of a simulated cluster in every combination of member states.

Runs are interrupted, responses are lost, and hosts fail and come back. No step breaks a promise.
Once nothing fails any more, repeated runs make the cluster match its file.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import os
from collections.abc import Awaitable, Callable
from copy import replace
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from etcdpilot.applying.data_renaming import move
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.answers import Alarm, AlarmType
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import retired
from etcdpilot.model.plans.events import Started
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import DataObservation
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.model.steps.steps import MoveData, Step, WriteFiles
from etcdpilot.observing.clock import SystemClock
from etcdpilot.planning.commands.apply import plan as apply_plan
from etcdpilot.rendering.options import InitialCluster
from lab.support.extent import examples, only_long
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.unit.clusters import cluster
from tests.unit.invariants import broken
from tests.unit.planning.change_cases import (
    AFTER,
    BEFORE,
    Broken,
    Case,
    Faults,
    built,
    heal,
    one_run,
    plan_of,
)

ROUNDS = 60
MEMBER_STATES = (
    "absent",
    "added",
    "learning",
    "voting",
    "voting",
    "voting",
    "stopped",
    "unreachable",
    "wiped",
)


@st.composite
def cases(draw: st.DrawFn) -> Case:
    member_states = list(draw(st.tuples(*[st.sampled_from(MEMBER_STATES)] * 5)))
    learners = [place for place, fate in enumerate(member_states) if fate in ("added", "learning")]
    for place in learners[1:]:
        member_states[place] = "absent"  # etcd allows one learner
    if "voting" not in member_states:
        member_states[0] = "voting"
    goal = draw(st.lists(st.integers(0, 4), min_size=1, max_size=5, unique=True))
    leftovers = draw(st.frozensets(st.integers(0, 4), max_size=2))
    faults = st.sampled_from(
        ["none", "none", "none", "cut", "response_lost", "fail", "heal", "kill", "dud"]
    )
    schedule = draw(st.lists(st.tuples(faults, st.integers(0, 4)), max_size=25))
    version = draw(st.sampled_from([BEFORE, BEFORE, AFTER]))
    return Case(
        tuple(member_states),
        tuple(goal),
        leftovers,
        version,
        tuple(schedule),
        draw(st.integers(0, 9)) == 0,
    )


def carried_out(case: Case) -> SimulatedCluster:
    site = built(case)
    start = len(site.voters())

    def watch(step: Step) -> None:
        if why := broken(site, step, start):
            raise Broken(
                f"{why}, by the step: {step}; now: {site.membership_now()}; cluster file: {sorted(site.wanted.names)}"
            )

    site.watchers.append(watch)
    site.before_step = Faults(site, case.schedule)
    for _ in range(len(case.schedule) + 1):
        if not one_run(site):
            break
    site.before_step = lambda step: True
    for host in site.hosts.values():
        heal(host)
    for _ in range(ROUNDS):
        if not one_run(site):
            return site
    raise Broken(
        f"`apply` never ends: {site.membership_now()}, last steps: {[str(s) for s in site.taken[-8:]]}"
    )


def check_final_state(case: Case) -> None:
    site = carried_out(case)
    last = plan_of(site)
    if last.refusals:
        assert all(refusal.invariant for refusal in last.refusals), last.refusals
        return
    assert set(site.membership_now().states) == {
        (name, MemberState.VOTING) for name in site.wanted.names
    }
    assert plan_of(site).changes_nothing
    for name in site.hosts.keys() - site.wanted.names:
        assert not site.hosts[name].running


THOROUGH = settings(
    max_examples=int(os.environ.get("ETCDPILOT_EXAMPLES") or examples(300)),
    deadline=None,
    suppress_health_check=list(HealthCheck),
)


@pytest.mark.timeout(2400)
@THOROUGH
@given(cases())
def test_a_repeated_apply_completes_every_change_without_breaking_a_promise(case: Case):
    check_final_state(case)


def test_the_leader_hands_over_to_a_member_that_is_to_leave_if_its_replacement_cannot_join_yet():
    member_states = ("absent", "absent", "voting", "voting", "absent")
    check_final_state(Case(member_states, (1, 2), frozenset(), BEFORE, (("fail", 1),), False))


def test_a_snapshot_comes_before_a_stopped_learner_gets_another_release():
    member_states = ("voting", "learning", "absent", "absent", "absent")
    check_final_state(Case(member_states, (1,), frozenset(), AFTER, (("fail", 1),), False))


def test_planning_again_after_every_cut_off_gives_the_rest_of_the_plan():
    """Members are replaced, added and removed. After each step, its response is lost."""
    for goal in ((3, 4, 2), (0, 1, 2, 3, 4), (0,), (1, 2, 4)):
        case = Case(("voting",) * 3 + ("absent",) * 2, goal, frozenset({4}), AFTER, (), False)
        for cut in range(len(plan_of(built(case)).steps)):
            site = carried_out(
                replace(case, schedule=(("none", 0),) * cut + (("response_lost", 0),))
            )
            done = [str(step) for step in site.taken if not isinstance(step, WriteFiles)]
            again = [step for step in done if done.count(step) > 1]
            assert not [step for step in again if step.startswith(("add", "remove", "move"))], again
            assert plan_of(site).changes_nothing


def mutant(monkeypatch: pytest.MonkeyPatch, *changes: tuple[str, object]) -> None:
    for where, what in changes:
        monkeypatch.setattr(where, what)


def unwanted(inputs) -> list[str]:
    return sorted(inputs.observed.membership.names - inputs.wanted.names)


async def without_intent(number: int, step: Step, context: SimulatedCluster, show):
    yield Started(number, step)
    await context.execute(step)
    context.note("done", step)


def as_if_it_were_new(wanted, recorded, *, formed: bool = True):
    return InitialCluster(
        "new",
        recorded.token,
        tuple((each.name, each.advertise_peer_urls) for each in wanted.members),
    )


add_learner = SimulatedCluster.add_learner


def add_voter(cluster: SimulatedCluster, urls: tuple[str, ...], step: Step) -> None:
    add_learner(cluster, urls, step)
    cluster.entries[-1] = replace(cluster.entries[-1], is_learner=False)
    cluster.require(cluster.has_quorum(), step)


NO_PROOF = ("etcdpilot.planning.checks.proof.step_quorum_refusal", lambda *_: None)
MUTANTS: dict[str, list[tuple[str, object]]] = {
    "no proof, and the dead do not leave first": [
        NO_PROOF,
        (
            "etcdpilot.planning.converge.member_changes.leaving",
            lambda inputs: ([], unwanted(inputs)),
        ),
    ],
    "no proof, and all leave first": [
        NO_PROOF,
        (
            "etcdpilot.planning.converge.member_changes.leaving",
            lambda inputs: (unwanted(inputs), []),
        ),
    ],
    "data is not looked at": [
        ("etcdpilot.planning.commands.apply.data_refusals", lambda *_, **__: ())
    ],
    "members of nobody are ours": [
        (
            "etcdpilot.planning.converge.membership_refusals.unknown_member_refusals",
            lambda inputs: (),
        )
    ],
    "no leader hands over": [
        ("etcdpilot.planning.converge.member_changes.successor", lambda *_: None),
    ],
    "gates are open at once, and nobody looks again": [
        (
            "tests.support.doubles.simulated_cluster.SimulatedCluster.require_answers",
            lambda *_: None,
        ),
        ("etcdpilot.applying.engine.came_up_meanwhile", lambda *_: True),
    ],
    "nothing is noted before it is done": [("etcdpilot.applying.engine.execute", without_intent)],
    "files of a cluster that exists say new": [
        ("etcdpilot.platforms.member_files.initial_cluster", as_if_it_were_new)
    ],
    "what only a first start reads causes restarts": [
        ("etcdpilot.rendering.process_options.is_bootstrap_only", lambda option: False)
    ],
    "a voter at once, no learner first": [
        NO_PROOF,
        ("tests.support.doubles.simulated_cluster.SimulatedCluster.add_learner", add_voter),
    ],
}


@only_long
@pytest.mark.parametrize("name", MUTANTS)
def test_a_planner_with_a_deliberate_defect_is_detected(name: str, monkeypatch: pytest.MonkeyPatch):
    mutant(monkeypatch, *MUTANTS[name])

    @settings(
        max_examples=1500,  # some defects are visible in only one of a hundred cases
        derandomize=True,
        deadline=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(cases())
    def lived(case: Case) -> None:
        check_final_state(case)

    with pytest.raises((Broken, AssertionError, ExceptionGroup)):
        lived()


def test_during_an_alarm_no_member_is_added():
    site = built(
        Case(("voting",) * 3 + ("absent",) * 2, (0, 1, 2, 3), frozenset(), BEFORE, (), False)
    )
    observed = site.observation()
    raised = replace(
        observed, etcd=replace(observed.etcd, alarms=(Alarm(0x100, AlarmType.NOSPACE),))
    )
    found = apply_plan(replace(site.inputs(), observed=raised))
    assert [refusal.invariant for refusal in found.refusals] == ["I22"]


def test_another_cluster_at_the_address_of_a_member_stops_every_change():
    site = built(
        Case(("voting",) * 3 + ("absent",) * 2, (0, 1, 2, 3), frozenset(), BEFORE, (), False)
    )
    inputs = site.inputs()
    found = apply_plan(replace(inputs, recorded=replace(inputs.recorded, cluster_id="feed")))
    assert {refusal.invariant for refusal in found.refusals} == {"I1"} and not found.steps


def test_an_upgrade_to_3_6_is_refused_while_the_v2_api_is_enabled():
    site = built(
        Case(
            ("voting",) * 3 + ("absent",) * 2, (0, 1, 2), frozenset(), Version(3, 6, 18), (), False
        )
    )
    for name in ("etcd-0", "etcd-1", "etcd-2"):
        site.hosts[name].ran = Version(3, 5, 37)
    site.hosts["etcd-1"].environment = (("ETCD_ENABLE_V2", "true"),)
    found = plan_of(site)
    assert "is enabled on etcd-1" in found.refusals[0].what and found.refusals[0].invariant == "I20"


def test_a_member_is_not_moved_to_a_host_without_its_data():
    """The cluster file names the new machine, but the member still runs on the old one."""
    site = built(Case(("voting",) * 3 + ("absent",) * 2, (0, 1, 2), frozenset(), BEFORE, (), False))
    observed = site.observation()
    empty = Known(
        replace(
            observed.reachable["etcd-1"], process=None, data=DataObservation(False, False, False, 0)
        )
    )
    hosts = tuple((name, empty if name == "etcd-1" else host) for name, host in observed.hosts)
    found = apply_plan(replace(site.inputs(), observed=replace(observed, hosts=hosts)))
    assert [each.invariant for each in found.refusals] == [
        "I7"
    ] and "runs on another host" in found.refusals[0].what


def test_a_stopped_member_with_a_new_address_is_updated_before_it_starts():
    site = built(
        Case(
            ("voting", "stopped", "voting") + ("absent",) * 2,
            (0, 1, 2),
            frozenset(),
            BEFORE,
            (),
            False,
        )
    )
    old = ("http://192.0.2.77:2380",)
    site.update_entry("etcd-1", lambda entry: replace(entry, peer_urls=old))
    former = replace(site.wanted.member("etcd-1"), advertise_peer_urls=old)
    site.wanted = replace(site.wanted, before=(former,))
    steps = [str(each.step) for each in plan_of(site).steps]
    told = next(
        place
        for place, step in enumerate(steps)
        if step.startswith("change the address of etcd-1 in the member list")
    )
    assert told < steps.index("start etcd-1")


def test_a_stopped_learner_with_a_new_address_joins_again():
    """Older releases of etcd never promote a learner whose address was updated (etcd#21694)."""
    member_states = ("voting", "voting", "voting", "added", "absent")
    site = built(Case(member_states, (0, 1, 2, 3), frozenset(), BEFORE, (), False))
    old = ("http://192.0.2.77:2380",)
    site.update_entry("etcd-3", lambda entry: replace(entry, peer_urls=old))
    former = replace(site.wanted.member("etcd-3"), advertise_peer_urls=old)
    site.wanted = replace(site.wanted, before=(former,))
    site.hosts["etcd-3"].data = site.entries[3].id
    steps = [str(each.step).partition(" (")[0] for each in plan_of(site).steps]
    assert {"remove etcd-3", "promote etcd-3 to voter"} <= set(steps)
    assert not [step for step in steps if step.startswith("change the address")]
    assert one_run(site)
    assert site.membership_now().state_of("etcd-3") is MemberState.VOTING


def with_new_data_directory_of_stopped_member():
    member_states = ("voting", "stopped", "voting", "absent", "absent")
    site = built(Case(member_states, (0, 1, 2), frozenset(), AFTER, (), False))
    one = site.wanted.member("etcd-1")
    moved = replace(one, paths=replace(one.paths, data="/srv/etcd"))
    site.wanted = replace(
        site.wanted, members=(site.wanted.members[0], moved, site.wanted.members[2])
    )
    host = site.hosts["etcd-1"]
    host.data_path, host.last_run = one.paths.data, LastRun(BEFORE)
    text = f'ETCD_DATA_DIR="{one.paths.data}"\n'
    host.files[one.paths.env_file] = FileObservation(
        one.paths.env_file, 0o644, "root", 1, "1", text
    )
    return site


def test_the_data_of_another_cluster_is_not_moved():
    site = with_new_data_directory_of_stopped_member()
    path = site.wanted.member("etcd-1").paths.marker
    marker = {"cluster": site.wanted.name, "member": "etcd-1", "cluster_id": "ab"}
    token_hash = hashlib.sha256(site.recorded.token.encode()).hexdigest()
    text = json.dumps(marker | {"member_ids": {}, "token_hash": token_hash, "last_index": 0})
    site.hosts["etcd-1"].files[path] = FileObservation(path, 0o644, "root", 1, "1", text)
    assert any("cannot be moved: it is of another" in x.what for x in plan_of(site).refusals)


def test_the_data_of_a_stopped_member_moves_once_if_its_release_changes_too():
    site = with_new_data_directory_of_stopped_member()
    moves = [each.step for each in plan_of(site).steps if isinstance(each.step, MoveData)]
    assert [step.member for step in moves] == ["etcd-1"]


def test_a_running_member_is_not_replaced_on_its_own_host_under_another_address():
    """Its data would be renamed while the cluster still counts on it."""
    site = built(Case(("voting",) * 3 + ("absent",) * 2, (0, 1, 2), frozenset(), BEFORE, (), False))
    *others, old = site.wanted.members
    new = replace(old, retire=dict(site.recorded.member_ids)[old.name])
    former = replace(old, name=retired(old.name), host="192.0.2.77")
    site.wanted = replace(site.wanted, members=(*others, new), former=(former,))
    site.hosts[former.name] = site.hosts[old.name]
    assert [each.invariant for each in plan_of(site).refusals] == ["I3"]


def test_if_data_that_should_move_is_missing_the_message_says_how_to_replace_the_member():
    failed, done = failed_move("move_data")
    assert "etcdpilot member replace etcd-1" in str(failed.remedy) and "stop" in done


def test_a_member_is_not_stopped_if_its_data_does_not_fit_on_the_new_disk():
    _, done = failed_move("require_space")
    assert done == ["require_space"]


def failed_move(action: str) -> tuple[HostFailed, list[str]]:
    """Move the data of a member to a host on which `action` fails. Returns the error, and what was
    done there."""
    done = []

    class Host:
        def __getattr__(self, name: str) -> Callable[..., Awaitable[None]]:
            async def act(*_: object, **__: object) -> None:
                done.append(name)
                if name == action:
                    raise HostFailed("etcd-1", "etcd-1 failed.")

            return act

    async def host(name: str) -> Host:
        return Host()

    context: Any = SimpleNamespace(
        wanted=cluster(), hosts=SimpleNamespace(ssh=host), clock=SystemClock()
    )
    with pytest.raises(HostFailed) as failed:
        asyncio.run(move(MoveData("etcd-1", "/old", "/new", because="it moved"), context))
    return failed.value, done


def test_a_removal_with_an_unreachable_host_says_what_to_do_if_the_host_comes_back():
    member_states = ("voting", "voting", "unreachable", "absent", "absent")
    site = built(Case(member_states, (0, 1), frozenset(), BEFORE, (), False))
    warned = [each for each in plan_of(site).warnings if "cannot stop the etcd of" in str(each)]
    assert len(warned) == 1 and "etcd-2" in str(warned[0])
    site.hosts["etcd-2"].reachable = True
    assert not [each for each in plan_of(site).warnings if "cannot stop the etcd of" in str(each)]
