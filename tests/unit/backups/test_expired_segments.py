"""Which files of a recording are deleted, and when the deletion stops."""

from copy import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from etcdpilot.backups.store_interface import FileLocked, InUse, NotThere
from etcdpilot.backups.stream import chain_retention
from etcdpilot.backups.stream.chains import Chain
from etcdpilot.backups.stream.segments import segment_name

DAY = timedelta(days=1)


def chain(cluster_id, *days_ago, problems=(), lost_end=""):
    """Each stretch takes a day and two segments, and has a base that is named after its age."""
    stretches = [
        SimpleNamespace(
            since=TODAY - age * DAY,
            last=SimpleNamespace(name=age, until=TODAY - (age - 1) * DAY),
            base=SimpleNamespace(name=age, needs_from=2 * at + 1, revision=1),
        )
        for at, age in enumerate(days_ago)
    ]
    return Chain(cluster_id, tuple(stretches), problems, lost_end, 2 * len(stretches))


TODAY = datetime.now(UTC)
CUT = replace(chain("a", 3, 2, 1), stretches=chain("a", 3, 2, 1).stretches[1:], problems=("cut",))


@pytest.mark.parametrize(
    ("recorded", "days", "is_intact", "deleted", "bases", "unclear"),
    [
        ([chain("a", 3, 2, 1)], 1, True, "a1 a2", {2, 1}, ""),
        ([chain("a", 3, 2, 1)], 0.9, True, "a1 a2 a3 a4", {1}, ""),
        ([chain("a", 3, 2, 1)], 1, False, "", {3, 2, 1}, ""),
        ([chain("a", 11, 2)], 8, True, "a1 a2", {2}, ""),
        ([chain("a", 12, 2)], 1, True, "", {12, 2}, ""),
        ([chain("a", 4), chain("b", 1)], 1, True, "a1 a2", {1}, ""),
        ([chain("a", 5, 4, 3, lost_end="cut"), chain("b", 1)], 1, True, "a1 a2 a3 a4", {3, 1}, "a"),
        ([chain("x", 4), chain("s", 3), chain("b", 1)], 1, True, "", {1}, "xs"),
        ([CUT], 1.9, True, "a1 a2", {2, 1}, ""),
        ([CUT], 2, True, "", {2, 1}, ""),
        ([CUT], 3, True, "", {2, 1}, ""),
    ],
)
async def test_only_own_segments_of_a_known_age_expire(
    monkeypatch, recorded, days, is_intact, deleted, bases, unclear
):
    """The chain x is of another cluster, and s is shared with one. Each segment has a mark."""
    monkeypatch.setattr(chain_retention, "has_intact_base", AsyncMock(return_value=is_intact))
    attribution = SimpleNamespace(shared_timelines={"s"}, selects=lambda name, *_: name != "x")
    sizes = {each.cluster_id: range(1, each.length + 1) for each in recorded}
    marks = {f"{segment_name('prod', x, at)}.mark" for x in sizes for at in sizes[x]}
    judged = AsyncMock(return_value=(SimpleNamespace(attribution=attribution), recorded))
    chains = SimpleNamespace(judged=judged, cluster="prod", sizes=sizes, marks=marks)
    pruning = await chain_retention.expired_segments(chains, days * DAY)
    names = [segment_name("prod", x, int(at)) for x, at in deleted.split()]
    assert set(pruning.segments) == {name + ending for name in names for ending in ("", ".mark")}
    assert (pruning.bases, pruning.unclear) == (bases, set(unclear))


@pytest.mark.parametrize(
    ("error", "goes_on"), [(NotThere, True), (FileLocked, False), (InUse, False)]
)
async def test_later_segments_stay_if_an_earlier_one_must(error, goes_on):
    names = tuple(map(str, range(3 * chain_retention.AT_ONCE + 1)))
    delete = AsyncMock(side_effect=[error("store", "no"), *names])
    chains = SimpleNamespace(store=SimpleNamespace(delete=delete))
    assert await chain_retention.delete_segments(chains, names) == goes_on
    tried = tuple(each.args[0] for each in delete.await_args_list)
    assert tried == (names if goes_on else names[: chain_retention.AT_ONCE])
