"""Adding and removing members of a cluster that etcdpilot does not manage."""

from __future__ import annotations

from copy import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from etcdpilot.console.results import external_member_output
from etcdpilot.console.results.external_member_output import Newcomer, start_instructions
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import HostFailed, Refused, SpecError
from etcdpilot.model.etcd.answers import Header, MemberEntry, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.cluster_spec import ClientAccess, RosterEntry
from etcdpilot.model.spec.embedded_etcd import K0s, K3s, Rancher, Rke2
from etcdpilot.model.spec.external_cluster import external_cluster
from etcdpilot.model.spec.managers import Kubeadm, Manager
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import EtcdObservation, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.members.signs import membership
from etcdpilot.planning.commands.external_member_plans import (
    join_plan,
    leave_plan,
    move_plan,
    promote_plan,
    replace_plan,
    with_newcomer,
)
from etcdpilot.planning.commands.space_plans import ill_health
from etcdpilot.state.records import Identity
from etcdpilot.workflows.members.external_members import leave, substitute

URLS = {name: f"http://10.0.0.{number}:2380" for number, name in enumerate("abcd", 1)}


def inputs(states: str, *, newcomer: str = "", suffix: str = "") -> PlanningInput:
    """`states` has one letter for each of the members a, b, c and d. V is a voter, D is down, L is
    a learner, and A was added but has never started. The first V is the leader."""
    entries = tuple(
        MemberEntry(
            number,
            "" if state == "A" else name + suffix,
            (URLS[name],),
            () if state == "A" else (f"http://10.0.0.{number}:2379",),
            state in "LA",
        )
        for number, (name, state) in enumerate(zip("abcd", states, strict=False), 1)
    )
    leader = states.index("V") + 1
    statuses = tuple(
        (
            entry.name,
            Known(status(entry.id, leader, learner=entry.is_learner))
            if states[entry.id - 1] in "VL"
            else Unknown("no"),
        )
        for entry in entries
    )
    listed = tuple(
        RosterEntry(each.name or str(each.id), each.peer_urls, each.client_urls) for each in entries
    )
    wanted = external_cluster("old", ClientAccess(("http://10.0.0.1:2379",)), listed)
    if newcomer:
        wanted = with_newcomer(wanted, newcomer, (URLS[newcomer],))
    observed = EtcdObservation(Known(entries), statuses)
    recorded = RecordedState("", "1", (), formed=True)
    hosts = Observation((), observed, membership(wanted.roster, observed, recorded))
    return PlanningInput(wanted, hosts, recorded, datetime(2030, 1, 1, tzinfo=UTC), {})


def status(member_id: int, leader: int, *, learner: bool) -> MemberStatus:
    header = Header(1, member_id, 1, 1)
    return MemberStatus(header, "3.6.18", 1, 1, leader, 1, 1, 1, learner, ())


def steps(plan: object) -> list[str]:
    return [each.step.title for each in plan.steps]  # type: ignore[attr-defined]


def test_a_new_member_joins_as_a_learner_and_is_promoted_once_it_runs() -> None:
    urls = (URLS["d"],)
    before, added, running, voting = (
        inputs(states, newcomer="d" if states in ("VVV", "VVVA") else "")
        for states in ("VVV", "VVVA", "VVVL", "VVVV")
    )
    assert steps(join_plan(before, "d", urls)) == [f"add d as a learner at {URLS['d']}"]
    assert join_plan(added, "d", urls).changes_nothing
    assert steps(join_plan(running, "d", urls)) == ["promote d to voter"]
    assert join_plan(voting, "d", urls).changes_nothing


def test_no_member_is_added_while_another_is_down() -> None:
    (refused,) = join_plan(inputs("VVD", newcomer="d"), "d", (URLS["d"],)).refusals
    assert "c is unreachable" in refused.why and "member replace c" in str(refused.remedy)
    assert replace_plan(inputs("VVVD"), "d", (URLS["d"],)).refusals == ()


def test_a_learner_is_not_promoted_if_quorum_would_then_depend_on_it() -> None:
    refused = join_plan(inputs("VVDL"), "d", (URLS["d"],)).refusals
    assert [each.invariant for each in refused] == ["I5"]


