"""The wait for kube-apiserver, on a node without kubectl and curl."""

import asyncio
import shutil
import ssl
import subprocess
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.applying.nodes import READY_SECONDS, ControlPlanes
from etcdpilot.hosts.foreign import static_pods
from etcdpilot.model.errors import HostFailed

BASIC_TOOLS = ("sed", "tr", "tail", "grep", "head", "cut", "timeout")
needs_openssl = pytest.mark.skipif(not shutil.which("openssl"), reason="openssl is missing")


async def wait_on_node(folder, tools, port):
    """Wait for the API server of a node that has only these tools, until the second look."""
    for tool in tools:
        (folder / tool).symlink_to(shutil.which(tool))
    endpoint = f"kube-apiserver.advertise-address.endpoint: 127.0.0.1:{port}"
    (folder / "kube-apiserver.yaml").write_text(endpoint)
    node = f"PATH='{folder}' manifests='{folder}'\nprocesses_of() {{ echo $$; }}\n"

    async def run(_doing, script):
        words = ("sh", "-c", script.replace(static_pods.FUNCTIONS, node))
        return await asyncio.to_thread(subprocess.check_output, words)

    clock = AsyncMock(monotonic=Mock(side_effect=[0, 0, READY_SECONDS + 1]))
    return await ControlPlanes({"node-1": run}).wait(clock)


async def api_server(folder, body):
    """Start a server on the loopback that gives this answer to each request."""
    pem = str(folder / "server.pem")
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-")
    words = ("openssl", "req", "-x509", "-subj", "/CN=api", *key)
    (folder / "server.pem").write_bytes(await asyncio.to_thread(subprocess.check_output, words))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pem)

    async def answer(reader, writer):
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"GET /readyz ")
        writer.write(b"HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\n" + body)
        writer.close()

    return await asyncio.start_server(answer, "127.0.0.1", 0, ssl=tls)


@needs_openssl
async def test_openssl_finds_the_api_server_ready(tmp_path):
    async with await api_server(tmp_path, b"ok") as server:
        port = server.sockets[0].getsockname()[1]
        assert await wait_on_node(tmp_path, (*BASIC_TOOLS, "openssl"), port) == ""


@needs_openssl
async def test_openssl_finds_the_check_that_fails(tmp_path):
    async with await api_server(tmp_path, b"[+]ping ok\n[-]etcd failed\n") as server:
        port = server.sockets[0].getsockname()[1]
        with pytest.raises(HostFailed) as failed:
            await wait_on_node(tmp_path, (*BASIC_TOOLS, "openssl"), port)
    assert "its check etcd fails" in failed.value.why


async def test_an_api_server_that_cannot_be_asked_is_named_as_not_checked(tmp_path):
    unchecked = await wait_on_node(tmp_path, BASIC_TOOLS, 0)
    assert unchecked.startswith("Not checked") and "node-1" in unchecked
