"""`upkeep run` keeps a problem open until evidence or a person ends it."""

import asyncio
import json
from contextlib import suppress

from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.reports.upkeep_tasks import Task
from etcdpilot.workflows.upkeep import maintenance_run
from lab.generators.simulate.actions import edit, fault
from tests.simulation.story_steps import must, wait

DOCTOR = "upkeep run --only doctor"


def open_problems(user):
    """Return whether each is confirmed, by its key."""
    document = json.loads(user.site.run(("upkeep", "status", "-o", "json")).text)
    return {x["key"]: x["confirmed"] for x in document["needs_person"] + document["warnings"]}


def test_a_warning_changes_no_exit_code_and_can_be_accepted_and_taken_back(begin):
    user = begin(tls="off")
    edit(user, "option", 1)
    assert "No error is left" in must(user, DOCTOR)
    assert "[TOOL-002 cluster]" in must(user, "upkeep status")
    must(user, "upkeep accept TOOL-00", 2)
    must(user, "upkeep accept TOOL-002 --reason tomorrow")
    must(user, DOCTOR)
    assert "TOOL-002 cluster" not in open_problems(user)
    must(user, "upkeep accept TOOL-002 cluster --undo")
    assert "TOOL-002 cluster" in open_problems(user)
    fault(user, "stop", 1)
    must(user, DOCTOR, 1)
    assert "Only warnings" in must(user, "upkeep accept CLU-004", 2)
    must(user, "apply")
    must(user, DOCTOR)
    assert not {"TOOL-002 cluster", "CLU-004 etcd-1"} & open_problems(user).keys()


def test_a_host_that_dies_does_not_end_the_expiry_of_its_certificates(begin):
    user = begin()
    wait(user, 355)
    must(user, DOCTOR, 1)
    assert open_problems(user)["TLS-001 etcd-1"]
    fault(user, "lose", 1)
    must(user, "upkeep run --only certificates --only doctor", 1)
    problems = open_problems(user)
    assert {"TLS-001 etcd-1", "CLU-004 etcd-1"} <= problems.keys()
    assert "TLS-001 etcd-0" not in problems


def test_a_task_that_kills_the_run_comes_last_in_the_next_one(begin, monkeypatch):
    async def interrupted(_):
        raise asyncio.CancelledError

    user = begin(tls="off")
    fault(user, "stop", 1)
    monkeypatch.setitem(maintenance_run.WORK, Task.BACKUP, interrupted)
    for _ in range(2):
        with suppress(asyncio.CancelledError):
            user.type(f"{DOCTOR} --only backup")
    assert {"CLU-004 etcd-1", "unchecked backup"} <= open_problems(user).keys()


def test_doctor_shows_a_failed_drill_until_one_has_passed(begin, monkeypatch):
    async def failing(_):
        raise ClusterFailed("The restored member did not start.")

    user = begin(tls="off")
    must(user, "backup save")
    monkeypatch.setitem(maintenance_run.WORK, Task.TEST_RESTORE, failing)
    must(user, "upkeep run --only test-restore", 1)
    said = must(user, "doctor", 1)
    assert "did not start" in said and "NO: the last test of its backups has failed" in said
    must(user, DOCTOR, 1)
    assert not any("TOOL-025" in key for key in open_problems(user))

    async def passing(_):
        return maintenance_run.done(Task.TEST_RESTORE, "restored")

    monkeypatch.setitem(maintenance_run.WORK, Task.TEST_RESTORE, passing)
    must(user, "upkeep run --only test-restore")
    assert "TOOL-025" not in must(user, "doctor")


def test_a_forgotten_rotation_becomes_a_warning(begin):
    user = begin()
    must(user, "pki rotate-ca --until trusted --yes")
    assert "The CA rotation is not finished" in must(user, "doctor")
    must(user, DOCTOR)
    assert "TOOL-009 cluster rotation" not in open_problems(user)
    wait(user, 4)
    must(user, "backup save")
    must(user, DOCTOR)
    assert "TOOL-009 cluster rotation" in open_problems(user)


def test_a_planned_stop_is_an_error_only_after_some_hours_or_without_a_quorum(begin):
    user = begin(tls="off")
    must(user, "member stop etcd-0")
    must(user, "upkeep run --only certificates --only repair --only compare --only doctor")
    wait(user, 0.25)
    assert "CLU-060" in must(user, DOCTOR, 1)
    must(user, "member start etcd-0")
    must(user, "member stop etcd-0")
    fault(user, "stop", 1)
    assert "CLU-060" in must(user, DOCTOR, 1)
