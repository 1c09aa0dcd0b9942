"""Which clusters the dashboard shows, and how it follows them."""

from __future__ import annotations

import asyncio
import json
from copy import replace
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.console.selecting.endpoint_selection import ClusterOptions
from etcdpilot.features.dashboard.clusters import WatchedCluster
from etcdpilot.features.dashboard.command import watched
from etcdpilot.features.dashboard.news import News
from etcdpilot.features.dashboard.verdict_wording import verdict
from etcdpilot.model.selection import Selection
from tests.unit.features.dashboard.sample_dashboard import status

MANAGED = {
    "name": "prod",
    "etcd": {"version": "3.6.18"},
    "members": [{"name": "a", "host": "10.0.0.1"}],
}


def written(path: Path, document: object) -> str:
    path.write_text(json.dumps(document))
    return str(path)


def test_options_for_certificates_are_for_the_endpoints_beside_a_cluster_file(
    tmp_path: Path,
) -> None:
    file = written(tmp_path / "cluster.yaml", MANAGED)
    other = ClusterOptions(("https://10.0.0.9:2379",), cacert="/tls/ca.crt")
    shown = list(watched((file,), None, other, News()))
    assert [each.external for each in shown] == [ClusterOptions(), other]


def test_commands_to_copy_name_the_state_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    written(tmp_path / "cluster.yaml", MANAGED)
    (named,) = watched(("cluster.yaml",), "my state", ClusterOptions(), News())
    assert named.selection == Selection("cluster.yaml", "my state")
    (found,) = watched((), "other", ClusterOptions(), News())
    assert found.selection == Selection(state="other")


def test_backups_of_an_external_cluster_are_in_the_store_of_its_file(tmp_path: Path) -> None:
    document = {
        "name": "prod",
        "hosts": {"kind": "external"},
        "access": {"endpoints": ["http://10.0.0.1:2379"]},
        "backup": {"store": str(tmp_path / "backups")},
    }
    file = written(tmp_path / "cluster.yaml", document)
    (cluster,) = watched((file,), None, ClusterOptions(), News())
    cluster.chosen, cluster.root = cluster.choose(), tmp_path / "state"
    assert cluster.store().url == f"file://{tmp_path}/backups"


async def test_the_cluster_is_examined_again_after_its_connections_were_closed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """They are closed when the cluster file changes, also while the cluster is being examined."""
    cluster = WatchedCluster("prod", pytest.fail, ClusterOptions(), Selection(), News())
    first, second, examined = object(), object(), asyncio.Event()
    monkeypatch.setattr(News, "has_readers", True)
    context: Any = first
    cluster.context = context

    async def look() -> None:
        if cluster.context is first:
            cluster.context = second  # type: ignore[assignment]
            raise RuntimeError("The client is closed.")
        examined.set()

    following = asyncio.create_task(cluster._again(look, lambda: 60))
    async with asyncio.timeout(5):
        await examined.wait()
    following.cancel()


@pytest.mark.parametrize(
    ("answers", "shown"),
    [
        (["unreachable", "voting"], "voting"),
        (["unreachable"] * 2, "unreachable"),
        (["down"], "down"),
    ],
)
async def test_a_member_that_answers_late_once_is_not_said_to_have_failed(
    monkeypatch: pytest.MonkeyPatch, answers: list[str], shown: str
) -> None:
    waiting = list(answers)

    async def look(_context: object) -> object:
        state = waiting.pop(0)
        found = status(() if state == "voting" else ("etcd-0",))
        return replace(found, members=(replace(found.members[0], state=state), *found.members[1:]))

    monkeypatch.setattr("etcdpilot.features.dashboard.clusters.status_of_cluster", look)
    cluster = WatchedCluster("prod", pytest.fail, ClusterOptions(), Selection(), News())
    found = await cluster._confirmed_look(None)
    assert found.members[0].state == shown and not waiting


async def test_after_an_unexpected_error_the_health_is_unknown_and_the_looks_go_on(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    tries = asyncio.Semaphore(0)

    def choose() -> Any:
        tries.release()
        raise OSError(24, "Too many open files")

    monkeypatch.setattr("etcdpilot.features.dashboard.clusters.AGAIN_SECONDS", 0)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    cluster = WatchedCluster("prod", choose, ClusterOptions(), Selection(), News())
    cluster.status = status()
    watching = asyncio.create_task(cluster._watch())
    async with asyncio.timeout(30):
        for _ in range(3):
            await tries.acquire()
    watching.cancel()
    assert verdict(cluster).word == "Unknown" and "Too many open files" in str(cluster.problem)
    assert len(list(tmp_path.glob("etcdpilot-*.txt"))) == 1
