"""When a learner is promoted, and which member is asked to do it."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.applying import members
from etcdpilot.applying.members import leader_of
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.steps.member_steps import PromoteLearner
from etcdpilot.observing.clock import SystemClock


def test_the_leader_is_asked_because_followers_do_not_pass_on_the_user_of_a_certificate() -> None:
    client = SimpleNamespace(cluster="any", at=lambda endpoint: SimpleNamespace(cluster=endpoint))
    connection = SimpleNamespace(client=lambda: client, endpoints={"a": "at a", "b": "at b"})

    def asked(leader: str) -> str:
        statuses = [(name, Known(SimpleNamespace(is_leader=name == leader))) for name in "ab"]
        return leader_of(SimpleNamespace(statuses=statuses), connection)

    assert [asked("a"), asked("b"), asked("none")] == ["at a", "at b", "any"]


async def test_a_learner_that_has_stopped_during_the_step_is_not_promoted(monkeypatch) -> None:
    """etcd would accept it, and a cluster with one voter would lose its quorum."""
    learner = SimpleNamespace(id=2, is_learner=True)
    observed = EtcdObservation(Unknown("not asked"), (("b", Unknown("it has stopped")),))
    leader = SimpleNamespace(promote=AsyncMock(side_effect=AssertionError("it was promoted")))
    monkeypatch.setattr(members, "entry_of", AsyncMock(return_value=learner))
    monkeypatch.setattr(members, "ask", AsyncMock(return_value=observed))
    monkeypatch.setattr(members, "leader_of", lambda *_: leader)
    wanted = SimpleNamespace(has_hosts=False)
    context = Mock(wanted=wanted, clock=SystemClock())
    monkeypatch.setattr(members, "PATIENCE", -1)
    monkeypatch.setattr(members, "time_for_data", AsyncMock(return_value=0))
    with pytest.raises(ClusterFailed, match="it does not answer"):
        await members.promote(PromoteLearner("b"), context)