def advice_without_quorum(manager: Manager) -> str:
    found = inputs("VDD")
    members = Membership.of(a=MemberState.VOTING, b=MemberState.DOWN, c=MemberState.DOWN)
    wanted = replace(found.wanted, found_manager=manager)
    found = replace(found, wanted=wanted, observed=replace(found.observed, membership=members))
    return str(leave_plan(found, "c").refusals[0].remedy)


def test_a_refusal_starts_and_restores_members_in_the_way_of_their_manager() -> None:
    assert advice_without_quorum(Manager("db")).splitlines()[1::2] == [
        "    systemctl start db    # on their hosts",
        "    etcdutl snapshot restore SNAPSHOT    # on the hosts of a new cluster",
    ]
    of_kubeadm = advice_without_quorum(Kubeadm())
    assert "systemctl start kubelet" in of_kubeadm and "etcdpilot adopt HOST…" in of_kubeadm


def test_a_learner_in_the_way_is_promoted_or_removed_without_a_cluster_file() -> None:
    (refused,) = ill_health(inputs("VVVL"))
    assert refused.remedy.commands == (Command("member promote"), Command("member remove 4"))


def test_a_learner_that_never_started_is_not_promoted() -> None:
    (refused,) = promote_plan(inputs("VVVA")).refusals
    assert "does not run" in refused.what


def test_a_leader_hands_over_before_it_is_removed() -> None:
    assert steps(leave_plan(inputs("VVV"), "a")) == [
        "hand the leadership of a to b",
        "remove a (1)",
    ]


@pytest.mark.parametrize(("states", "code"), [("VVD", "I8"), ("VDD", "I2")])
def test_no_healthy_member_is_removed_while_another_is_down(states: str, code: str) -> None:
    assert leave_plan(inputs(states), "a").refusals[0].invariant == code


def test_a_failed_member_is_removed_before_its_replacement_joins() -> None:
    found = replace_plan(inputs("VVD"), "c", (URLS["c"],))
    assert steps(found) == ["remove c (3)", f"add c as a learner at {URLS['c']}"]
    assert found.refusals == ()
    assert replace_plan(inputs("VVV"), "c", (URLS["c"],)).changes_nothing


def test_an_address_changes_only_while_the_other_members_have_quorum() -> None:
    new = ("http://10.0.0.9:2380",)
    assert move_plan(inputs("VVV"), "c", new).refusals == ()
    assert [each.invariant for each in move_plan(inputs("VVD"), "b", new).refusals] == ["I2"]
    assert [each.invariant for each in move_plan(inputs("VVVL"), "d", new).refusals] == ["I23"]


def test_the_instructions_contain_the_command_that_starts_the_new_member() -> None:
    peers = {name: (url,) for name, url in URLS.items()}
    new = Newcomer("d", URLS["d"], peers, "https://10.0.0.1:2379", URLS["a"], "3.6.18")
    text = "\n".join(start_instructions(new))
    assert "etcd 3.6.18 on 10.0.0.4" in text
    assert "--initial-cluster-state=existing" in text
    assert f"--initial-cluster=a={URLS['a']},b={URLS['b']},c={URLS['c']},d={URLS['d']}" in text
    assert "--advertise-client-urls=https://10.0.0.4:2379" in text
    assert "--cert-file" in text and "--peer-cert-file" not in text


def test_a_member_with_a_host_name_listens_on_all_addresses() -> None:
    url = "http://etcd-d.example:2380"
    new = Newcomer("d", url, {"d": (url,)}, "http://10.0.0.1:2379", URLS["a"], "3.6.18")
    assert "--listen-peer-urls=http://0.0.0.0:2380" in "\n".join(start_instructions(new))


async def test_a_replacement_needs_the_name_of_the_member_not_its_id() -> None:
    """The new member gets the same name."""
    wanted = inputs("VVD").wanted
    identity = Identity("old", "", "1", (("c", "a3"),), True)
    context = SimpleNamespace(wanted=wanted, identity=identity, installed=())
    with pytest.raises(SpecError) as caught:
        await substitute(context, "0xA3", "10.0.0.9")  # type: ignore[arg-type]
    assert caught.value.remedy.endswith("etcdpilot member replace c 10.0.0.9")


