"""An approval fits one plan, once. The restores are real, on a local cluster; only the resource is
imitated. tests/kubernetes/pods has the whole operator."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy

import pytest

from etcdpilot.features.operator import proposals
from etcdpilot.features.operator.round import Round
from etcdpilot.features.operator.status_writer import ResourceReport
from etcdpilot.model.spec.resources import APPROVE, REQUEST, ResourceName
from etcdpilot.state.journal import Journal
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_file import read_file
from lab.support.etcd_versions import every_line
from tests.local.restoring import Restoring

pytestmark = [pytest.mark.local, pytest.mark.skipif(not every_line(), reason="needs etcd")]


class Killed(BaseException):
    pass


class OneResource:
    """What a round needs of the API server."""

    def __init__(self, cluster: Restoring) -> None:
        self.cluster, self.annotations, self.status, self.generation = cluster, {}, {}, 1

    def blocking(self, work):
        with ThreadPoolExecutor(1) as other:
            return other.submit(asyncio.run, work).result()

    async def get(self, *place):
        about = {"uid": "u", "generation": self.generation, "resourceVersion": "1"}
        return deepcopy(
            {"metadata": about | {"annotations": self.annotations}, "status": self.status}
        )

    async def patch(self, kind, namespace, name, change, part):
        assert part == "status"
        merged = self.status | change["status"]
        self.status = {key: value for key, value in merged.items() if value is not None}
        return await self.get()

    async def create(self, event):
        return event

    def round(self) -> dict:
        """Returns the plan that the status has afterwards."""
        wanted, warnings = read_file(self.cluster.file)
        chosen = Cluster(self.cluster.file, wanted, self.cluster.state, warnings)
        report = ResourceReport(self, ResourceName("shop", "demo"), self.blocking(self.get()))
        self.blocking(Round(report, chosen, "").follow_request())
        return self.status.get("approval", {})

    def approve(self, plan: dict) -> dict:
        self.annotations[APPROVE] = plan["digest"]
        return self.round()

    def listing(self) -> str:
        return self.cluster.run("kv", "ls").out


@pytest.fixture(scope="module")
def cluster(tmp_path_factory) -> Iterator[Restoring]:
    here = Restoring.at(tmp_path_factory.mktemp("approval"))
    here.begin_with(1, "--etcd-dir", str(every_line()[-1].directory / "etcd"))
    yield here
    here.destroy()


@pytest.fixture
def resource(cluster: Restoring) -> OneResource:
    """It asks for a backup that lacks the key `later`."""
    cluster.run("kv", "del", "later", "--yes", code=None)
    cluster.run("backup", "save")
    cluster.run("kv", "put", "later", "1")
    found = OneResource(cluster)
    found.annotations[REQUEST] = "restore latest"
    return found


def test_a_restore_waits_for_its_digest_which_works_only_once(resource: OneResource):
    first = resource.round()
    assert "1 key lost" in str(first["warnings"]) and "is lost too" in str(first["warnings"])
    resource.cluster.run("kv", "put", "later still", "1")  # other counts, but the same digest
    assert resource.approve({"digest": "0" * 20}) == first and "later" in resource.listing()
    assert resource.approve(first)["state"] == "Done" and "later" not in resource.listing()
    resource.cluster.run("kv", "put", "later", "2")
    assert resource.round()["state"] == "Done"
    resource.annotations[REQUEST] = "restore latest # again"
    for _ in range(2):
        assert resource.round()["state"] == "Waiting" and "later" in resource.listing()


def test_an_approval_is_for_the_backup_that_was_shown_and_for_the_spec_of_that_time(resource):
    first = resource.round()
    resource.generation += 1
    second = resource.approve(first)
    assert second["state"] == "Waiting" and second["digest"] != first["digest"]
    resource.cluster.run("backup", "save")
    assert resource.approve(second)["state"] == "Done" and "later" not in resource.listing()


def test_a_restore_is_not_repeated_if_the_operator_dies_before_it_notes_the_end(
    resource, monkeypatch
):
    def die(*arguments):
        raise Killed

    with monkeypatch.context() as patched, pytest.raises(Killed):
        patched.setattr(proposals, "finish", die)
        resource.approve(resource.round())
    resource.cluster.run("kv", "put", "later", "2")
    assert resource.round()["state"] == "Done" and "later" in resource.listing()


def test_an_interrupted_restore_is_finished_without_another_approval(resource, monkeypatch):
    write, seen = Journal.write, set()

    def write_and_die(self, event, step, *words, **more):
        write(self, event, step, *words, **more)
        if event == "done" and step not in seen:
            seen.add(step)
            raise Killed

    plan = resource.round()
    monkeypatch.setattr(Journal, "write", write_and_die)
    for _ in range(20):
        try:
            after = resource.approve(plan)
            break
        except Killed:
            assert resource.status["approval"]["state"] == "Running"
    assert (after["state"], after["digest"]) == ("Done", plan["digest"])
    assert len(seen) >= 4 and "later" not in resource.listing()
