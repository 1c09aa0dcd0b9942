"""Which member is asked to promote a learner."""

from __future__ import annotations

from types import SimpleNamespace

from etcdpilot.applying.members import leader_of
from etcdpilot.model.knowledge import Known


def test_the_leader_is_asked_because_followers_do_not_pass_on_the_user_of_a_certificate() -> None:
    client = SimpleNamespace(cluster="any", at=lambda endpoint: SimpleNamespace(cluster=endpoint))
    connection = SimpleNamespace(client=lambda: client, endpoints={"a": "at a", "b": "at b"})

    def asked(leader: str) -> str:
        statuses = [(name, Known(SimpleNamespace(is_leader=name == leader))) for name in "ab"]
        return leader_of(SimpleNamespace(statuses=statuses), connection)

    assert [asked("a"), asked("b"), asked("none")] == ["at a", "at b", "any"]
