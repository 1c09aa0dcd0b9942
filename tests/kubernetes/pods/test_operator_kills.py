"""The operator is killed at every step, and starts again without its files. It runs on the laptop,
where `dying/` can be put into it."""

from __future__ import annotations

import shutil
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from etcdpilot.model.errors import LockLost
from lab.hosts.installations.operated import Operated, backup_section
from lab.support.extent import only_long
from lab.support.paths import ROOT

pytestmark = [only_long, pytest.mark.timeout(3000)]
MOST_LIVES = 60


@pytest.fixture(scope="module")
def demo(kubernetes, tmp_path_factory) -> Iterator[Operated]:
    with (
        kubernetes.namespace(tmp_path_factory.mktemp("laptop")) as namespace,
        backup_section(namespace, tmp_path_factory.mktemp("store")) as backup,
    ):
        cluster = Operated(namespace)
        cluster.define()
        namespace.apply(cluster.example(backup=backup, upkeep={"repair-after": "1s"}))
        operate_until(cluster, lambda: "lastBackup" in cluster.status)
        yield cluster


def operate_until(demo: Operated, is_done: Callable[[], bool], moments: Path | None = None) -> None:
    """With `moments`, it is killed at each one that the file does not have yet."""
    namespace, folder = demo.namespace, demo.namespace.laptop.folder / "operator"
    argv = [
        sys.executable,
        "-m",
        "etcdpilot",
        "operator",
        "run",
        "--watch-namespace",
        namespace.name,
    ]
    argv += ["--folder", str(folder), "--image", namespace.playground.image()]
    paths = (Path(__file__).with_name("dying"), ROOT / "src")
    dying = {"PYTHONPATH": ":".join(map(str, paths)), "MOMENTS": str(moments)}
    for life in range(MOST_LIVES):
        shutil.rmtree(folder, ignore_errors=True)
        if life > 1:  # the second one has waited until the lock expired, which takes 30 s
            namespace.kubectl("delete", "lease", f"{demo.name}-lock", "--ignore-not-found")
        process = namespace.playground.lab.start(argv, env=dying if moments else {})
        try:
            demo.wait("the operator", lambda p=process: p.poll() is not None or is_done())
            if process.poll() is None:
                return
            # On a busy machine it may lose its Lease. Kubernetes would then start it again too.
            if process.returncode != LockLost.exit_code:
                assert moments and process.returncode == -signal.SIGKILL
        finally:
            process.terminate()
            process.wait()
    pytest.fail(f"not done after {MOST_LIVES} starts")


def is_healthy(demo: Operated) -> bool:
    return demo.status.get("phase") == "Healthy" and demo.status["workingVoters"] == 3


def test_a_replacement_is_finished(demo: Operated, tmp_path):
    (moments := tmp_path / "moments").touch()
    old = demo.member_ids()
    with demo.writer():
        demo.lose_volume("etcd-1")
        operate_until(demo, lambda: is_healthy(demo) and demo.member_ids() != old, moments)
    assert [name for name, new in demo.member_ids().items() if new != old[name]] == ["etcd-1"]
    assert len(moments.read_text().splitlines()) >= 8, moments.read_text()
    assert demo.resource["metadata"]["generation"] == 1


def test_a_restore_is_finished_with_one_approval(demo: Operated, tmp_path):
    (moments := tmp_path / "moments").touch()
    demo.run("kv", "put", "before", "kept")
    demo.run("backup", "save")
    demo.run("kv", "put", "after", "lost")
    demo.annotate("request", "restore latest")
    operate_until(demo, lambda: "approval" in demo.status)
    digest = demo.status["approval"]["digest"]
    demo.annotate("approve", digest)
    operate_until(demo, lambda: is_healthy(demo) and "finishedRequest" in demo.status, moments)
    assert demo.status["approval"]["digest"] == digest and len(demo.events("Approved")) == 1
    assert "before" in demo.run("kv", "ls") and "after" not in demo.run("kv", "ls")
    assert len(moments.read_text().splitlines()) >= 8, moments.read_text()
