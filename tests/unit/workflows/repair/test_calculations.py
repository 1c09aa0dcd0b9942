"""What `repair` works out before it changes anything: space, room and connections."""

from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.etcd.space import Compaction, SpaceForecast
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import (
    Cure,
    Data,
    HostState,
    MemberPicture,
    Move,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.observing.keys import compaction
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.workflows.change import room
from etcdpilot.workflows.change.peer_reach import (
    PeerEnd,
    reach_refusal,
    reply_refusal,
    restart_refusal,
)
from etcdpilot.workflows.repair.space_measuring import sizes_after
from etcdpilot.workflows.repair.step_finder import rejoining_after
from tests.unit.tables import cases

OLD, ALL = Compaction


@cases(
    "sizes, facts, choice",
    {
        "old history": ((50, 10), {"may_delete_history": True}, OLD),
        "few large revisions": ((100, 10), {}, ALL),
        "present keys": ((100, 98), {"may_delete_history": True}, None),
        "writes do not wait for an answer": ((90, 10), {}, OLD),
        "the answer is given": ((90, 10), {"may_delete_history": True}, ALL),
        "the mild way was too little": ((90, 10), {"tried": frozenset([OLD])}, ALL),
        "the alarm has come back": ((90, 90), {"tried": frozenset([ALL])}, None),
    },
)
def test_the_compaction_is_chosen_by_what_it_would_leave(sizes, facts, choice):
    after = dict(zip(Compaction, sizes, strict=True))
    assert SpaceForecast(100, 100, after, has_alarm=True, **facts).choice is choice


@cases(
    "live, done, kept_from, sizes",
    {
        "old revisions": (10, set(), 500, [10, 10]),
        "keys were deleted among the last revisions": (10, set(), 1, [100, 10]),
        "no history, so its deletion is not asked for": (92, set(), 1, [92, 92]),
        "the estimate was too low": (92, {OLD}, 1, [100, 100]),
        "nothing is left to try": (10, {ALL}, 500, [100, 100]),
    },
)
def test_a_measured_size_outranks_an_estimate(live, done, kept_from, sizes):
    assert list(sizes_after(100, Mock(live_bytes=live), live, done, kept_from).values()) == sizes


@pytest.mark.parametrize(("is_full", "checked"), [(False, ("a", "b")), (True, ())])
async def test_all_who_rejoin_need_room_before_the_first_removal(monkeypatch, is_full, checked):
    spent = (HostState.UP, ServiceState.DOWN, Data.UNUSABLE, Seat.VOTER)
    picture = Picture(tuple(MemberPicture(x, *spent) for x in "ab"), True, is_full=is_full)
    monkeypatch.setattr(room, "ask_only", AsyncMock(return_value=Mock(answers={})))
    refuse_all = AsyncMock(side_effect=lambda demands, _: tuple(x.member for x in demands))
    monkeypatch.setattr(room, "managed_room_refusals", refuse_all)
    plan = Plan("", Membership(), tuple(planned_steps([RemoveMember("a", "1", "")], Membership())))
    later = rejoining_after(Move(Cure.REMOVE, ("a",)), picture)
    assert (await room.with_room_to_join(plan, Mock(), later)).refusals == checked


def end(name, address, says, *, listens):
    installed = Mock(engine=None, **{"log.container": (), "machine.name": name})
    installed.machine.run = AsyncMock(return_value=says)
    return PeerEnd(name, urls_in(f"http://{address}:2380"), installed, listens)


@cases(
    "address, outward, inward, is_refused",
    {
        "only its own port is closed, because it is down": ("peer", b"", b"REFUSED", False),
        "no probe can run": ("peer", b"", b"", False),
        "the peer refuses it": ("peer", b"REFUSED", b"REFUSED", True),
        "calls to it are dropped": ("peer", b"", b"SILENT", True),
        "the peer is at loopback": ("localhost", b"", b"REFUSED", True),
    },
)
async def test_a_member_rejoins_only_if_it_meets_its_peers(address, outward, inward, is_refused):
    member, peer = end("a", "own", outward, listens=False), end("b", address, inward, listens=True)
    assert bool(await reach_refusal(member, [peer])) == is_refused


@pytest.mark.parametrize("outward", [b"", b"SILENT"])
@pytest.mark.parametrize("inward", [b"", b"REFUSED"])
async def test_a_member_restarts_only_if_it_can_reconnect_in_one_direction(outward, inward):
    member, peer = end("a", "own", outward, listens=True), end("b", "peer", inward, listens=True)
    assert bool(await restart_refusal(member, [peer])) == bool(outward and inward)


@pytest.mark.parametrize("announced", ["peer", "localhost"])
async def test_an_empty_member_must_reach_the_url_in_the_options_of_the_leader(announced):
    member, leader = end("a", "own", b"", listens=False), end("b", "peer", b"", listens=True)
    leader.installed.urls.return_value = (f"http://{announced}:2380",)
    assert bool(await reply_refusal(member, leader)) == (announced == "localhost")


async def test_etcd_need_not_load_all_of_a_large_history(monkeypatch):
    watch = AsyncMock(return_value=compaction.STEP * 2**20)
    monkeypatch.setattr(compaction, "watched_bytes", watch)
    assert await compaction.written_after(None, 4000, 5000, 2**31) == 1000 * 2**20
    watch.assert_awaited_once_with(None, 5001 - compaction.STEP, 5000)
