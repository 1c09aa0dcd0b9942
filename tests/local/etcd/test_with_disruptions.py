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
OPTIONS = ("--bcrypt-cost=4", "--strict-reconfig-check=false")
TOKEN_SECONDS = 3


async def lose_the_given_member(raw, client):
    raw.members["a"].kill()


async def replace_the_given_member(raw, client):
    old, new = raw.members.pop("a"), raw.new_member("d")
    member_id = (await client.at(old.client_url).maintenance.status()).header.member_id
    old.kill()
    await client.put("has a leader", "yes", repeat=True)
    await client.cluster.remove(member_id)
    await client.cluster.add([new.peer_url])
    new.start(raw.initial_cluster, "existing")
    await new.up()


async def expire_the_token_and_lose_a_member(raw, client):
    """Streams need their token only when they begin."""
    await asyncio.sleep(TOKEN_SECONDS + 2)
    raw.members["a"].kill()


async def compact_and_lose_a_member(raw, client):
    """Watches without events then resume at a compacted revision."""
    written = [await client.put("other", "1") for _ in range(3)]
    await client.compact(written[-1].header.revision)
    raw.members["a"].kill()


async def restore_with_etcdutl(raw, client, token="raw"):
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


async def restore_under_another_id(raw, client):
    await restore_with_etcdutl(raw, client, "another")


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
    "event",
    [
        lose_the_given_member,
        restore_with_etcdutl,
        long_case(restore_under_another_id),
        long_case(replace_the_given_member),
        long_case(expire_the_token_and_lose_a_member),
        long_case(compact_and_lose_a_member),
    ],
)
async def test_each_recipe_recovers_or_reports_it(binaries, login, event, tmp_path):
    keeps_history = event not in (restore_with_etcdutl, restore_under_another_id)
    options = OPTIONS
    if event is expire_the_token_and_lose_a_member:
        options += (f"--auth-token-ttl={TOKEN_SECONDS}",)
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        raw = await enter(RawCluster(binaries, tmp_path, tls=False, extra=options))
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

        await event(raw, client)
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
            if keeps_history and event is not compact_and_lose_a_member:
                assert (await anext(watch)).kv.text == "green"
            else:
                with pytest.raises(Compacted, match="compacted" if keeps_history else "restored"):
                    await anext(watch)
            if keeps_history:
                assert not held.lost and not lease.over
                assert value(await client.leader("scheduler")) == b"us"
            else:
                await async_until(lambda: held.lost and lease.over)
                assert await client.leader("scheduler") is None


async def test_a_user_who_may_only_write_is_registered_again(tmp_path):
    root = {"user": "root", "password": "word"}
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        raw = await enter(
            RawCluster(usual_binaries()[-1], tmp_path, members=1, tls=False, extra=OPTIONS)
        )
        await prepare(raw, root)
        admin = await enter(Client(raw.endpoints, timeout=30, **root))
        await admin.auth.add_role("web")
        await admin.auth.permit("web", "write", "services/web")
        await admin.auth.add_user("web", "word")
        await admin.auth.grant_role("web", "web")
        client = await enter(Client(raw.endpoints, timeout=30, user="web", password="word"))
        await enter(client.register("services/web", "here", ttl=5))
        await admin.leases.revoke((await admin.get("services/web")).lease)
        await eventually(lambda: admin.get("services/web"))
