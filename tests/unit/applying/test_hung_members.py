"""A member is restarted only if it makes no progress, and the quorum does not rest on it."""

import asyncio
from types import SimpleNamespace

import pytest

from etcdpilot.applying import hung_members
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.abilities import OF_SYSTEMD
from etcdpilot.model.state.member_state import Port
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.observing.probes.ports import PeerAnswer
from etcdpilot.platforms.pod_platform import MemberPods

NEVER = None
CASES = {
    "frozen": ({"port": Port.HANGS}, 10),
    "frozen, without a quorum": ({"port": Port.HANGS, "quorum": False}, 10),
    "loads its database": ({"port": Port.HANGS, "computes": True}, NEVER),
    "deadlocked": ({"computes": True}, 30),
    "deadlocked, with a large database": ({"data_seconds": 500}, 530),
    "defragments": ({"grows": True}, NEVER),
    "has just started": ({"age": 0}, 120),
    "may be needed for the quorum": ({"quorum": False}, NEVER),
    "behind a firewall": ({"port": Port.NO_CONNECTION, "quorum": False}, NEVER),
    "in a pod that is not ready": ({"ready": False, "quorum": False}, 30),
    "in a pod that serves its clients": ({"ready": True, "quorum": False}, NEVER),
}


class SilentMember(SimpleNamespace):
    """Stands for the context of the step, its clock, and the driver of the member `a`."""

    now, age, data_seconds = 0, 10_000, 0
    port, ready = Port.RESPONDS, None
    quorum, computes, grows = True, False, False
    wanted = SimpleNamespace(
        abilities=OF_SYSTEMD,
        machine=lambda _: SimpleNamespace(advertise_peer_urls=("http://127.0.0.1:2380",)),
    )

    @property
    def clock(self):
        return SimpleNamespace(monotonic=lambda: self.now)

    def driver(self, name):
        return self

    async def inspect(self):
        return SimpleNamespace(
            process=SimpleNamespace(pid=7),
            is_stopping=False,
            machine=SimpleNamespace(clock=self.now),
            started=-self.age,
            pod=None if self.ready is None else SimpleNamespace(is_ready=self.ready),
        )

    async def run_script(self, *_):
        if self.ready is not None:
            raise HostFailed("a", "no shell")
        return str(self.computes and self.now).encode()

    async def route_to(self, url):
        return str(url)

    async def data_size(self):
        return self.now if self.grows else 1

    async def membership(self):
        other = MemberState.VOTING if self.quorum else MemberState.DOWN
        return Membership.of(a=MemberState.DOWN, b=other, c=other)


@pytest.mark.parametrize("case", CASES)
async def test_a_silent_member_is_restarted_only_if_it_hangs(case, monkeypatch):
    state, expected = CASES[case]
    member = SilentMember(**state)
    for name, answer in (
        ("ask_peer", PeerAnswer(port=member.port)),
        ("time_for_data", member.data_seconds),
    ):
        monkeypatch.setattr(hung_members, name, lambda *_, answer=answer: asyncio.sleep(0, answer))
    monkeypatch.setattr(hung_members, "platform_of", MemberPods)
    detector = hung_members.HangDetector(member)
    while member.now < 1000 and not await detector.hangs("a"):
        member.now += 10
    assert member.now == (expected or 1000)
