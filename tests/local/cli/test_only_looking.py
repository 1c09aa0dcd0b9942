"""Commands and pages that only look leave the state directory as it is."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.support.local.changing import Cluster, reserve_port_pairs
from lab.support.local.dashboard_server import Server
from lab.support.waits import until
from tests.support.commands_by_effect import LOOKING

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]
PAGES = ("", "members", "space", "backups", "certificates", "keys", "plans", "timeline")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Its records lack the ID of its member, which every plan finds out."""
    found = Cluster.at(tmp_path_factory.mktemp("looking")).begin_with(1)
    found.run("backup", "save")
    identity = found.state / "identity.json"
    identity.write_text(json.dumps(json.loads(identity.read_text()) | {"member_ids": []}))
    yield found
    found.destroy()


def contents(root: Path) -> dict[Path, tuple[bytes, int]]:
    """Without the files of the members, which etcd writes."""
    return {
        path: (path.read_bytes(), path.stat().st_mtime_ns)
        for path in root.rglob("*")
        if path.is_file() and path.relative_to(root).parts[0] != "members"
    }


@pytest.mark.parametrize("command", LOOKING)
def test_a_command_that_looks_writes_nothing(cluster: Cluster, command: str):
    before = contents(cluster.state)
    ended = cluster.run(*command.split(), *LOOKING[command], code=None)
    assert ended.code in (0, 1), ended.err
    assert contents(cluster.state) == before


@pytest.mark.parametrize("command", ["plan", "status", "doctor", "pki status", "env"])
def test_looking_at_a_new_cluster_creates_no_state_directory(cluster: Cluster, command: str):
    ended = cluster.run(*command.split(), *new_cluster(cluster), code=None)
    assert ended.code in (0, 1), ended.err
    assert not (cluster.path / "new" / "state").exists()


def new_cluster(cluster: Cluster) -> tuple[str, ...]:
    file = cluster.path / "new" / "cluster.yaml"
    if not file.exists():
        file.parent.mkdir()
        text = cluster.file.read_text().replace("name: dev", "name: new")
        for old, new in zip(cluster.ports[0], reserve_port_pairs()[0], strict=True):
            text = text.replace(str(old), str(new))
        file.write_text(text)
    return ("-f", str(file), "--state", str(file.parent / "state"))


def test_a_saved_plan_of_a_new_cluster_records_only_its_token_and_an_empty_list(
    cluster: Cluster, tmp_path: Path
):
    place = (*new_cluster(cluster)[:2], "--state", str(tmp_path / "state"))
    cluster.run("plan", *place, "--out", str(tmp_path / "plan.json"))
    written = {path.name for path in (tmp_path / "state").iterdir()}
    assert written == {"format.json", "identity.json", "revoked.json", "lock", ".gitignore"}
    token = json.loads((tmp_path / "state" / "identity.json").read_text())["token"]
    cluster.run("plan", *place, "--out", str(tmp_path / "again.json"))
    assert json.loads((tmp_path / "state" / "identity.json").read_text())["token"] == token


def test_the_pages_of_the_dashboard_write_nothing(cluster: Cluster):
    before, server = contents(cluster.state), Server(cluster)
    server.start()
    try:
        server.log_in()
        until(lambda: server.states().get("etcd-0") == "voting")
        assert {server.ask("GET", f"/c/dev/{page}")[0] for page in PAGES} == {200}
        for action in ("apply", "renew"):
            path = f"/c/dev/plan.json?do={action}"
            plan = until(lambda path=path: (found := server.document(path))["ready"] and found)
            assert plan["error"] is None
    finally:
        server.kill()
    assert contents(cluster.state) == before
