"""Each recipe of the client keeps its promise, or reports that it cannot, through each event."""

import asyncio
import shlex
import shutil
import subprocess
from contextlib import AsyncExitStack, aclosing
from functools import partial

import pytest

from etcdpilot import Client, Compacted, If, Lost, Put
from etcdpilot.etcd.client_factory import settings_of
from etcdpilot.etcd.transport.calls import cancel_and_wait
from lab.support.extent import LONG, long_case
from lab.support.local.changing import Cluster
from lab.support.local.etcd_clients import eventually, value
from lab.support.local.raw_etcd import RawCluster, free_ports, usual_binaries
from lab.support.waits import async_until

TTL = 30
OPTIONS = ("--bcrypt-cost=4", "--strict-reconfig-check=false")
TOKEN_SECONDS = 3
ROOT = {"user": "root", "password": "word"}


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


async def restore_and_pass_the_old_revision(raw, client):
    """Until then, the members listen at ports that the client does not know."""
    old_revision = (await client.range("other")).header.revision
    ports = {name: member.client_port for name, member in raw.members.items()}
    for member in raw.members.values():
        (member.client_port,) = free_ports(1)
    await restore_with_etcdutl(raw, client)
    async with Client(raw.endpoints, timeout=30, **ROOT) as other:
        await other.put("config/colour", "yellow", repeat=True)
        await asyncio.gather(*(other.put("other", "1", repeat=True) for _ in range(old_revision)))
    for name, member in raw.members.items():
        member.kill()
        member.client_port = ports[name]
    raw.start()
    await raw.up()


async def restore_with_etcdpilot(cluster, client):
    await asyncio.to_thread(cluster.run, "restore", "saved.db", "--yes")


RESTORES = (
    restore_with_etcdutl,
    restore_under_another_id,
    restore_and_pass_the_old_revision,
    restore_with_etcdpilot,
)


async def start_for(event, binaries, folder, stack):
    """Return the cluster, its endpoints, and the client's certificates."""
    if event is restore_with_etcdpilot:
        cluster = Cluster.at(folder)
        stack.callback(cluster.destroy)
        cluster.begin_with(3, "--etcd-dir", str(binaries.etcd.parent))
        words = shlex.split(cluster.run("env").out, comments=True)
        variables = dict(word.split("=", 1) for word in words if "=" in word)
        settings = settings_of(variables, None, None, None, None)
        return cluster, settings["endpoints"].split(","), settings["tls"]
    options = OPTIONS
    if event is expire_the_token_and_lose_a_member:
        options += (f"--auth-token-ttl={TOKEN_SECONDS}",)
    raw = await stack.enter_async_context(RawCluster(binaries, folder, tls=False, extra=options))
    return raw, raw.endpoints, None


async def hold(lock, name, owners):
    async with lock:
        owners.append(name)
        await asyncio.Event().wait()


async def note_leaders(client, leaders):
    async with aclosing(client.leaders("scheduler")) as changes:
        async for leader in changes:
            leaders.append(value(leader))


async def prepare(folder, endpoints, tls, login):
    """Save a snapshot, and leave it 50 revisions behind."""
    async with Client(endpoints, tls, timeout=30, **login) as admin:
        await admin.put("jobs/1", "open", repeat=True)
        await admin.put("config/colour", "blue", repeat=True)
        if login:
            await admin.auth.add_user(login["user"], login["password"])
            await admin.auth.grant_role("root", "root")
            await admin.auth.enable()
            await admin.get("config/colour")
        chunks = [chunk async for chunk in admin.maintenance.snapshot()]
        (folder / "saved.db").write_bytes(b"".join(chunks))
        await asyncio.gather(*(admin.put("config/later", "1", repeat=True) for _ in range(50)))


