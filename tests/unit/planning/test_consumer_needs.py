"""Plans for what single programs need: a restart for Patroni, a server name for APISIX, and a role
for their prefix."""

from __future__ import annotations

from copy import replace
from datetime import timedelta

import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.model.errors import Refused
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.consumers import (
    RESTART_NEEDED,
    ConsumerObservation,
    ConsumerSpec,
    Program,
)
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.spec.issuers import GivenObservation, GivenPair, installed_issuer
from etcdpilot.model.steps.consumer_steps import PauseFailover, ResumeFailover, UpdateConsumer
from etcdpilot.model.steps.user_steps import EnableAuthentication
from etcdpilot.planning.commands.apply import plan
from etcdpilot.planning.converge.consumer_changes import consumer_refusals, updates_due
from etcdpilot.rendering.certificate_files import server_certificate
from etcdpilot.rendering.consumer_connections import common_server_name
from etcdpilot.workflows.members.move_to_hosts import require_restarts
from tests.support.doubles.clock import EPOCH
from tests.support.doubles.simulated_certificates import simulated_authority, simulated_leaf
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.unit.clusters import cluster
from tests.unit.planning.consumer_inputs import PATRONI, SECOND, plain, planned, settings

APISIX = replace(PATRONI, name="apisix", program=Program.APISIX)
APISIX_SETTINGS = "deployment: {etcd: {host: ['http://old:2379'], tls: {%s}}}"


def file(path: str, text: str) -> FileObservation:
    return FileObservation(path, 0o644, "root", len(text), "", text)


def running_with(wanted: ClusterSpec, *files: FileObservation) -> PlanningInput:
    """Its first consumer has these files."""
    simulated = SimulatedCluster(wanted)
    for each in simulated.plan().steps:
        simulated.do(each.step)
    simulated.recorded = replace(simulated.recorded, formed=True)
    inputs = simulated.inputs()
    consumers = ((wanted.consumers[0].title, Known(ConsumerObservation(files))),)
    return replace(inputs, observed=replace(inputs.observed, consumers=consumers))


def moved(*members: int, **more: object) -> Plan:
    consumers = tuple(replace(each, **more) for each in (PATRONI, SECOND))
    return planned(plain(0, 1, 2), replace(plain(*members), consumers=consumers))


def restarts(found: Plan) -> list[bool]:
    return [each.step.restarts for each in found.steps if isinstance(each.step, UpdateConsumer)]


def test_patroni_is_restarted_inside_a_pause_even_if_no_member_stops():
    found = moved(0, 1, 2, 3, pauses=True)
    kinds = [type(each.step) for each in found.steps]
    assert restarts(found) == [True, True] and kinds[-1] is ResumeFailover
    assert kinds.index(PauseFailover) < kinds.index(UpdateConsumer)


def test_an_interrupted_restart_is_repeated_inside_a_pause():
    wanted = replace(plain(0, 1, 2), consumers=(replace(PATRONI, pauses=True),))
    inputs = running_with(wanted, *settings(wanted).files, file(PATRONI.waiting, RESTART_NEEDED))
    pause, update, resume = (each.step for each in plan(inputs).steps)
    assert (pause, resume) == (PauseFailover(("patroni",)), ResumeFailover(("patroni",)))
    assert isinstance(update, UpdateConsumer) and update.restarts


@pytest.mark.parametrize("more", [{"pauses": False}, {"pauses": True, "reload": "true"}])
def test_a_patroni_that_cannot_be_restarted_safely_keeps_a_member_that_it_knows(more):
    growing = moved(0, 1, 2, 3, **more)
    assert restarts(growing) == [False, False] and not growing.refusals
    assert any("only at a restart" in str(each) for each in growing.warnings)
    assert "would lose etcd" in moved(3, 4, 5, **more).refusals[0].what
    with pytest.raises(Refused, match="would lose etcd"):
        require_restarts(replace(plain(0), consumers=(replace(PATRONI, **more),)))
    assert restarts(moved(3, 4, 5, restart="true", **more)) == [True, True]


@pytest.mark.parametrize(
    ("certificates", "present", "expected"),
    [
        ([("a", "localhost"), ("b", "localhost")], "", "localhost"),
        ([("localhost", "etcd.example"), ("etcd.example", "localhost")], "", "etcd.example"),
        ([("localhost", "etcd.example"), ("etcd.example", "localhost")], "localhost", "localhost"),
        ([("a", "localhost"), ("b", "localhost")], "a", "localhost"),
        ([("*.example",), ("B.example",)], "", "B.example"),
        ([("*.example",), ("*.example",)], "", "etcd.example"),
        ([("*.example",), ("a.b.example",)], "", ""),
        ([("a",), ()], "a", ""),
    ],
)
def test_the_server_name_is_in_all_certificates(certificates, present: str, expected: str):
    assert common_server_name(certificates, present) == expected


