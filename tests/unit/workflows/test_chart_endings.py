"""`repair --pods` ends neither too early nor too late, and stops no pod whose claim is deleted."""

from copy import replace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.diagnosing.pods.pod_faults import with_pod_faults
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.drivers.chart_pods import ChartPods
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.next_step import REPAIR, ManualTask, Repair
from etcdpilot.model.reports.pod_conditions import PodCondition
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.observing.pods.pod_groups import PodGroup
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.repair.foreign.chart_pod_repair import ChartMembers
from etcdpilot.workflows.repair.foreign.pod_volume_repair import PodVolume
from etcdpilot.workflows.repair.repair_interface import Attempts, RepairRun
from tests.unit.pod_evidence import (
    CRASHED,
    KUBECTL,
    NO_IMAGE,
    failing,
    in_pods,
    pod,
    reported,
    waiting,
)
from tests.unit.workflows.repair.broken_clusters import diagnosed
from tests.unit.workflows.repair.runs import foreign_next_step, wait_for_unstarted

CLUSTER = Cluster.at(ClientConfig(()))


def diagnosis_of(evidence):
    findings = tuple(with_pod_faults([], evidence, evidence.pods))
    return diagnosed(evidence, *findings)


@pytest.mark.parametrize(
    ("evidence", "strategy", "revision", "kind"),
    [
        (in_pods(), "RollingUpdate", "old", Repair),
        (in_pods(), "RollingUpdate", "new", type(None)),
        (in_pods(), "OnDelete", "old", type(None)),
        (failing(NO_IMAGE), "RollingUpdate", "old", ManualTask),
    ],
)
async def test_a_repair_waits_only_for_a_rollout_that_goes_on(evidence, strategy, revision, kind):
    status = {"currentRevision": revision, "updateRevision": "new"}
    group = PodGroup("", (), {"spec": {"updateStrategy": {"type": strategy}}, "status": status})
    cluster = replace(CLUSTER, pods=Mock(group=group, kubectl=KUBECTL, pods=[Mock(pod=pod(1))]))
    attempts = Attempts([(None, frozenset(), Mock())])
    _, step = await foreign_next_step(cluster, diagnosis_of(evidence), attempts)
    assert isinstance(step, kind)


@pytest.mark.parametrize(("dry_run", "kind"), [(False, Repair), (True, ManualTask)])
async def test_a_repair_does_not_give_up_on_a_pod_that_is_being_replaced(dry_run, kind):
    evidence = failing(reported(pod(2), condition=PodCondition.STOPPING))
    diagnosis = diagnosed(evidence, *diagnose(evidence))
    group = PodGroup("", (), {"status": {"currentRevision": "old", "updateRevision": "new"}})
    cluster = replace(CLUSTER, pods=Mock(group=group, kubectl=KUBECTL, pods=[Mock(pod=pod(1))]))
    run = RepairRun(Mock(), [], None, dry_run=dry_run)
    _, step = await foreign_next_step(cluster, diagnosis, run.attempts, run)
    assert isinstance(step, kind)


def test_a_repair_that_has_failed_to_read_a_volume_does_not_advise_itself():
    chart = ChartMembers(CLUSTER, diagnosis_of(failing(CRASHED)), Attempts())
    chart.reports = {"m2": DataReport(unchecked="reading took too long")}
    chart.data = {"m2": Mock(**{"place.host": "m2"})}
    assert REPAIR in chart.faults[0].remedy.commands
    task = chart.task(chart.faults[0])
    assert REPAIR not in task.cause.remedy.commands
    assert "took too long" in str(task.remedy)


@pytest.mark.parametrize("reason", ["ImagePullBackOff", "ImageInspectError"])
async def test_a_rejoin_stops_waiting_for_an_image_that_cannot_be_pulled(reason):
    chart = Mock(pods=AsyncMock(return_value=[pod(2, waiting(reason))]))
    with pytest.raises(HostFailed, match="cannot be pulled"):
        await wait_for_unstarted(PodVolume(Mock(**{"place.host": "m2"}), chart))


async def test_no_pod_stops_if_its_claim_was_deleted_after_the_diagnosis(monkeypatch):
    user = {"spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}}
    monkeypatch.setattr(ChartPods, "pods", AsyncMock(return_value=[user]))
    api = AsyncMock()
    api.list.return_value = [{"metadata": {"name": "data", "deletionTimestamp": "now"}}]
    with pytest.raises(Refused):
        await ChartPods(api, KUBECTL, {}, 1).stop("m1")
    assert [name for name, *_ in api.method_calls] == ["list"]
