"""Each recipe of the client keeps its promise, or reports that it cannot, through each event."""

import asyncio
import shutil
import subprocess
from contextlib import AsyncExitStack

import pytest

from etcdpilot import Client, Compacted
from etcdpilot.etcd.claims import LockClaim
from lab.support.extent import LONG, long_case
from lab.support.local.etcd_clients import eventually, value
from lab.support.local.raw_etcd import RawCluster, usual_binaries
from lab.support.waits import async_until

TTL = 30
OPTIONS = ("--bcrypt-cost=4",)


async def lose_the_given_member(raw):
    raw.members["a"].kill()


async def restore_with_etcdutl(raw, token="raw"):
    """With the same token, the cluster and its members keep their IDs."""
    for member in raw.members.values():
        member.kill()
    for name, member in raw.members.items():
        data = raw.folder / f"{name}.etcd"
        shutil.rmtree(data)
        tool = member.binaries.etcdutl or member.binaries.etcdctl
        command = [tool, "snapshot", "restore", raw.folder / "saved.db", f"--data-dir={data}"]
        command += [f"--name={name}", f"--initial-advertise-peer-urls={member.peer_url}"]
        command += [f"--initial-cluster={raw.initial_cluster}", f"--initial-cluster-token={token}"]
        await asyncio.to_thread(subprocess.run, command, check=True, capture_output=True)
    raw.start()
    await raw.up()


async def restore_under_another_id(raw):
    await restore_with_etcdutl(raw, "another")


async def prepare(raw, login):
    """Save a snapshot, and leave it 50 revisions behind."""
    async with Client(raw.endpoints, timeout=30, **login) as admin:
        await admin.put("config/colour", "blue", repeat=True)
        if login:
            await admin.auth.add_user(login["user"], login["password"])
            await admin.auth.grant_role("root", "root")
            await admin.auth.enable()
            await admin.get("config/colour")
        chunks = [chunk async for chunk in admin.maintenance.snapshot()]
        (raw.folder / "saved.db").write_bytes(b"".join(chunks))
        await asyncio.gather(*(admin.put("config/later", "1", repeat=True) for _ in range(50)))


@pytest.mark.parametrize("binaries", usual_binaries()[0 if LONG else -1 :], ids=str)
@pytest.mark.parametrize(
    "login", [{"user": "root", "password": "word"}, long_case({})], ids=["login", "anonymous"]
)
@pytest.mark.parametrize(
    "event", [lose_the_given_member, restore_with_etcdutl, long_case(restore_under_another_id)]
)
async def test_each_recipe_recovers_or_reports_it(binaries, login, event, tmp_path):
    keeps_history = event is lose_the_given_member
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        raw = await enter(RawCluster(binaries, tmp_path, tls=False, extra=OPTIONS))
        await prepare(raw, login)
        client = await enter(Client(raw.endpoints[0], timeout=30, **login))
        watch = await enter(client.watch("config/colour"))
        mirror = await enter(client.mirror("config/"))
        lease = await enter(client.leases.keep(TTL))
        await enter(client.register("services/web", "here", ttl=TTL))
        claim = LockClaim(client, "scheduler", "us", TTL)
        held = await claim.acquire(None)
        stack.push_async_callback(claim.release)
        await async_until(lambda: len(client.endpoints) == 3)
        unstarted_mirror = await enter(client.mirror("config/"))  # its watch has not begun

        await event(raw)
        await client.put("config/colour", "green", repeat=True)

        async def is_registered():
            return value(await client.get("services/web")) == b"here"

        await eventually(is_registered)
        await async_until(
            lambda: mirror["config/colour"] == unstarted_mirror["config/colour"] == b"green"
        )
        assert ("config/later" in mirror) is keeps_history
        async with asyncio.timeout(60):
            await mirror.changed()
            if keeps_history:
                assert (await anext(watch)).kv.text == "green"
                assert not held.lost and not lease.over
                assert value(await client.leader("scheduler")) == b"us"
            else:
                with pytest.raises(Compacted, match="restored"):
                    await anext(watch)
                await async_until(lambda: held.lost and lease.over)
                assert await client.leader("scheduler") is None
