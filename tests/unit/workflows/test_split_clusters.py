"""A member that began a cluster, and begins again without its data, is alone and has the same IDs.
It answers at once, and must not be taken for the whole cluster."""

from __future__ import annotations

from copy import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.model.errors import Refused
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import DataReport, StartEvidence
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.observing.installed.adoptable_members import question_of
from etcdpilot.planning.commands.adoption_plan import AdoptionCandidate, identify
from etcdpilot.workflows.context import kubeadm_members
from etcdpilot.workflows.context.kubeadm_members import KnownPeers, listed_by
from etcdpilot.workflows.members import adopt_cluster
from tests.unit.observing.fake_machine import adoptable
from tests.unit.planning.kubeadm_inputs import FILE, entry

ALL = (entry(1), entry(2), entry(3))


def found(number):
    options = {"name": f"n{number}", "initial-advertise-peer-urls": entry(number).peer_urls[0]}
    login = HostArgument("", "", f"10.0.0.{number}", 0)
    return adoptable(login, "etcd", "etcd", "/var/lib/etcd", options)


def status(number, cluster=0xC1):
    return SimpleNamespace(member_id=number, cluster_id=cluster, raft_index=4)


def answering(number):
    return AdoptionCandidate(found(number), "3.5.30", status(number))


def stopped(number, stored=ALL):
    report = DataReport(True, (), str(number), "c1", logged=900, stored=stored)
    start = StartEvidence(question_of(found(number)), Unknown("no log"), Known(report))
    return AdoptionCandidate(found(number), "3.5.30", start=start)


@pytest.mark.parametrize(
    ("readings", "live"),
    [
        ((answering(1), stopped(2), stopped(3)), ALL[:1]),
        ((answering(1), answering(2), answering(3)), ALL[:1]),
        ((stopped(1, ALL[:1]), answering(2), answering(3)), ALL),
    ],
)
def test_adopt_names_both_sides(readings, live):
    with pytest.raises(Refused, match="1 is that of a single-member cluster") as refused:
        identify(readings, [], live)
    hosts = [each.arguments[:-2] for each in refused.value.advice.commands]
    assert hosts == [("10.0.0.2", "10.0.0.3"), ("10.0.0.1",)]


def test_adopt_takes_a_single_member_and_a_cluster_with_a_stopped_one():
    assert len(identify([answering(1)], [], ALL[:1]).voters) == 1
    assert len(identify([answering(1), answering(2), stopped(3)], [], ALL).voters) == 3


async def test_adopt_does_not_ask_for_the_host_of_a_member_that_has_formed_another_cluster(
    monkeypatch,
):
    identity, answers = identify([stopped(2), stopped(3)], []), [status(1, 0xC2), status(1)]

    async def ask_members(*_):
        answer = Known(answers.pop(0))
        return SimpleNamespace(status=lambda _: answer)

    monkeypatch.setattr(adopt_cluster, "ask_members", ask_members)
    hosts, asked = {found(x).login: None for x in (2, 3)}, adopt_cluster.AdoptionOptions(())
    await adopt_cluster.require_all_that_work(identity, hosts, None, asked)
    with pytest.raises(Refused, match="has more members"):
        await adopt_cluster.require_all_that_work(identity, hosts, None, asked)


@pytest.mark.parametrize(("index", "names"), [(900, ["n1", "n2", "n3"]), (3, ["n1"])])
async def test_stopped_nodes_stay_members_unless_they_were_removed(monkeypatch, index, names):
    alone = KnownPeers(ALL[:1], None, is_agreed=True, index=4, member="n1")

    async def answers_of(*_):
        return [alone]

    async def view_in_data(name, *_):
        return replace(alone, entries=ALL, is_agreed=False, index=index, member=name)

    for each in (answers_of, view_in_data):
        monkeypatch.setattr(kubeadm_members, each.__name__, each)
    monkeypatch.setattr(kubeadm_members, "begun", lambda _: None)
    identity = SimpleNamespace(cluster_id="c1", member_ids=[(x.name, str(x.id)) for x in ALL])
    views = await kubeadm_members.views_of(load(FILE).spec, identity, None, AsyncMock())
    assert sorted(each.name for each in listed_by(views)) == names
