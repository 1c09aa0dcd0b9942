"""A released commit builds a cluster, and today's code goes on with it."""

from __future__ import annotations

import re
import signal
from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest

from lab.support.commits import unpack
from lab.support.crash_injection import WITH_CRASH
from lab.support.extent import long_case, only_long
from lab.support.local.commands import Folder
from tests.released.program import (
    ETCD,
    LATEST,
    NO_ETCD,
    NO_HISTORY,
    PROJECT,
    RELEASES,
    Program,
    oldest_and_newest,
    releases_with,
)
from tests.released.session import Session, free_ports
from tests.released.team_session import RECORDED_KEY, RECORDED_VALUE, TeamSession

pytestmark = pytest.mark.local


@pytest.fixture(scope="module")
def tree_of(tmp_path_factory) -> Callable[[str], Path]:
    """Unpack each release once, so that Python also compiles it only once."""

    @cache
    def unpacked(release: str) -> Path:
        return unpack(release, tmp_path_factory.mktemp("release")) or pytest.skip(NO_HISTORY)

    return unpacked


@pytest.fixture(params=oldest_and_newest(RELEASES))
def tree(request, tree_of) -> Path:
    return tree_of(request.param)


def edit(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


@pytest.mark.parametrize("options", [(), long_case(("--no-tls",))], ids=["tls", "plain"])
def test_a_cluster_of_a_release_needs_no_restart(folder: Folder, tree, options):
    released = Program(tree, folder)
    released.run("up", *options)
    released.run("kv", "put", "a", "1")
    members = folder.members()
    assert len(members) == 3 and folder.run("status", "-o", "json").document["cluster"]["healthy"]
    assert [each["step"] for each in folder.run("plan", "-o", "json").document["steps"]] == [
        "WriteFiles"
    ]
    for words in (("apply", "--yes"), ("up",), ("plan", "--exit-code")):
        folder.run(*words)
    folder.check_health()
    assert folder.members() == members
    assert folder.run("kv", "get", "a", "--raw").out.strip() == "1"
    files = folder.path / ".etcdpilot/dev/members/etcd-0"
    assert "peer_endpoints" in (files / "guard.sh").read_text()
    assert "peer_endpoints" in (files / "etcdpilot.json").read_text()
    folder.run("down")
    assert folder.members() == {}


@pytest.mark.parametrize("tree", [LATEST], indirect=True)
def test_the_first_revocation_locks_out_a_client_of_a_release(folder: Folder, tree):
    released, state = Program(tree, folder), folder.path / ".etcdpilot/dev"
    released.run("up", "--members", "1")
    released.run("pki", "client", "web", "--out", "web")
    url = folder.run("member", "list", "-o", "json").document[0]["client_urls"][0]
    login = ("--cacert", str(state / "ca.crt"), "--cert", "web/web.crt", "--key", "web/web.key")
    put = ("kv", "put", "a", "1", "--endpoints", url, *login, "--timeout", "5s")
    folder.run(*put)
    folder.run("pki", "revoke", "web", "--yes")
    assert folder.run(*put, code=None).code != 0
    folder.run("plan", "--exit-code")


@pytest.mark.parametrize("tree", [LATEST], indirect=True)
def test_a_plan_of_a_release_adds_a_member(folder: Folder, tree):
    released, file = Program(tree, folder), folder.path / ".etcdpilot/dev/cluster.yaml"
    released.run("up", "--members", "1")
    client, peer, *_ = free_ports()
    edit(
        file,
        "members:\n",
        f"members:\n  - {{name: new, client-port: {client}, peer-port: {peer}}}\n",
    )
    released.run("plan", "--out", "plan.json")
    before = folder.members()
    folder.run("apply", "plan.json", "--yes")
    assert before.items() < folder.members().items()
    timers = {
        re.search(r"heartbeat-interval=\d+", path.read_text())[0]
        for path in file.parent.glob("members/*/run")
    }
    assert len(timers) == 1


@only_long
@pytest.mark.skipif(ETCD is None, reason=NO_ETCD)
@pytest.mark.parametrize("tree", [LATEST], indirect=True)
def test_a_first_plan_of_a_release_is_carried_out_once(folder: Folder, tree):
    Session(Program(tree, folder), ETCD.directory, free_ports()).plan()
    folder.run("--state", "state", "apply", "plan.json", "--yes")
    assert len(folder.members()) == 3
    folder.run("--state", "state", "plan", "--exit-code")
    folder.run("--state", "state", "apply", "plan.json", "--yes", code=4)


@only_long
@pytest.mark.parametrize("tree", [LATEST], indirect=True)
def test_a_plan_of_a_release_for_a_change_is_refused_while_the_cluster_differs(folder, tree):
    released, file = Program(tree, folder), folder.path / ".etcdpilot/dev/cluster.yaml"
    released.run("up", "--timers", "default")  # no election changes the order of the restarts
    edit(file, "etcd:\n", "etcd:\n  options: {log-level: warn}\n")
    released.run("plan", "--out", "plan.json")
    before = folder.members()
    script = file.parent / "members/etcd-1/run"
    edit(script, "--name=", "--metrics=extensive --name=")
    assert "out of date" in folder.run("apply", "plan.json", "--yes", code=4).err
    assert folder.members() == before
    edit(script, "--metrics=extensive ", "")
    folder.run("apply", "plan.json", "--yes")
    assert len(folder.members().items() - before.items()) == 3
    folder.run("plan", "--exit-code")


@pytest.mark.skipif(ETCD is None, reason=NO_ETCD)
@pytest.mark.parametrize("tree", oldest_and_newest(releases_with("team")), indirect=True)
def test_a_restore_in_which_a_release_was_killed_is_finished(folder, tree):
    released = TeamSession(Program(tree, folder), ETCD.directory, free_ports())
    released.build()
    released.run("kv del /app --prefix --yes")
    restore = "restore --at latest --yes --yes-i-mean dev"
    killed = (*WITH_CRASH, "after:5", "--state", "state", *restore.split())
    released.program.python(*killed, code=-signal.SIGKILL)

    today = TeamSession(Program(PROJECT, folder), ETCD.directory, released.ports)
    today.run("apply --yes", code=3)
    today.run(restore)
    assert today.run(f"kv get {RECORDED_KEY} --raw").strip() == RECORDED_VALUE
    today.run("plan --exit-code")
