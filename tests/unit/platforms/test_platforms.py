"""Each platform does what its abilities say."""

from __future__ import annotations

from copy import replace

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.spec.pod_spec import PodsSpec
from etcdpilot.model.steps.steps import (
    EnableServices,
    InstallBinaries,
    StartMembers,
    StopAndDisable,
)
from etcdpilot.planning.commands.apply import plan
from etcdpilot.planning.commands.restart_plans import stop_plan
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.workflows.doctor.own_hosts import with_log
from tests.support.doubles.scenario import Scenario
from tests.unit import doctor_evidence
from tests.unit.clusters import SERVICE, cluster, member
from tests.unit.planning.formed_cluster import formed

MANAGED = [kind for kind in HostKind if cluster(kind=kind).has_hosts]


def steps(planned):
    assert not planned.refusals
    return {type(each.step) for each in planned.steps}


def on(kind, inputs):
    pods = PodsSpec("etcd") if kind is HostKind.KUBERNETES else None
    return replace(inputs, wanted=replace(inputs.wanted, kind=kind, pods=pods))


@pytest.mark.parametrize(
    "kind", [x for x in MANAGED if not cluster(kind=x).abilities.follows_manager]
)
def test_a_first_start_installs_and_enables_only_with_these_abilities(kind):
    inputs = on(kind, Scenario().cluster.inputs())
    abilities, planned = inputs.wanted.abilities, steps(plan(inputs))
    assert StartMembers in planned
    assert (InstallBinaries in planned) == abilities.installs_binaries
    assert (EnableServices in planned) == abilities.starts_at_boot


@pytest.mark.parametrize("kind", MANAGED)
def test_members_that_start_at_boot_are_disabled_when_the_cluster_stops(kind):
    inputs = on(kind, formed().cluster.inputs())
    (step,) = steps(stop_plan(inputs, "it was requested"))
    assert (step is StopAndDisable) == inputs.wanted.abilities.starts_at_boot


@pytest.mark.parametrize("kind", MANAGED)
def test_a_platform_with_timers_has_one_for_backups(kind):
    wanted = cluster(kind=kind)
    timer = platform_of(wanted).backup_timer(wanted.members[0])
    assert (timer is not None) == wanted.abilities.has_timers


def test_a_member_of_an_external_cluster_has_no_driver():
    wanted = cluster(kind=HostKind.EXTERNAL)
    with pytest.raises(HostFailed, match="not managed by etcdpilot"):
        driver_of(wanted, "etcd-0", hosts_of(wanted))


def test_doctor_names_the_log_of_the_service_in_the_cluster_file():
    wanted = cluster(replace(member(0, service=replace(SERVICE, unit="etcd-prod")), name="m2"))
    parts = doctor_evidence.managed(2, service=replace(doctor_evidence.SERVICE, restarts=14))
    parts["hosts"] = tuple(with_log(wanted, host) for host in parts["hosts"])
    findings = diagnose(doctor_evidence.cluster_evidence(**parts))
    (finding,) = (each for each in findings if each.rule == "HOST-003")
    assert "journalctl -u etcd-prod" in str(finding.remedy)
