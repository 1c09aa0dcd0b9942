"""A password goes over http only to an address that the user has named so, or that is proven."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest

from etcdpilot import Client
from etcdpilot.etcd.call_errors import EtcdError
from lab.support.local.raw_etcd import RawCluster, free_ports
from tests.local.doctor.endpoint_commands import ETCD, STEADY, healthy, run

pytestmark = [pytest.mark.local, pytest.mark.timeout(400), pytest.mark.asyncio]
PASSWORD = "never-on-the-wire"
LOGIN = ("--user", f"root:{PASSWORD}")


@asynccontextmanager
async def tapped(port, to_port):
    """Forward a port, and yield all bytes that clients send to it."""
    sent, tasks = bytearray(), set()

    async def pump(reader, writer, record):
        with suppress(OSError):
            while piece := await reader.read(65536):
                record.extend(piece)
                writer.write(piece)
        writer.close()

    async def forward(reader, writer):
        tasks.add(asyncio.current_task())
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", to_port)
        await asyncio.gather(pump(reader, far_writer, sent), pump(far_reader, writer, bytearray()))

    async with await asyncio.start_server(forward, "127.0.0.1", port):
        yield sent
    await asyncio.gather(*tasks)


def confd_at(folder, node):
    for name, text in (
        ("conf.d/a.toml", f'[template]\nsrc = "a"\ndest = "{folder.path}/a"\nkeys = ["/a"]\n'),
        ("templates/a", "a"),
    ):
        (folder.path / name).parent.mkdir(exist_ok=True)
        (folder.path / name).write_text(text)
    login = ("-basic-auth", "-username", "root", "-password", PASSWORD)
    return ("confd", "-onetime", "-confdir", str(folder.path), "-node", node, *login)


async def test_no_password_goes_to_an_address_without_a_scheme_or_to_a_stranger(folder):
    async with RawCluster(ETCD, folder.path / "etcd", tls=False, extra=STEADY) as cluster:
        a, b, c = cluster.members.values()
        async with Client(a.client_url) as client:
            await client.auth.add_user("root", PASSWORD)
            await client.auth.grant_role("root", "root")
            await client.auth.enable()
        await healthy(folder, "--endpoints", a.client_url, *LOGIN)

        (port,) = free_ports(1)
        async with tapped(port, a.client_port) as sent:
            for command in ("kv get a", "status", "doctor", "member list"):
                words = (*command.split(), "--endpoints", f"127.0.0.1:{port}", *LOGIN)
                ended = await run(folder, *words, code=None)
                assert ended.code != 0 and "http://" in ended.out + ended.err, ended.out + ended.err
            variables = {"ETCDCTL_ENDPOINTS": f"127.0.0.1:{port}", "ETCDCTL_USER": LOGIN[1]}
            for command, advice in (
                ("kv get a", "http://"),
                ("ctl -- --dial-timeout 1s get a", ""),
            ):
                ended = await asyncio.to_thread(
                    folder.run, *command.split(), code=None, env=variables
                )
                assert ended.code != 0 and advice in ended.err, ended.err
            await run(folder, *confd_at(folder, f"127.0.0.1:{port}"), code=1)
            async with Client(
                f"127.0.0.1:{port}", user="root", password=PASSWORD, timeout=1
            ) as client:
                with pytest.raises(EtcdError, match="http://"):
                    await client.kv.get("a")
        assert sent and PASSWORD.encode() not in sent

        await run(folder, *confd_at(folder, a.client_url))

        b.kill()
        async with tapped(b.client_port, c.client_port) as sent:
            for command in ("status", "doctor"):
                ended = await run(folder, command, "--endpoints", a.client_url, *LOGIN, code=None)
                assert ended.code == 1 and "gets no password" in ended.out, ended.out + ended.err
        assert sent and PASSWORD.encode() not in sent