@pytest.mark.parametrize("binaries", usual_binaries()[0 if LONG else -1 :], ids=str)
@pytest.mark.parametrize("login", [ROOT, long_case({})], ids=["login", "anonymous"])
@pytest.mark.parametrize(
    "event",
    [
        lose_the_given_member,
        restore_with_etcdutl,
        long_case(restore_under_another_id),
        long_case(restore_and_pass_the_old_revision),
        long_case(restore_with_etcdpilot),
        long_case(replace_the_given_member),
        long_case(expire_the_token_and_lose_a_member),
        long_case(compact_and_lose_a_member),
    ],
)
async def test_each_recipe_recovers_or_reports_it(binaries, login, event, tmp_path):
    keeps_history = event not in RESTORES
    compacts = event in (compact_and_lose_a_member, restore_with_etcdpilot)
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        cluster, endpoints, tls = await start_for(event, binaries, tmp_path, stack)
        await prepare(tmp_path, endpoints, tls, login)
        client = await enter(Client(endpoints[0], tls, timeout=30, **login))
        owners, leaders = [], []

        def begin(work):
            task = asyncio.create_task(work)
            stack.push_async_callback(cancel_and_wait, task)
            return task

        async def has(prefix, *values):
            return {each.text for each in await client.range(prefix, prefix=True)} == set(values)

        async def queue(lock, prefix, *values):
            task = begin(hold(lock, values[-1], owners))
            await eventually(partial(has, prefix, *values))
            return task

        quiet_key = await enter(client.watch("config/colour"))
        quiet_prefix = await enter(client.watch("config/", prefix=True))
        after_put = await enter(client.watch("orders/", prefix=True))
        after_delete = await enter(client.watch("jobs/", prefix=True))
        await client.txn(If.missing("orders/1"), Put("orders/1", "new"), repeat=True)
        await client.delete("jobs/1", repeat=True)
        await asyncio.gather(anext(after_put), anext(after_delete))
        mirror = await enter(client.mirror("config/"))
        lease = await enter(client.leases.keep(TTL))
        await enter(client.register("services/web", "here", ttl=TTL))
        await enter(client.register("services/mail", "here", ttl=TTL))
        await client.put("services/mail", "successor", repeat=True)
        holder = await queue(client.lock("job", value="first", ttl=TTL), "job/", "first")
        waiter = await queue(client.lock("job", value="next", ttl=TTL), "job/", "first", "next")
        leading = await queue(client.lead("scheduler", "us", ttl=TTL), "scheduler/", "us")
        begin(note_leaders(client, leaders))
        await async_until(lambda: leaders and len(client.endpoints) == 3)
        unstarted_mirror = await enter(client.mirror("config/"))  # its watch has not begun

        await event(cluster, client)
        for key in ("config/colour", "orders/1", "jobs/1"):
            await client.put(key, "green", repeat=True)

        await eventually(partial(has, "services/web", "here"))
        await eventually(partial(has, "services/mail", "successor" if keeps_history else "here"))
        expected = {"config/colour": b"green"} | ({"config/later": b"1"} if keeps_history else {})
        await async_until(lambda: mirror == unstarted_mirror == expected)
        async with asyncio.timeout(60):
            await mirror.changed()
            for watch in (quiet_key, quiet_prefix, after_put, after_delete):
                if keeps_history and not compacts:
                    assert (await anext(watch)).kv.text == "green"
                else:
                    with pytest.raises(Compacted, match="compacted" if compacts else "restored"):
                        await anext(watch)
            if keeps_history:
                assert not (holder.done() or leading.done() or lease.over)
                assert leaders == [value(await client.leader("scheduler"))] == [b"us"]
                assert "next" not in owners
                await cancel_and_wait(holder)
            else:
                for work in (holder, leading):
                    with pytest.raises(Lost):
                        await work
                await async_until(lambda: lease.over and leaders == [b"us", None])
                assert await client.leader("scheduler") is None
        await async_until(lambda: owners == ["first", "us", "next"])
        assert await has("job/", "next") and not waiter.done()


async def test_a_user_who_may_only_write_is_registered_again(tmp_path):
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        raw = await enter(
            RawCluster(usual_binaries()[-1], tmp_path, members=1, tls=False, extra=OPTIONS)
        )
        await prepare(tmp_path, raw.endpoints, None, ROOT)
        admin = await enter(Client(raw.endpoints, timeout=30, **ROOT))
        await admin.auth.add_role("web")
        await admin.auth.permit("web", "write", "services/web")
        await admin.auth.add_user("web", "word")
        await admin.auth.grant_role("web", "web")
        client = await enter(Client(raw.endpoints, timeout=30, user="web", password="word"))
        await enter(client.register("services/web", "here", ttl=5))
        await admin.leases.revoke((await admin.get("services/web")).lease)
        await eventually(lambda: admin.get("services/web"))
