"""A dashboard without a cluster, and a client for it."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.console.selecting.endpoint_selection import ClusterOptions
from etcdpilot.features.dashboard.clusters import WatchedCluster
from etcdpilot.features.dashboard.layout import MENU
from etcdpilot.features.dashboard.logins_and_sessions import Logins
from etcdpilot.features.dashboard.news import News
from etcdpilot.features.dashboard.server import Dashboard
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.selection import Selection
from etcdpilot.model.state.membership import Membership, MemberState, Quorum
from tests.support.asgi import Answer, ask

NAMES = ("etcd-0", "etcd-1", "etcd-2")
WELL = Membership.from_states(dict.fromkeys(NAMES, MemberState.VOTING))
PLACES = (*(place for place, _ in MENU), "member?name=etcd-1", "undo", "undo-events", "plans")
SAME_SITE = {"origin": "http://127.0.0.1:8390"}


def status(down: tuple[str, ...] = (), leader: str | None = "etcd-0") -> Status:
    rows = tuple(
        MemberRow(
            name,
            f"{place + 1:x}",
            "down" if name in down else "voting",
            ("https://10.0.0.1:2380",),
            ("https://10.0.0.1:2379",),
            version="3.6.18",
            db_size=2**20,
            db_size_in_use=2**19,
            is_leader=name == leader,
            applied_index=100,
            certificate_expires=datetime.now(UTC) + timedelta(days=300),
            errors=("connection refused",) if name in down else (),
        )
        for place, name in enumerate(NAMES)
    )
    return Status("prod", "1", 7, leader, Quorum(3, 3 - len(down)), "3.6.18", rows, ())


@pytest.fixture
def cluster(tmp_path: Path) -> WatchedCluster:
    def choose() -> Any:
        raise HostFailed("prod", "This test has no cluster.")

    found = WatchedCluster("prod", choose, ClusterOptions(), Selection(), News(), name="prod")
    found.status, found.root = status(), tmp_path / "state"
    return found


class Browser:
    """A browser that has logged in."""

    def __init__(self, cluster: WatchedCluster, home: Path, *, changes: bool) -> None:
        self.logins = Logins(8390, home)
        self.dashboard = Dashboard([cluster], cluster.news, self.logins, changes=changes)
        self.app = self.dashboard.application()
        session = self.logins.log_in(self.logins.new_link().rpartition("/")[2])
        self.cookie = {"cookie": f"{self.logins.cookie}={session}"}

    async def get(self, path: str, **headers: str) -> Answer:
        return await ask(self.app, "GET", path, {**self.cookie, **headers})

    async def post(self, path: str, body: str = "", **headers: str) -> Answer:
        return await ask(self.app, "POST", path, {**self.cookie, **SAME_SITE, **headers}, body)


@pytest.fixture
def browser(cluster: WatchedCluster, tmp_path: Path) -> Browser:
    return Browser(cluster, tmp_path, changes=True)
