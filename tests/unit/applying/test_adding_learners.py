"""When a learner is added."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.applying import cluster_versions, members


@pytest.mark.parametrize("versions", [["not_decided", "not_decided", "3.5.0"], ["3.5.0"], [""]])
async def test_a_learner_is_added_only_after_the_leader_has_set_a_version(monkeypatch, versions):
    """A member that does not tell its version holds nothing up."""
    reported = AsyncMock(side_effect=versions)
    observed = SimpleNamespace(answers={"a": SimpleNamespace(is_leader=True)})
    monkeypatch.setattr(cluster_versions, "reported_version", reported)
    monkeypatch.setattr(cluster_versions, "ask", AsyncMock(return_value=observed))
    monkeypatch.setattr(members, "end_completed_downgrade", AsyncMock())
    monkeypatch.setattr(members, "entries", AsyncMock(return_value=[Mock(peer_urls=["http://a"])]))
    context = Mock(clock=SimpleNamespace(monotonic=lambda: 0, sleep=AsyncMock()))
    context.connection.endpoints = {"a": "at a"}
    questions_before = []

    async def add_learner(peer_urls):
        questions_before.append(reported.await_count)

    context.connection.client().cluster.add_learner = add_learner
    await members.add_learner(Mock(peer_urls=["http://b"]), context)
    assert questions_before == [len(versions)]