def test_a_member_with_a_new_address_must_restart_also_if_it_was_named_by_its_id() -> None:
    row = SimpleNamespace(name="c", id="a3", peer_urls=("http://10.0.0.9:2380",))
    text = external_member_output.moved_text("00a3", SimpleNamespace(members=(row,)), 1)
    assert "--initial-advertise-peer-urls=http://10.0.0.9:2380" in text


@pytest.mark.parametrize("manager", [K3s(), Rke2(), K0s(), Rancher()], ids=lambda each: each.name)
async def test_a_server_that_the_quorum_needs_gets_no_steps_to_replace_it(monkeypatch, manager):
    async def replace_first(states, name="a"):
        async def look(_):
            return inputs(states)

        monkeypatch.setattr(f"{substitute.__module__}.look", look)
        context = SimpleNamespace(
            wanted=inputs(states).wanted,
            identity=SimpleNamespace(name_of=str),
            installed=[SimpleNamespace(name="a", manager=manager)],
        )
        return await substitute(context, name, None)

    for states in ("V", "VL", "VD", "VVD"):
        with pytest.raises(Refused) as withheld:
            await replace_first(states)
        assert [each.verb for each in withheld.value.advice.commands] == ["doctor"], states
    for states in ("VV", "VVV", "DVV"):
        with pytest.raises(Refused, match="manages the members") as printed:
            await replace_first(states)
        assert printed.value.advice.commands == manager.replacement("a").commands
    with pytest.raises(SpecError) as unknown:
        await replace_first("VV", "removed")
    assert manager.after_removal("removed").commands[-1] in unknown.value.advice.commands


@pytest.fixture
def removal(monkeypatch):
    async def of_first(states, manager, unit, *, examined="a", suffix=""):
        """`unit` is what systemd shows on the one host that is examined."""

        async def look(_):
            return inputs(states, suffix=suffix)

        async def run(*_):
            if not unit:
                raise HostFailed(examined, "There is no systemctl.")
            return unit.encode()

        monkeypatch.setattr(f"{leave.__module__}.look", look)
        server = SimpleNamespace(name=examined, manager=manager, machine=SimpleNamespace(run=run))
        context = SimpleNamespace(
            wanted=inputs(states, suffix=suffix).wanted,
            identity=SimpleNamespace(name_of=str),
            installed=[server] if manager else [],
        )
        return await leave(context, "a" + suffix)

    return of_first


@pytest.mark.parametrize("manager", [K3s(), Rke2(), Rancher()], ids=lambda each: each.name)
async def test_no_server_is_removed_while_systemd_would_restart_it(removal, manager):
    for states, active in (("VV", "active"), ("DVV", "activating")):
        (refusal,) = (
            await removal(states, manager, f"Restart=always ActiveState={active}")
        ).refusals
        assert refusal.remedy.commands == manager.leaving("a").commands
    assert not (await removal("VV", manager, "Restart=no ActiveState=active")).refusals
    assert not (await removal("DVV", manager, "Restart=always ActiveState=inactive")).refusals


@pytest.mark.parametrize(
    ("manager", "unit", "more"),
    [
        (K3s(), "Restart=no", {"examined": "b"}),
        (K3s(), "", {}),
        (None, "", {"suffix": "-0123abcd"}),
    ],
    ids=["another host", "no systemd", "only endpoints"],
)
async def test_a_server_with_an_unknown_unit_is_removed_only_if_down(removal, manager, unit, more):
    assert (await removal("VVV", manager, unit, **more)).refusals
    plan = await removal("DVV", manager, unit, **more)
    assert not plan.refusals and "disable its service" in str(plan.warnings[-1])


@pytest.mark.parametrize("manager", [K0s(), None])
async def test_a_member_that_keeps_its_data_is_removed_although_it_restarts(removal, manager):
    assert not (await removal("VV", manager, "Restart=always ActiveState=active")).refusals
