"""After all members have returned to the older release, no new member can start until the downgrade
is ended."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from etcdpilot.applying import members
from etcdpilot.etcd.call_errors import Rejected, UnknownOutcome
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.state.observation import EtcdObservation


@pytest.mark.parametrize(
    ("versions", "target", "ended"),
    [
        (("3.6.18", "3.6.18"), "3.6.0", True),
        (("3.6.18", "3.7.5"), "3.6.0", False),
        (("3.6.18", None), "3.6.0", False),
        (("3.6.18", "3.6.18"), "", False),
        (("3.5.37", "3.5.37"), None, True),
        (("3.5.37", "3.6.18"), None, False),
        (("3.5.37", None), None, False),
        (("3.5.37", "never started"), None, True),
    ],
)
async def test_a_completed_downgrade_is_ended_before_a_member_joins(
    monkeypatch: pytest.MonkeyPatch,
    versions: tuple[str | None, ...],
    target: str | None,
    ended: bool,
) -> None:
    told = list[str]()

    async def ask(connection: object) -> object:
        answers = [
            Known(SimpleNamespace(version=version, downgrade_target=target))
            if version
            else Unknown("down")
            for version in versions
            if version != "never started"
        ]
        return EtcdObservation(Unknown("not asked"), tuple(enumerate(answers)))

    async def entries(connection: object) -> list[SimpleNamespace]:
        return [
            SimpleNamespace(name="" if version == "never started" else "etcd-0")
            for version in versions
        ]

    async def cancel(timeout: float) -> None:
        if told:
            raise Rejected("Downgrade", "no inflight downgrade job")
        told.append("ended")
        if target is None:
            raise UnknownOutcome("Downgrade", "etcd 3.5 does not answer, and has done it")

    client = SimpleNamespace(maintenance=SimpleNamespace(cancel_downgrade=cancel))
    monkeypatch.setattr(members, "ask", ask)
    monkeypatch.setattr(members, "entries", entries)
    await members.end_completed_downgrade(SimpleNamespace(client=lambda: client))  # type: ignore[arg-type]
    assert told == (["ended"] if ended else [])
