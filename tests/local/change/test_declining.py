"""A change that is declined, or that cannot be confirmed, leaves everything as it was."""

from __future__ import annotations

import hashlib
import os
import pty
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.support.etcd_versions import all_versions
from lab.support.extent import only_long
from lab.support.local.changing import Cluster, reserve_port_pairs

pytestmark = [pytest.mark.local, pytest.mark.timeout(240)]

REFUSED = 3
OLDER = next((each for each in all_versions() if each.version == "3.5.37"), None)
NEWER = next((each for each in all_versions() if each.version == "3.6.18"), None)

CHANGES = {
    "add": ("member", "add", "etcd-3"),
    "remove": ("member", "remove", "etcd-2"),
    "replace": ("member", "replace", "etcd-1", "--allow-reduced-redundancy"),
    "upgrade": ("upgrade", "3.6.18", "--etcd-dir", str(NEWER.directory) if NEWER else ""),
    "restart": ("restart",),
    "defrag": ("defrag", "--all"),
    "renew certificates": ("pki", "renew"),
    "rotate CAs": ("pki", "rotate-ca"),
    "restore": ("restore", "kept.db"),
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if OLDER is None or NEWER is None:
        pytest.skip("etcd 3.5.37 and 3.6.18 are not on this machine; lab/bin/binaries brings them")
    here = Cluster.at(tmp_path_factory.mktemp("declining"))
    here.begin_with(3, "--etcd-dir", str(OLDER.directory / "etcd"))
    here.run("backup", "save", "kept.db")
    yield here
    here.destroy()


def everything(cluster: Cluster) -> dict[str, str]:
    """Mode and digest of every file of the cluster, except the lock and the files that etcd writes.
    Also the process ID of each running member."""
    files = (
        path for path in cluster.state.rglob("*") if path.is_file() and not changes_by_itself(path)
    )
    found = {str(path): f"{path.stat().st_mode:o} {digest(path)}" for path in files}
    return found | {name: str(pid) for name, pid in cluster.members().items()}


def changes_by_itself(path: Path) -> bool:
    return "data" in path.parts or path.suffix == ".log" or path.name == "lock"


def digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def answer_no(cluster: Cluster, *arguments: str) -> int:
    """Run a command at a terminal of its own and answer "n"; returns its exit code."""
    controller, terminal = pty.openpty()
    command = subprocess.Popen(
        cluster.command(*arguments), cwd=cluster.path, env=cluster.environment, stdin=terminal, stdout=terminal,
        stderr=terminal,
    )  # fmt: skip
    os.close(terminal)
    os.write(controller, b"n\n")
    while True:
        try:
            if not os.read(controller, 65536):
                break
        except OSError:  # Linux reports the end of a terminal as an error
            break
    os.close(controller)
    return command.wait(timeout=60)


@pytest.mark.parametrize("change", CHANGES)
def test_answering_no_leaves_the_cluster_file_the_state_and_the_members_as_they_were(
    cluster: Cluster, change: str
):
    before = everything(cluster)
    assert answer_no(cluster, *CHANGES[change]) == REFUSED
    assert everything(cluster) == before


@pytest.mark.parametrize("change", CHANGES)
def test_without_a_terminal_and_without_yes_nothing_is_changed(cluster: Cluster, change: str):
    before = everything(cluster)
    ended = cluster.run(*CHANGES[change], code=REFUSED)
    assert "--yes" in ended.err
    assert everything(cluster) == before


@only_long
def test_a_dry_run_changes_nothing_even_with_yes(cluster: Cluster):
    (cluster.path / "keys.jsonl").write_text(cluster.run("kv", "export").out)
    (cluster.path / "network.json").write_text('{"Network": "10.5.0.0/16"}')
    unasked = ("up other", "down", "destroy", "upkeep run", "upkeep install", "upkeep install --cron",
        "backup schedule --remove", "kv put a b", "kv import keys.jsonl", "kv flannel network.json")  # fmt: skip
    before = everything(cluster), cluster.run("kv", "get", "--prefix").out
    for words in (*((*each, "--yes") for each in CHANGES.values()), *map(str.split, unasked)):
        assert "Dry run: nothing was changed." in cluster.run(*words, "--dry-run").out, words
    assert (everything(cluster), cluster.run("kv", "get", "--prefix").out) == before
    assert not (cluster.state.parent / "other").exists()


def test_declining_a_first_apply_leaves_nothing_but_the_cluster_file(
    cluster: Cluster, tmp_path: Path
):
    assert OLDER is not None
    new = Cluster.at(tmp_path)
    ports = reserve_port_pairs()
    new.path.joinpath("cluster.yaml").write_text(
        f"name: other\netcd: {{version: 3.5.37, source: {{directory: {OLDER.directory}}}}}\nhosts: {{kind: local}}\nmembers:\n"
        + "".join(
            f"  - {{name: etcd-{each}, client-port: {ports[each][0]}, peer-port: {ports[each][1]}}}\n"
            for each in range(3)
        )
    )
    assert "--yes" in new.run("-f", "cluster.yaml", "apply", code=REFUSED).err
    assert {each.name for each in new.path.iterdir()} - {"cache"} == {"cluster.yaml"}


def test_up_and_apply_after_a_declined_change_have_nothing_to_do(cluster: Cluster):
    assert NEWER is not None
    answer_no(cluster, "member", "remove", "etcd-2")
    cluster.run("upgrade", "3.6.18", "--etcd-dir", str(NEWER.directory), code=REFUSED)
    assert "Nothing to do" in cluster.run("up").out
    assert "Nothing to do" in cluster.run("apply", "--yes").out
    assert cluster.states() == dict.fromkeys(("etcd-0", "etcd-1", "etcd-2"), "voting")


def test_up_starts_stopped_members_and_leaves_other_changes_of_the_file_to_apply(cluster: Cluster):
    text = cluster.file.read_text()
    cluster.name_members(0, 1)
    cluster.kill("etcd-1")
    try:
        said = cluster.run("up").out
        assert "apply" in said
        assert cluster.states() | {"etcd-2": "voting"} == dict.fromkeys(
            ("etcd-0", "etcd-1", "etcd-2"), "voting"
        )
        assert sorted(cluster.members()) == ["etcd-0", "etcd-1", "etcd-2"]
    finally:
        cluster.file.write_text(text)


def test_of_two_commands_at_the_same_time_neither_overwrites_the_edit_of_the_other(
    cluster: Cluster,
):
    names = ("etcd-3", "etcd-4")
    runs = {name: cluster.begin("member", "add", name, "--yes") for name in names}
    for run in runs.values():
        run.communicate(timeout=90)
    refused = [name for name, run in runs.items() if run.returncode != 0]
    added = sorted({"etcd-0", "etcd-1", "etcd-2", *names} - set(refused))
    assert [runs[name].returncode for name in refused] == [REFUSED] * len(refused)
    assert cluster.states() == dict.fromkeys(added, "voting")
    assert all((name in cluster.file.read_text()) == (name in added) for name in names)
    for name in refused:
        cluster.run("member", "add", name, "--yes")
    assert sorted(cluster.states()) == ["etcd-0", "etcd-1", "etcd-2", *names]
