"""Renamed members keep their data. The host of a former member is not changed if another cluster
uses it now."""

from __future__ import annotations

import asyncio
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.applying.engine import carry_out
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import TlsMode
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import HostObservation, Marker, Observation
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.model.steps.steps import DisableService, MoveDataAside
from etcdpilot.planning.commands.apply import plan
from etcdpilot.planning.commands.recover_quorum import majority_refusal
from etcdpilot.planning.commands.restore import restore_plan
from etcdpilot.workflows.context.machines import left_machines, note_machines, note_newcomers
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.doubles.simulated_host import SimulatedHost
from tests.support.states import writing
from tests.unit.clusters import cluster, planning_input
from tests.unit.clusters import member as a_member
from tests.unit.planning.change_cases import BEFORE, plain
from tests.unit.planning.formed_cluster import formed
from tests.unit.workflows.sample_restore import restore_of


def running() -> SimulatedCluster:
    """Three members, with all their files."""
    members = [plain(number) for number in range(3)]
    site = SimulatedCluster(cluster(*members, tls={"mode": TlsMode.OFF}, version=BEFORE))
    for member_id, member in enumerate(members, 0x100):
        site.hosts[member.name] = SimulatedHost(
            binary=BEFORE, ran=BEFORE, enabled=True, running=True, data=member_id
        )
        site.entries.append(
            MemberEntry(member_id, member.name, member.advertise_peer_urls, (), False)
        )
    ids = tuple((entry.name, as_hex(entry.id)) for entry in site.entries)
    site.recorded = replace(site.recorded, formed=True, member_ids=ids)
    site.elect()

    async def apply() -> None:
        async for _ in carry_out(planned(site), site):
            pass

    asyncio.run(apply())
    return site


def renamed(*names: str, port: str = "2380") -> SimulatedCluster:
    """A running cluster of three members. The cluster file has other names for the members `names`.
    With another `port`, it has new members on their hosts instead."""
    site = running()
    before = site.wanted.members
    for member in before:
        if member.name in names:
            urls = tuple(url.replace("2380", port) for url in member.advertise_peer_urls)
            new = replace(
                member, name=f"new-{member.name}", advertise_peer_urls=urls, listen_peer_urls=urls
            )
            site.hosts[new.name] = site.hosts[member.name]
            others = tuple(new if each is member else each for each in site.wanted.members)
            site.wanted = replace(site.wanted, members=others, former=(*site.wanted.former, member))
    return site


def planned(site: SimulatedCluster) -> Plan:
    return plan(site.inputs())


@pytest.mark.parametrize("names", [("etcd-2",), ("etcd-0", "etcd-1", "etcd-2")], ids=len)
def test_renamed_members_keep_their_data_and_are_restarted_one_by_one(
    names: tuple[str, ...],
) -> None:
    site = renamed(*names)
    site.watchers.append(
        lambda step: None if site.has_quorum() else pytest.fail(f"no quorum before {step}")
    )
    found = planned(site)
    assert not found.refusals
    assert not [
        each for each in found.steps if isinstance(each.step, DisableService | MoveDataAside)
    ]

    async def go() -> None:
        async for _ in carry_out(found, site):
            pass

    asyncio.run(go())
    assert set(site.membership_now().states) == {
        (name, MemberState.VOTING) for name in site.wanted.names
    }
    assert not any(isinstance(step, MoveDataAside) for step in site.taken)


def test_no_member_joins_on_a_host_where_another_one_still_votes() -> None:
    (refusal,) = planned(renamed("etcd-2", port="12380")).refusals
    assert "new-etcd-2 cannot join on 10.0.0.13 while etcd-2 is a member there" in refusal.what


def test_renumbered_members_are_refused_while_the_removed_member_still_exists() -> None:
    """The cluster file no longer has the first member, and another member gets its name, etcd-0.
    The two could be confused."""
    site = running()
    _, *others = site.wanted.members
    members = tuple(replace(each, name=f"etcd-{number}") for number, each in enumerate(others))
    site.hosts |= {
        each.name: site.hosts[before.name] for each, before in zip(members, others, strict=True)
    }
    site.wanted = replace(site.wanted, members=members, former=(site.wanted.member("etcd-2"),))
    assert planned(site).refusals[0].what == "Two members would be called etcd-0."


@pytest.mark.parametrize(
    "marker",
    [
        Marker("other", "x", "beef", (("x", "1"),), "hash", 0),
        Marker("prod", "x", "beef", (("x", "1"),), "hash", 0),
    ],
    ids=["of another name", "of the same name"],
)
def test_a_host_that_another_cluster_uses_now_is_not_changed(marker: Marker) -> None:
    """The state directory may still list the host, for example because the last run was
    interrupted."""
    made = formed()
    left, host = made.cluster.wanted.members[-1], dict(made.cluster.observation().hosts)["c"]
    assert isinstance(host, Known) and isinstance(host.value, HostObservation)
    made.say("file a b")
    made.say("apply")
    cluster, observed = made.cluster, made.cluster.observation()
    marker = replace(marker, cluster=cluster.wanted.name) if marker.cluster == "prod" else marker
    used = Observation(
        (*observed.hosts, ("c", Known(replace(host.value, marker=Known(marker))))),
        observed.etcd,
        observed.membership,
    )
    wanted = replace(cluster.wanted, former=(left,))
    inputs = planning_input(wanted, used, cluster.recorded, cluster.clock.now())
    found = plan(inputs)
    assert not found.refusals and not found.steps
    restored = restore_plan(inputs, restore_of(cluster))
    assert restored.steps and not [each for each in restored.steps if "c" in each.step.hosts]


def test_the_new_host_of_an_interrupted_replacement_is_remembered(tmp_path: Path) -> None:
    """If the member is removed afterwards, the cluster file names neither of its hosts."""
    state, old = writing(tmp_path), cluster(a_member(0), a_member(1))
    note_machines(old, state, ())
    new = replace(a_member(1), host="10.0.0.99", retire="8e9e")
    note_newcomers(replace(old, members=(a_member(0), new)), state)
    left = replace(old, members=(a_member(0),), former=(a_member(1),))
    assert [each.host for each in left_machines(left, state)] == ["10.0.0.99"]


def test_a_member_with_outdated_data_does_not_count_towards_a_majority() -> None:
    """`apply` does not start it, so the cluster must be recovered without it."""
    made = formed()
    for name in made.names:
        made.say(f"kill {name}")
    assert "etcdpilot apply" in str(
        majority_refusal(made.cluster.inputs(), "recover quorum", ("c",), ()).remedy
    )
    inputs = made.cluster.inputs()
    runs = tuple(
        (name, LastRun(Version(3, 5, 30), last_index=99, member_id=number if name == "b" else ""))
        for name, number in inputs.recorded.member_ids
    )
    inputs = replace(inputs, recorded=replace(inputs.recorded, last_runs=runs))
    hosts = tuple(
        (name, Known(replace(host, marker=Absent())))
        for name, host in inputs.observed.reachable.items()
    )
    inputs = replace(inputs, observed=replace(inputs.observed, hosts=hosts))
    assert majority_refusal(inputs, "recover quorum", ("c",), ()) is None
