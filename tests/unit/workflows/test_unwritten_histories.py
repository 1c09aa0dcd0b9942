"""A rebuild asks which history to keep only if more than one has a write."""

from copy import replace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.drivers.chart_pods import ChartPods
from etcdpilot.model.advice import Remedy
from etcdpilot.model.consent import Consent
from etcdpilot.model.errors import Refused
from etcdpilot.model.next_step import ACCEPT_LOSS, REBUILD, Question, Repair, Topic
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.planning.repair.faults import INTERRUPTED
from etcdpilot.workflows.repair.foreign.volume_members import keeping_only_writes
from etcdpilot.workflows.repair.rebuild.site import CONTAINERS, RebuildSite
from etcdpilot.workflows.repair.repair_interface import RepairRun
from tests.unit.data_copies import data_copy
from tests.unit.workflows.repair.runs import preparation_of
from tests.unit.workflows.stopped_members import MEMBERS, request, stopped_member

WRITTEN, EMPTY = data_copy("old", "1", revision=9), data_copy("new", "1", has_no_write=True)


WRITES = {
    "a key": [request(4, b"later", b"1")],
    "a deleted key": [request(4, b"later", b"1"), request(5, b"later")],
    "a lease": [request(8, 60, 7)],
    "a role": [request(1200, b"reader")],
}


def question(cure=Cure.REBUILD):
    repair = Repair(INTERRUPTED, Remedy(), move=Move(cure))
    answers = (replace(repair, consent=Consent((x,)), options=(("--member", x),)) for x in MEMBERS)
    return Question(INTERRUPTED, Topic.HISTORY, "", tuple(answers))


def presumed_choice():
    return keeping_only_writes(question(), [(EMPTY,), (WRITTEN,)], [])


@pytest.mark.parametrize(
    ("other", "options", "cure"),
    [
        pytest.param((data_copy("new", "1"),), [], Cure.REBUILD, id="unread"),
        pytest.param((EMPTY, data_copy("c", "1", revision=2)), [], Cure.REBUILD, id="one written"),
        pytest.param((EMPTY,), [("--member", "new")], Cure.REBUILD, id="named"),
        pytest.param((EMPTY,), [], Cure.REJOIN, id="not read again"),
    ],
)
def test_no_choice_is_presumed_without_proof_or_against_the_user(other, options, cure):
    assert keeping_only_writes(question(cure), [other, (WRITTEN,)], options) == question(cure)


def rebuild_beside(requests, folder, repair, *options):
    """Plan for two histories with the same cluster ID. The new one is in the later term."""
    members = {
        "old": stopped_member(folder, "old", 2, [request(4, b"precious", b"kept")]),
        "new": stopped_member(folder, "new", 5, requests),
    }

    def refuse(question, _options):
        raise Refused(question.topic.value, code=question.code)

    run = RepairRun(Mock(ask=refuse), list(options), None)
    site = RebuildSite(members, AsyncMock(), CONTAINERS, AsyncMock())
    return preparation_of(site, run, repair, folder / "work")


# The diagnosis has shown the second history, or only the files of the stopped members do.
EARLY, LATE = presumed_choice(), Repair(INTERRUPTED, Remedy())


@pytest.mark.parametrize("repair", [EARLY, LATE], ids=["early", "late"])
async def test_a_history_without_writes_needs_no_question(tmp_path, repair):
    cluster = await rebuild_beside([], tmp_path, repair, REBUILD).choose()
    assert b"precious" in cluster.new.snapshot.read_bytes()


@pytest.mark.parametrize(
    ("write", "repair"),
    [("a key", LATE), ("a deleted key", EARLY), ("a lease", EARLY), ("a role", LATE)],
)
async def test_a_history_with_any_write_needs_the_question(tmp_path, repair, write):
    with pytest.raises(Refused, match=Topic.HISTORY.value):
        await rebuild_beside(WRITES[write], tmp_path, repair, REBUILD, ACCEPT_LOSS).choose()


async def test_a_presumed_choice_is_no_consent_to_a_rebuild(tmp_path):
    with pytest.raises(Refused, match=Topic.CONSENT.value):
        await rebuild_beside([], tmp_path, presumed_choice()).choose()


async def test_empty_pods_get_no_time_to_found_a_cluster_while_the_others_stop(monkeypatch):
    pods = [{"metadata": {"name": name}} for name in ("old", "new")]
    monkeypatch.setattr(ChartPods, "pods", AsyncMock(side_effect=[[], pods, []]))
    api = AsyncMock()
    await ChartPods(api, Mock(), {"metadata": {"name": "etcd"}}, 2, unusable=("new",)).stop("new")
    deletion, scaling, *later = api.method_calls
    assert [call.kwargs["grace_seconds"] for call in later] == [None, 1]
    assert (deletion.args[-1], deletion.kwargs) == ("new", {"grace_seconds": 1})
    assert scaling.args[-1]["spec"] == {"replicas": 0}
