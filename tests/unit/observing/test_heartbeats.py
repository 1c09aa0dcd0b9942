"""A member that gives no sign of life works only if a leader hears it, whatever the gauges say."""

import asyncio
from copy import replace
from itertools import count
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import MemberMetrics
from etcdpilot.observing.members import silent_members

SILENT = "c"


def page(*, leads, lists):
    return MemberMetrics(0, connected=((SILENT, lists),), is_leader=leads, received=((SILENT, 0),))


@pytest.fixture
def is_unheard(monkeypatch):
    monkeypatch.setattr(silent_members, "PAUSES", (0, 0))
    monkeypatch.setattr(silent_members, "read_a_key", AsyncMock())

    def listen(pages, *, heard_by="", mute=""):
        received = count(1)

        async def metrics_at(member, *_):
            if member == mute:
                return Unknown("no answer")
            size = next(received) if member == heard_by else 0
            return Known(replace(pages[member], received=((SILENT, size),)))

        monkeypatch.setattr(silent_members, "metrics_at", metrics_at)
        return SILENT in asyncio.run(silent_members.unheard([SILENT], pages, Mock(distance=0)))

    return listen


@pytest.mark.parametrize(("by_leader", "by_follower"), [(True, True), (True, False), (False, True)])
def test_the_leader_decides_whoever_lists_the_connection(is_unheard, by_leader, by_follower):
    pages = {"a": page(leads=False, lists=by_follower), "b": page(leads=True, lists=by_leader)}
    assert is_unheard(pages)
    assert not is_unheard(pages, heard_by="b")
    assert not is_unheard(pages, mute="b")


def test_nothing_is_concluded_without_a_leader(is_unheard):
    assert not is_unheard({"a": page(leads=False, lists=True)})


def test_a_member_on_the_other_side_of_a_split_is_heard(is_unheard):
    pages = {"a": page(leads=True, lists=False), "b": page(leads=True, lists=True)}
    assert not is_unheard(pages, heard_by="b")
