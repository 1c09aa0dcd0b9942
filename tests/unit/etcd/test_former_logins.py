"""A cluster and its members from before a restore never share a token."""

from unittest.mock import AsyncMock

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.observing.members import member_status

URLS = {"new": "http://127.0.0.1:1", "old": "http://127.0.0.1:2"}


async def test_a_returned_member_has_its_own_login_until_it_has_rejoined(monkeypatch):
    connection = ClusterConnection(URLS, None, user="root", password="x", avoided=["old"])
    monkeypatch.setattr(member_status, "status_at", AsyncMock())
    try:
        for former, expected in (("of a former cluster", 2), (None, 1)):
            monkeypatch.setattr(member_status, "former_cluster_at", AsyncMock(return_value=former))
            await member_status.statuses_of(connection, tuple(URLS), frozenset(URLS), 1)
            logins = {connection.client().at(url)._calls._login for url in URLS.values()}
            assert len(logins) == expected
    finally:
        await connection.close()
