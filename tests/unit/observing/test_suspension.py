"""A suspended process is watched only as long as earlier looks leave a doubt."""

from types import SimpleNamespace

import pytest

from etcdpilot.observing.members import suspension

MEMBER = SimpleNamespace(advertise_peer_urls=["http://192.0.2.1:2380"])


class WatchedProcess:
    def __init__(self, runs_at):
        self.now, self.runs_at = 0.0, runs_at

    def monotonic(self):
        return self.now

    async def run_script(self, doing, script, pid, seconds):
        self.now += float(seconds)
        return b"2" if self.now >= self.runs_at else b"1"


@pytest.mark.parametrize(
    ("asked_at", "runs_at", "is_still", "known_at"),
    [(3, 99, True, 3), (1, 99, True, 2), (1, 1.5, False, 2), (3, 1, True, 5)],
)
async def test_earlier_looks_count_unless_it_has_run_since(
    monkeypatch, asked_at, runs_at, is_still, known_at
):
    process = WatchedProcess(runs_at)
    monkeypatch.setattr(suspension, "time", process)
    monkeypatch.setattr(suspension, "LAST_RUN", {})
    assert await suspension.stands_still(MEMBER, 7, process, 0.2)
    process.now = asked_at

    assert await suspension.stands_still(MEMBER, 7, process, 2) is is_still
    assert process.now == known_at
