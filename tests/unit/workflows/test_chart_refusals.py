"""Where `repair --pods` leaves a StatefulSet alone."""

from __future__ import annotations

from copy import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from etcdpilot.diagnosing.pods.pod_faults import needs_volumes
from etcdpilot.model.errors import Refused, StalePlanError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.pod_manager import InPods
from etcdpilot.observing.pods.pod_groups import PodGroup
from etcdpilot.observing.pods.pod_volumes import obstacle_to_repair
from etcdpilot.observing.starts.log_endings import log_report
from etcdpilot.workflows.context.over_pods import installed_member
from etcdpilot.workflows.repair.foreign.chart_pod_repair import ChartMembers
from etcdpilot.workflows.repair.foreign.pod_volume_repair import ChartRepair
from tests.unit.observing.sample_pods import settings
from tests.unit.pod_evidence import CRASHED, KILLED, KUBECTL, NO_IMAGE, failing, in_pods

SPEC = {"replicas": 3, "podManagementPolicy": "Parallel"}


def chart_pod(variables=(), **container):
    values = {"ETCD_ON_K8S": "yes", "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://m1.m:2380"}
    env = [{"name": name, "value": value} for name, value in (values | dict(variables)).items()]
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "data-m1"}}
    mounts = [{"name": "data", "mountPath": "/bitnami/etcd"}]
    return settings(None, [volume], env=env, volumeMounts=mounts, **container)


def test_only_a_known_start_without_an_operator_is_repaired():
    plain = {"spec": SPEC}
    owned = plain | {"metadata": {"ownerReferences": [{"kind": "Etcd", "name": "main"}]}}
    assert not obstacle_to_repair(plain, chart_pod())
    assert not obstacle_to_repair(plain, chart_pod(command=["/usr/local/bin/etcd"]))
    assert "Etcd main" in obstacle_to_repair(owned, chart_pod())
    assert obstacle_to_repair(None, chart_pod())
    assert obstacle_to_repair(plain, chart_pod(command=["/scripts/setup.sh"]))
    assert obstacle_to_repair(plain, chart_pod({"ETCD_FORCE_NEW_CLUSTER": "true"}))
    assert obstacle_to_repair(plain, chart_pod({"ETCD_DATA_DIR": "/elsewhere"}))


def test_volumes_are_read_only_if_they_may_be_the_cause():
    assert needs_volumes(failing(CRASHED), is_split=False)
    owned = failing(CRASHED, shown_manager=InPods(obstacle="an operator owns them"))
    for evidence in (in_pods(), failing(KILLED), failing(NO_IMAGE), owned):
        assert not needs_volumes(evidence, is_split=False)


def test_a_volume_that_a_killed_repair_has_blocked_is_read():
    error = "read /data/member/wal/ffffffffffffffff-0000000000000000.wal: is a directory"
    log = log_report([f'{{"level":"fatal","msg":"discovery failed","error":"{error}"}}'])
    assert "unfinished repair" in log.crash.sentence
    assert needs_volumes(failing(replace(CRASHED, log=Known(log))), is_split=False)


async def test_nothing_joins_if_another_cluster_answers_after_the_diagnosis():
    platform, rival = object.__new__(ChartMembers), Mock(**{"identity.cluster_id": "another"})
    platform.diagnosis = Mock(evidence=failing(CRASHED))
    with pytest.raises(StalePlanError):
        await platform.plan_rejoin(Mock(move=(None, ("etcd-0",))), rival)


@pytest.mark.parametrize(
    ("spec", "variables", "value"),
    [
        (
            {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}},
            {},
            "whenScaled=Retain",
        ),
        ({}, {"ETCD_DISASTER_RECOVERY": "yes"}, "disasterRecovery.enabled=false"),
        ({"podManagementPolicy": "OrderedReady"}, {}, "readinessProbe.enabled=false"),
    ],
)
def test_pods_that_would_not_come_back_with_their_data_are_not_stopped(spec, variables, value):
    pods = [chart_pod(variables | {"ETCD_NAME": x}, readinessProbe={"exec": {}}) for x in "abc"]
    group = PodGroup("", (), {"spec": SPEC | spec})
    config = SimpleNamespace(installed=[installed_member(x, KUBECTL, (), group) for x in pods])
    found = SimpleNamespace(api=None, kubectl=KUBECTL, group=group, pods=pods, config=config)
    with pytest.raises(Refused) as refusal:
        ChartRepair(found, "").require_safe_stop()
    assert value in str(refusal.value.advice)
