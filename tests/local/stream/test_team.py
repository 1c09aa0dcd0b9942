"""Recorded changes with a shared state: other machines, and keys that were exposed."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import unfinished
from lab.support.extent import only_long
from lab.support.local.changing import KILLED
from lab.support.waits import until
from tests.local.stream.recorded_cluster import PATIENCE, Recording

pytestmark = [pytest.mark.local, pytest.mark.timeout(900)]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Recording]:
    here = Recording.at(tmp_path, ETCDPILOT_DECRYPT_WITH=str(tmp_path / "key.txt"))
    here.begin_with(1).configure()
    yield here
    here.destroy()


def test_a_machine_without_the_snapshot_continues_with_the_same_revision(
    cluster: Recording,
) -> None:
    words = ("restore", "--at", "0s", "--yes-i-mean", "dev")
    with cluster.recorder():
        cluster.record("wanted")
        until(lambda: cluster.read("--at", "0s") == "wanted", PATIENCE)
    assert cluster.run_and_kill("before:4", *words).code == KILLED
    for unpacked in cluster.state.glob("members/*/data.restoring"):
        shutil.rmtree(unpacked)
    assert unfinished(StateFolder(cluster.state))
    fetched = cluster.state / "restoring.db"
    elsewhere = fetched.rename(cluster.path / "elsewhere.db")
    assert "Continuing the interrupted restore" in cluster.run(*words).err
    elsewhere.rename(fetched)
    assert cluster.read() == "wanted" and not fetched.exists()


@only_long
def test_any_command_removes_a_killed_drill(cluster: Recording) -> None:
    cluster.run("backup", "save")
    drill = cluster.state / "drill"
    for step in range(4, 24, 2):
        assert cluster.run_and_kill(f"before:{step}", "backup", "drill").code == KILLED
        if any(drill.rglob("db")):
            break
    assert any(drill.rglob("db"))
    cluster.run("status")
    assert not any(drill.rglob("db"))


@only_long
def test_the_advice_for_exposed_keys_keeps_all_moments_trusted(cluster: Recording) -> None:
    own, leaving = map(public_key_of, ((cluster.path / "key.txt").read_text(), new_identity()))
    second = str(cluster.path / "second")
    old = re.search(r"ssh-ed25519 [^\]]+", cluster.run("backup", "save").err)[0]
    cluster.configure(signed_by=[old], copy={"store": second}, recovery_key=own)
    shared = f"state:\n  store: {cluster.path}/shared\n  encrypt-to: [{own}, {leaving}]"
    cluster.edit("\nbackup:", f"\n{shared}\nbackup:")
    cluster.run("state", "share", "--yes")
    with cluster.recorder():
        cluster.record("before")
        cluster.edit(f", {leaving}", "")
        advice = cluster.run("state", "share", "--yes").out
        for line in re.findall(r"etcdpilot ((?:state remove backup|backup sign).*)", advice):
            said = cluster.run(*shlex.split(line), "--yes").out
        new = said.splitlines()[-1].strip()
        cluster.configure(signed_by=[new], copy={"store": second}, recovery_key=own)
        cluster.record("after")
    for store in (str(cluster.path / "first"), second):
        assert not cluster.run("backup", "list", "--store", store, "-o", "json").document[
            "untrusted"
        ]
        assert cluster.read("--at", "latest", "--store", store) == "after"
    assert len(cluster.periods()) == 1 and new != old
