"""A cluster changes from http to https and back during writes, also with interruptions."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from etcdpilot.etcd.call_errors import Unavailable
from etcdpilot.etcd.cluster_connection import ClusterConnection
from lab.support.etcd_versions import Etcd, all_versions
from lab.support.extent import LONG, in_turn, only_long
from lab.support.local.changing import KILLED, Cluster, had_quorum

pytestmark = [pytest.mark.local, pytest.mark.timeout(240)]
CHOSEN = [each for each in all_versions() if each.version in ("3.4.23", "3.5.30")] + all_versions()[
    -1:
]
USUAL = CHOSEN if LONG else CHOSEN[:1]
NAMES = ("etcd-0", "etcd-1", "etcd-2")


@pytest.fixture(params=USUAL, ids=str)
def etcd(request: pytest.FixtureRequest) -> Etcd:
    return request.param


@pytest.fixture
def cluster(tmp_path: Path):
    here = Cluster.at(tmp_path)
    yield here
    here.close()


def plain(cluster: Cluster, etcd: Etcd) -> Cluster:
    return cluster.begin_with(3, "--no-tls", "--etcd-dir", str(etcd.directory / "etcd"))


def both_urls(cluster: Cluster) -> list[str]:
    """The http and the https URL of every member. Clients need both while the cluster changes."""
    return [
        f"{scheme}://127.0.0.1:{client}"
        for client, _ in cluster.ports[:3]
        for scheme in ("http", "https")
    ]


def schemes(cluster: Cluster) -> set[str]:
    here = [row for row in cluster.rows().values() if row["state"] == "voting"]
    return {url.split(":")[0] for row in here for url in (*row["peer_urls"], *row["client_urls"])}


def test_a_local_cluster_changes_to_https_and_back_during_writes(cluster: Cluster, etcd: Etcd):
    plain(cluster, etcd)
    cluster.edit("mode: off", "mode: mutual")
    cluster.run("pki", "client", "billing", "--out", "billing")  # before any member changes
    with cluster.under_load(both_urls(cluster)) as seen:
        shown = cluster.run("apply", "--yes").out
    assert "changes from http to https" in shown, (
        "apply must announce the change, because it affects clients"
    )
    assert "one more failure stops writes" not in shown and had_quorum(seen)
    assert schemes(cluster) == {"https"}
    cluster.assert_healthy_and_unchanged(*NAMES)
    cluster.edit("mode: mutual", "mode: off")
    with cluster.under_load(both_urls(cluster)) as seen:
        shown = cluster.run("apply", "--yes").out
    assert "every client that can reach a port" in shown and had_quorum(seen)
    assert schemes(cluster) == {"http"}
    cluster.assert_healthy_and_unchanged(*NAMES)
    arguments = b"".join(
        Path(f"/proc/{pid}/cmdline").read_bytes() for pid in cluster.members().values()
    )
    assert b"cert-file" not in arguments, "options that are no longer used must be removed"


@only_long
def test_a_stopped_cluster_starts_at_its_old_addresses_before_it_gets_new_ones(cluster: Cluster):
    """The data of the members has the old peer URLs. At the new ones they would never find each
    other."""
    cluster.begin_with(3, "--no-tls")
    cluster.run("down")
    cluster.edit("mode: off", "mode: mutual")
    for (client, peer), (new_client, new_peer) in zip(
        cluster.ports[:3], cluster.ports[4:7], strict=True
    ):
        cluster.edit(f"client-port: {client}", f"client-port: {new_client}")
        cluster.edit(f"peer-port: {peer}", f"peer-port: {new_peer}")
    assert "etcdpilot apply" in cluster.run("up").out
    cluster.run("down")
    cluster.run("apply", "--yes")
    assert schemes(cluster) == {"https"}
    cluster.assert_healthy_and_unchanged(*NAMES)


@pytest.mark.skipif(not LONG, reason="only in the long form: ETCDPILOT_LONG=1")
@pytest.mark.timeout(900)  # dozens of runs
@pytest.mark.parametrize("towards", ["https", "http"])
def test_after_an_interruption_at_any_step_the_same_command_finishes_it(
    cluster: Cluster, towards: str
):
    cluster.begin_with(3, *(("--no-tls",) if towards == "https" else ()))
    old, new = ("off", "mutual") if towards == "https" else ("mutual", "off")
    if towards == "https":
        cluster.edit(f"mode: {old}", f"mode: {new}")
    else:
        cluster.edit("members:\n", "tls: {mode: off}\nmembers:\n")
    cluster.run_with_kills("apply", "--yes", moments=in_turn(("after:1+0.01", "before:2")))
    assert schemes(cluster) == {towards}
    cluster.assert_healthy_and_unchanged(*NAMES)


@pytest.mark.skipif(not LONG, reason="only in the long form: ETCDPILOT_LONG=1")
def test_a_change_to_https_can_be_undone_halfway(cluster: Cluster):
    """The old cluster file is put back while some members already use https. `apply` needs no
    record of the change, because it sees which scheme each member uses."""
    cluster.begin_with(3, "--no-tls")
    before = cluster.file.read_text()
    cluster.edit("mode: off", "mode: mutual")
    assert cluster.run_and_kill("before:24", "apply", "--yes").code == KILLED
    assert schemes(cluster) == {"http", "https"}
    assert set(cluster.states().values()) == {"voting"}, (
        "status must reach members with either scheme"
    )
    cluster.file.write_text(before)
    cluster.run("apply", "--yes")
    assert schemes(cluster) == {"http"}
    cluster.assert_healthy_and_unchanged(*NAMES)


@only_long
def test_no_member_is_added_while_the_cluster_changes_to_https(cluster: Cluster):
    cluster.begin_with(3, "--no-tls")
    cluster.edit("mode: off", "mode: mutual")
    cluster.name_members(0, 1, 2, 3)
    refused = cluster.run("apply", "--yes", code=3).err
    assert "cannot change to https while etcd-3 joins" in refused
    assert schemes(cluster) == {"http"}


async def test_an_http_server_at_the_address_of_an_https_member_is_not_trusted():
    """An attacker could start one while the member is down, or intercept the connection. http is
    used only for members that may not have changed to https yet."""

    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if (await reader.read(3)) == b"PRI":
            writer.write(bytes(9))  # an HTTP/2 frame
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as server:
        place = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        connection = ClusterConnection({"etcd-0": f"https://{place}"}, None)
        assert (
            not await connection.redetect_scheme("etcd-0") and connection.endpoints["etcd-0"].secure
        )
        crossing = ClusterConnection({"etcd-0": f"https://{place}"}, None, maybe_plain=("etcd-0",))
        assert await crossing.redetect_scheme("etcd-0") and not crossing.endpoints["etcd-0"].secure


async def test_a_call_outlasts_the_correction_of_the_scheme_of_another_member(monkeypatch):
    monkeypatch.setattr(
        "etcdpilot.etcd.cluster_connection.speaks_tls", AsyncMock(return_value=True)
    )
    with socket.create_server(("127.0.0.1", 0)) as mute:
        url = f"http://127.0.0.1:{mute.getsockname()[1]}"
        connection = ClusterConnection({"etcd-0": url, "etcd-1": url}, None)
        client = connection.client().at(connection.endpoints["etcd-0"])
        assert await connection.redetect_scheme("etcd-1")
        with pytest.raises(Unavailable):
            await client.maintenance.status(timeout=0.2)
        await connection.close()
