"""A repair has one temporary pod for each volume, and leaves none behind."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.drivers.chart_pods import ChartPods
from etcdpilot.kube.api_types import ExecOutcome
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.pod_spec import CONTAINER
from etcdpilot.workflows.repair.foreign.pod_volume_repair import ChartRepair
from tests.unit.pod_evidence import KUBECTL
from tests.unit.workflows.repair.runs import unattended

RUNNING = {"phase": "Running", "containerStatuses": [{"name": CONTAINER, "state": {"running": {}}}]}
STATEFUL_SET = {"metadata": {"name": "etcd"}}


class HelperApi:
    blocking = staticmethod(asyncio.run)

    def __init__(self):
        self.pods, self.created, self.exit_code = {}, 0, 0

    async def create(self, pod):
        self.created += 1
        self.pods[pod["metadata"]["name"]] = pod | {"status": RUNNING}

    async def get(self, kind, namespace, name):
        return self.pods.get(name)

    async def list(self, kind, namespace, labels):
        return [*self.pods.values()]

    async def delete(self, kind, namespace, name):
        self.pods.pop(name, None)

    async def exec(self, namespace, name, command, **options):
        assert name in self.pods
        return ExecOutcome(self.exit_code, b"", b"")


def read_volumes(api, run):
    """Make one look at three volumes."""
    volumes = object.__new__(ChartRepair)
    volumes.chart = ChartPods(api, KUBECTL, STATEFUL_SET, 3)
    volumes.keep_helpers_for(run)

    async def read():
        async with volumes.helping():
            for pod in "abc":
                await volumes.chart.run_script(pod, {}, "reading", "true")

    asyncio.run(read())


def test_all_looks_share_the_pods_and_only_an_evicted_one_is_replaced():
    api, run = HelperApi(), unattended()
    with run.cleanup:
        read_volumes(api, run)
        read_volumes(api, run)
        assert api.created == 3
        api.pods.popitem()
        read_volumes(api, run)
    assert (api.created, api.pods) == (4, {})


def test_a_failure_removes_them_and_those_of_a_killed_repair():
    api = HelperApi()
    read_volumes(api, unattended())
    api.exit_code = 1
    with pytest.raises(HostFailed):
        read_volumes(api, unattended())
    assert not api.pods


@pytest.mark.parametrize(("kills", "grace"), [(True, 1), (False, None)])
async def test_a_pod_that_may_be_killed_gets_no_grace_period(monkeypatch, kills, grace):
    pods = [{"metadata": {"name": "etcd-0"}}]
    monkeypatch.setattr(ChartPods, "pods", AsyncMock(side_effect=[[], pods, []]))
    api = AsyncMock()
    await ChartPods(api, Mock(), STATEFUL_SET, 1, kills=kills).stop("etcd-0")
    assert api.delete.call_args.kwargs == {"grace_seconds": grace}
