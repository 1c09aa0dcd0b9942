"""What the volume of a crashing pod shows decides the next step of `repair --pods`."""

from contextlib import nullcontext
from copy import replace
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.pods.pod_faults import with_pod_faults
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.next_step import ACCEPT_LOSS, REPAIR, ManualTask
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.reports.copies import judged
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.observing.pods.pod_groups import PodGroup
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.repair.foreign import chart_pod_repair
from etcdpilot.workflows.repair.loop import RepairLoop
from etcdpilot.workflows.repair.repair_interface import RepairRun
from tests.unit.data_copies import changed, copies_of, data_copy
from tests.unit.pod_evidence import CRASHED, failing, in_pods, pod, reported
from tests.unit.workflows.repair.broken_clusters import diagnosed
from tests.unit.workflows.repair.runs import foreign_next_step

REJOIN = Move(Cure.REJOIN, ("m2",))
EVIDENCE = failing(CRASHED)
SERVING = answering_copies(EVIDENCE)[0]


@pytest.fixture
def volumes(monkeypatch):
    volumes = Mock(helping=nullcontext, read=AsyncMock(return_value={"m2": DataReport()}))
    volumes.members = dict.fromkeys(("m1", "m2", "m3"), Mock(**{"place.peer_urls": ()}))
    platform = chart_pod_repair.ChartMembers
    monkeypatch.setattr(chart_pod_repair, "ChartRepair", lambda *_: volumes)
    monkeypatch.setattr(platform, "lock", nullcontext)
    monkeypatch.setattr(platform, "quorum_of", lambda *_: [SERVING])
    monkeypatch.setattr(Cluster, "open", lambda _: nullcontext(MagicMock()))
    return volumes


async def step_with(volumes, copy, *options, dry_run=False, serving=SERVING):
    volumes.judged_copies = AsyncMock(return_value=judged(copies_of(serving, copy)))
    findings = tuple(with_pod_faults([], EVIDENCE, EVIDENCE.pods))
    diagnosis = diagnosed(EVIDENCE, *findings)
    cluster = replace(Cluster.at(ClientConfig(())), pods=Mock(group=PodGroup("", ())))
    run = RepairRun(Mock(), [*options], None, dry_run=dry_run)
    return (await foreign_next_step(cluster, diagnosis, run.attempts, run))[1]


async def test_a_dry_run_reads_no_volume(volumes):
    assert (await step_with(volumes, data_copy("m2", ""), dry_run=True)).command == REPAIR
    volumes.read.assert_not_called()


async def test_an_empty_member_rejoins_without_a_question(volumes):
    assert (await step_with(volumes, data_copy("m2", "", has_no_write=True))).move == REJOIN


async def test_data_of_unknown_origin_needs_consent(volumes):
    question = await step_with(volumes, data_copy("m2", ""))
    assert question.code == "REF-043"
    assert question.answered_by([ACCEPT_LOSS]).move == REJOIN


async def test_the_member_that_the_user_names_is_not_discarded(volumes):
    repair = await step_with(volumes, data_copy("m2", ""), ("--member", "m2"), ACCEPT_LOSS)
    assert repair.move.cure is Cure.REBUILD


async def test_only_a_name_chooses_between_the_only_copy_and_a_quorum(volumes):
    question = await step_with(volumes, data_copy("m2", "another", revision=9))
    assert question.code == "CLU-002"
    assert question.answered_by([ACCEPT_LOSS]) is None
    assert question.answered_by([("--member", "m2")]).move.cure is Cure.REBUILD
    assert question.answered_by([("--member", "m3")]).move == REJOIN


async def test_a_quorum_without_writes_gives_way_to_the_only_copy(volumes):
    empty = changed(SERVING, has_no_write=True)
    repair = await step_with(volumes, data_copy("m2", "another", revision=9), serving=empty)
    assert (repair.move.cure, repair.consent.keeps) == (Cure.REBUILD, ("m2",))


def test_a_failed_rejoin_keeps_its_exit_code():
    findings = tuple(with_pod_faults([], EVIDENCE, EVIDENCE.pods))
    loop = RepairLoop(RepairRun(Mock(), [], None), failure=HostFailed("m2", "m2 has not started."))
    task = ManualTask(findings[0], Remedy("Go back."))
    error = loop.leaving_to_person(task, diagnosed(EVIDENCE, *findings))
    assert (error.exit_code, error.advice) == (5, "Go back.")


@pytest.mark.parametrize(("restarts", "faulty"), [(0, []), (2, ["m4"])])
def test_a_pod_that_never_joins_is_a_fault_whatever_its_log_says(restarts, faulty):
    evidence = in_pods(reported(pod(4), restarts=restarts))
    assert [x.where for x in with_pod_faults([], evidence, evidence.pods)] == faulty
