"""What `status`, `doctor` and `plan` say of the members that are left when the quorum is lost. The
first remedy is followed as it is printed."""

import asyncio
import os
import shlex
import shutil
import signal
import subprocess

import pytest

from lab.support.extent import only_long
from lab.support.local.raw_etcd import RawCluster, free_ports
from tests.local.doctor.endpoint_commands import ETCD, STEADY, findings, healthy, run, until

pytestmark = [pytest.mark.local, pytest.mark.timeout(400), pytest.mark.asyncio]


def states(status):
    return [row["state"] for row in status["members"]]


async def with_states(folder, selection, *expected):
    return await until(folder, ("status", *selection), lambda found: states(found) == [*expected])


def first_command(remedy):
    return shlex.split(remedy.partition("etcdpilot ")[2].splitlines()[0])


async def etcdctl(url, *words):
    command = [ETCD.etcdctl, "--endpoints", url, "--command-timeout=30s", *words]
    await asyncio.to_thread(subprocess.run, command, env={}, check=True)


def kill(folder, *names):
    for name in names:
        os.kill(folder.members()[name], signal.SIGKILL)


@only_long
@pytest.mark.parametrize("with_passwords", [False, True])
async def test_the_survivor_has_no_leader_and_only_the_others_are_started(folder, with_passwords):
    await run(folder, "up", "--no-tls")
    if with_passwords:
        file = next(folder.path.rglob("cluster.yaml"))
        file.write_text(file.read_text() + "auth: {enabled: true}\n")
        await run(folder, "apply", "--yes")
    survivor = folder.members()["etcd-0"]
    kill(folder, "etcd-1", "etcd-2")
    status = await with_states(folder, (), "no leader", "down", "down")
    assert status["members"][0]["version"] and status["members"][0]["raft_index"]
    assert "1 of 3 voters up" in (await run(folder, "status", code=1)).out
    plan = (await run(folder, "plan", "-o", "json", code=None)).document
    assert [step["says"] for step in plan["steps"]] == ["start etcd-1 and etcd-2"], plan
    assert plan["now"]["members"]["etcd-0"] == "no leader"
    first = (await findings(folder))[0]
    assert first["rule"] == "CLU-003" and "recover" not in first["remedy"]
    await run(folder, *first_command(first["remedy"]), "--yes")
    await healthy(folder)
    assert folder.members()["etcd-0"] == survivor


@only_long  # the transcript of a lost member does this with TLS
async def test_status_does_not_advise_to_start_a_member_without_its_data(folder):
    await run(folder, "up", "--no-tls")
    kill(folder, "etcd-2")
    shutil.rmtree(next(x for x in folder.path.rglob("data") if "etcd-2" in x.parts))
    status = await until(folder, ("status",), lambda found: found["worst"])
    first = (await findings(folder))[0]
    assert (status["worst"]["rule"], status["worst"]["remedy"]) == ("DATA-001", first["remedy"])
    said = (await run(folder, "status", code=1)).out
    assert "Do not start etcd-" in said and "etcdpilot up" not in said
    await run(folder, *first_command(said), "--yes")
    await healthy(folder)


@only_long
async def test_one_endpoint_shows_a_lost_quorum_with_passwords_and_after_a_restart(folder):
    async with RawCluster(ETCD, folder.path / "etcd", tls=False, extra=STEADY) as cluster:
        a, b, c = cluster.members.values()
        one = ("--endpoints", a.client_url, "--user", "root:secret")
        await with_states(folder, one[:2], "voting", "voting", "voting")
        await etcdctl(a.client_url, "user", "add", "root:secret")
        await etcdctl(a.client_url, "auth", "enable")
        await healthy(folder, *one)
        assert [x for x in await findings(folder, *one) if x["severity"] != "info"] == []
        b.kill()
        c.kill()
        for is_restarted in (False, True):
            if is_restarted:
                a.kill()
                cluster.start("a")
                await a.listening()
            status = await with_states(folder, one, "no leader", "down", "down")
            assert status["members"][0]["version"] == ETCD.version
            found = await findings(folder, *one)
            assert [(each["rule"], each["where"]) for each in found[:3]] == [
                ("CLU-003", "cluster"),
                ("CLU-004", "b"),
                ("CLU-004", "c"),
            ]
            assert found[0]["remedy"].startswith("Start b and c.")
        cluster.start("b", "c")
        await healthy(folder, *one)


async def test_a_lone_member_is_freed_from_a_voter_that_never_started(folder):
    async with RawCluster(ETCD, folder.path / "etcd", members=1, tls=False) as cluster:
        a = cluster.members["a"]
        one = ("--endpoints", a.client_url)
        await etcdctl(a.client_url, "put", "kept", "yes")
        peer = f"http://127.0.0.1:{free_ports(1)[0]}"
        await etcdctl(a.client_url, "member", "add", "b", "--peer-urls", peer)
        await until(folder, ("status", *one), lambda found: "no leader" in states(found))
        found = await findings(folder, *one)
        critical = [each["remedy"] for each in found if each["severity"] == "critical"]
        assert not any("member remove" in each for each in critical)
        await run(folder, *first_command(critical[0]))
        assert " --force-new-cluster " in critical[0]
        for options in (("--force-new-cluster",), ()):
            a.kill()
            a.start(cluster.initial_cluster, "new", *options)
            await healthy(folder, *one)
        assert "yes" in (await run(folder, "kv", "get", "kept", *one)).out


async def test_without_its_state_directory_a_running_cluster_is_not_called_missing(folder):
    await run(folder, "up", "--members", "1")
    file = next(folder.path.rglob("cluster.yaml"))
    elsewhere = ("-f", str(file), "--state", str(folder.path / "empty"))
    said = (await run(folder, *elsewhere, "status", code=1)).out
    assert "no cluster yet" not in said and "unreachable" in said and "state directory" in said
    refused = await run(folder, *elsewhere, "backup", "save", "x.db", code=None)
    assert refused.code and " up" not in refused.err
    clone = folder.path / "clone/cluster.yaml"  # from there, the files of the member are not found
    clone.parent.mkdir()
    clone.write_text(file.read_text())
    said = (await run(folder, "-f", str(clone), "status", code=1)).out
    assert "The cluster does not exist" not in said and "state import FILE" in said