@pytest.mark.parametrize(
    ("tls", "settings", "name", "is_refused"),
    [
        ({}, "", "localhost", False),
        ({"loopback_names": False, "extra_names": ("etcd.example",)}, "", "etcd.example", False),
        ({"loopback_names": False}, "", "", True),
        ({"loopback_names": False}, "verify: false", "", False),
    ],
)
def test_apisix_gets_a_server_name_or_a_refusal(tls, settings: str, name: str, is_refused: bool):
    wanted = cluster(tls=tls, consumers=(APISIX,))
    inputs = running_with(wanted, file(APISIX.file, APISIX_SETTINGS % settings))
    (update,) = updates_due(inputs)
    assert update.server_name == name
    assert ["tls.extra-names" in str(each.remedy) for each in plan(inputs).refusals] == [
        True
    ] * is_refused


@pytest.mark.parametrize(("names", "expected"), [(("etcd.example",), "etcd.example"), ((), "")])
def test_the_server_name_comes_from_certificates_of_others(names, expected: str):
    """First from those on the hosts, then from files that are about to replace them."""
    wanted = cluster(tls={"loopback_names": False, "extra_names": names}, consumers=(APISIX,))
    inputs = running_with(wanted, file(APISIX.file, APISIX_SETTINGS % ""))
    tls = replace(wanted.tls, issuer=installed_issuer(), extra_names=())
    inputs = replace(inputs, wanted=replace(wanted, tls=tls))
    (update,) = updates_due(inputs)
    assert update.server_name == expected
    assert len(list(consumer_refusals(inputs, [update]))) == (not expected)
    spec = replace(server_certificate(wanted, wanted.members[0]), dns_names=("new.example",))
    facts = simulated_leaf(spec, simulated_authority("ca"), EPOCH, EPOCH + timedelta(days=9))
    pairs = tuple(GivenPair(name, Purpose.SERVER, "", facts, ()) for name in wanted.names)
    recorded = replace(inputs.recorded, given=GivenObservation(pairs=pairs))
    (update,) = updates_due(replace(inputs, recorded=recorded))
    assert update.server_name == "new.example"


@pytest.mark.parametrize(
    ("program", "text", "denied"),
    [
        ("flannel", "--etcd-prefix=/coreos.com/network", ""),
        ("flannel", "FLANNELD_ETCD_PREFIX=/k8s/network", ""),
        ("flannel", 'FLANNEL_ETCD_PREFIX="/atomic.io/network"', "/atomic.io/network/"),
        ("flannel", "--etcd-prefix=${PREFIX}", ""),
        ("patroni", "namespace: /service/shop", ""),
        ("patroni", "namespace: db", "/db/"),
        ("apisix", "deployment: {etcd: {prefix: /apisix2}}", "/apisix2/"),
        ("coredns", ". {\n etcd {\n  path /dns\n }\n}\n", "/dns/"),
    ],
)
def test_authentication_is_not_enabled_for_a_program_whose_keys_it_would_deny(
    program: str, text: str, denied: str
):
    def refusals(auth: str) -> list[str]:
        start = "name: prod\netcd: {version: 3.5.37}\nmembers: [{name: a, host: 10.0.0.1}]\n"
        spec = load(f"{start}consumers: [{{program: {program}}}]\nauth: {auth}", folder="/").spec
        consumer: ConsumerSpec = spec.consumers[0]
        inputs = running_with(cluster(consumers=(consumer,)), file(consumer.file, text))
        inputs = replace(inputs, wanted=replace(inputs.wanted, auth=spec.auth))
        return [each.remedy for each in consumer_refusals(inputs, [EnableAuthentication(())])]

    found = refusals("{enabled: true}")
    assert [denied in each for each in found] == [True] * bool(denied)
    for remedy in found:
        assert not refusals(f"{{roles: [{remedy[remedy.index('{') : -1]}]}}")


def test_a_plan_says_if_only_the_service_of_a_program_is_checked():
    other = replace(PATRONI, name="billing", program=Program.OTHER, file="")
    for check, is_said in (("", True), ("billing --check", False)):
        found = plan(running_with(cluster(consumers=(replace(other, check=check),))))
        assert any("not that it reaches etcd" in str(each) for each in found.warnings) is is_said
