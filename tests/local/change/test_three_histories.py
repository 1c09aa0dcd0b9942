"""Each member has gone on alone after --force-new-cluster."""

import re
import signal
import subprocess
from contextlib import contextmanager

import pytest

from lab.support.etcd_versions import usual_etcd
from lab.support.extent import only_long
from lab.support.local import changing
from lab.support.waits import until

pytestmark = pytest.mark.local


@contextmanager
def alone(folder, *login, beside=()):
    """Run this member as a cluster of its own. Yield a function that runs etcdctl, and the process.

    The processes `beside` it pause for its start: it would exit if they said that it was removed.
    """
    flags = re.findall(r"--(?:name|[a-z-]+-urls)=[^\s']+", (folder / "run").read_text())
    # No former peer may reach it: that one would hear that it was removed, and exit.
    flags = [re.sub(r"(listen-peer-urls=.*127.0.0).1", r"\1.2", flag) for flag in flags]
    url = dict(flag.split("=") for flag in flags)["--advertise-client-urls"]
    command = [f"{usual_etcd()}/etcd", *flags, f"--data-dir={folder}/data", "--force-new-cluster"]

    def ask(*words):
        words = [f"{usual_etcd()}/etcdctl", *login, "--endpoints", url, *words]
        until(lambda: subprocess.run(words, input=b"other\n", check=False).returncode == 0, 60)

    for other in beside:
        other.send_signal(signal.SIGSTOP)
    with subprocess.Popen(command) as process:
        try:
            try:
                ask("get", "any")
            finally:
                for other in beside:
                    other.send_signal(signal.SIGCONT)
            yield ask, process
        finally:
            process.terminate()


@pytest.fixture
def cluster(tmp_path):
    """One member serves, and two are stopped."""
    cluster = changing.Cluster.at(tmp_path)
    try:
        cluster.begin_with(3, "--no-tls")
        cluster.run("down", "--yes")
        folders = sorted(cluster.state.glob("members/*"))
        for folder, writes in zip(folders, (5, 2, 1), strict=True):
            with alone(folder) as (ask, _):
                for _ in range(writes):
                    ask("put", f"/only/{folder.name}", "1")
        # Otherwise `up` would refuse to choose between them.
        for folder in folders[:2]:
            (folder / "data/member").rename(folder / "hidden")
        cluster.run("up", code=None)
        assert list(cluster.members()) == ["etcd-2"]
        for folder in folders[:2]:
            (folder / "hidden").rename(folder / "data/member")
        yield cluster
    finally:
        cluster.close()


@pytest.mark.parametrize("command", ["recover quorum", "repair"])
@only_long
def test_the_named_history_is_kept_although_another_stopped_one_is_longer(cluster, command):
    ended = cluster.run(*command.split(), "--member", "etcd-1", "--yes")
    keys = cluster.run("kv", "get", "/only/", "--prefix").out
    assert re.findall(r"/only/(\S+)", keys) == ["etcd-1"], ended.out
    assert set(re.findall(r"back to the data of (etcd-\d):", ended.out)) == {"etcd-0", "etcd-2"}


def test_neither_a_shorter_log_nor_another_password_hides_a_side(tmp_path):
    cluster = changing.Cluster.at(tmp_path)
    try:
        cluster.begin_with(3, "--no-tls")
        cluster.file.write_text(cluster.file.read_text() + "auth: {users: []}\n")
        cluster.run("apply", "--yes")
        cluster.run("down", "--yes")
        login = "--user=root:" + (cluster.state / "passwords/root").read_text().strip()
        first, second, _ = sorted(cluster.state.glob("members/*"))
        subprocess.run(
            ["cp", "-a", "--sparse=always", second / "data", tmp_path / "older"], check=True
        )
        with (
            alone(first, login) as (ask_long, process),
            alone(second, login, beside=[process]) as (ask_short, _),
        ):
            ask_short("put", "/short", "1")
            for number in range(20):
                ask_long("put", f"/long/{number}", "1")
            report = cluster.run("doctor", code=1).out
            assert "CLU-002" in report and ": 21 keys," in report and ": 2 keys," in report, report

            ask_short("user", "passwd", "root", "--interactive=false")
            assert "repair --member etcd-1" in cluster.run("doctor", code=1).out
            asked = cluster.run("repair", "--yes", code=3)
            assert "--member etcd-1" in asked.err
            assert "can still write to etcd-0 and etcd-1" in asked.out + asked.err

            # Now only its process has the data, and its directory has nothing of the split.
            for file in second.glob("data/member/*/*"):
                file.unlink()
            for file in tmp_path.glob("older/member/*/*"):
                file.rename(second / "data" / file.relative_to(tmp_path / "older"))
            for command in ("apply", "down"):
                assert "DATA-021" in cluster.run(command, "--yes", code=3).err
            assert "rescued.db" in cluster.run("repair", "--yes", code=1).err

            cluster.run("backup", "save", "long.db", "--member", "etcd-0")
            restored = cluster.run("restore", "long.db", "--yes")
            assert "the data of etcd-1 was not read" in restored.out + restored.err
            undo = re.search(r"data of etcd-1: \S+ undo (\w+)", restored.out + restored.err)
            cluster.run("undo", undo[1], "--only-missing", "--yes")
            assert "1" in cluster.run("kv", "get", "/short").out
    finally:
        cluster.close()
