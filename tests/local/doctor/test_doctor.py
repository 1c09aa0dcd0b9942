"""`doctor` finds the faults of real clusters, and its first remedy works. The long form has all."""

from __future__ import annotations

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import Roster, RosterEntry
from etcdpilot.model.state.membership import Membership
from etcdpilot.observing.members.member_evidence import look_at_members
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.journal import Journal
from etcdpilot.state.runs import recorded
from lab.generators.doctor.managed_faults import (
    MANAGED,
    ManagedFault,
    broken_cluster,
    findings_of,
    is_named_first,
    other_option,
)
from lab.generators.doctor.real_faults import (
    FAULTS,
    RealFault,
    broken,
    client_of,
    healthy_findings,
    settled,
)
from lab.support.extent import LONG
from lab.support.local.changing import Cluster
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import Binaries, RawCluster, found_binaries, usual_binaries
from tests.local.following import WAYS, first_of, follow
from tests.support.states import writing

pytestmark = pytest.mark.local

FEW = (
    "a member was killed",
    "a member formed a cluster of its own",
    "a value differs on one member",
    "a peer certificate has expired",
)


@pytest.mark.parametrize(
    "fault", [each for each in FAULTS if LONG or each.title in FEW], ids=lambda fault: fault.title
)
@pytest.mark.timeout(400)
async def test_the_first_finding_is_the_cause_and_its_remedy_works(
    fault: RealFault, folder: Folder, tmp_path: Path
) -> None:
    releases = [each for each in found_binaries() if fault.is_of(Version.parse(each.version))]
    async with broken(fault, releases[-1], tmp_path / "cluster") as (cluster, endpoints):
        await follow(fault, cluster, folder, await first_of(fault, cluster, endpoints, folder))


def test_every_way_belongs_to_a_fault() -> None:
    assert WAYS.keys() <= {each.title for each in FAULTS}


@pytest.mark.parametrize("fault", MANAGED if LONG else MANAGED[-1:], ids=lambda fault: fault.title)
def test_with_a_cluster_file_the_first_command_repairs_the_cluster(
    fault: ManagedFault, tmp_path: Path
) -> None:
    with broken_cluster(fault, usual_binaries()[-1].etcd, tmp_path) as cluster:
        first = findings_of(cluster)[0]
        assert is_named_first(fault, first), first
        words = first["commands"][0]["argv"][1:]
        if words == ["plan"]:  # it shows the differences, and leaves the decision to a person
            assert "max-txn-ops" in cluster.run("plan", code=None).out
            words = ["apply"]
        cluster.run(*words, "--yes")
        left = [each for each in findings_of(cluster) if each["rule"] == fault.rule]
        assert not left
        assert "from the beginning" in cluster.run("kv", "get", "kept").out
        cluster.check_health()


def test_a_change_in_progress_is_not_reported_as_interrupted(tmp_path: Path) -> None:
    cluster = Cluster.at(tmp_path)
    try:
        cluster.begin_with(1, "--etcd-dir", str(usual_binaries()[-1].etcd))
        other_option(cluster)
        state, now = StateFolder(cluster.state), datetime.now(UTC)
        Journal(writing(state), "run", "me").write("started", "Restart etcd-0", now)
        with recorded(state, "apply", lambda: now) as run:
            run.begin(Plan("dev", Membership(), ()))
            during = cluster.run("doctor", "-o", "json", code=None).document["findings"]
        after = cluster.run("doctor", "-o", "json", code=None).document["findings"]
    finally:
        cluster.close()
    assert not [each for each in during if each["rule"].startswith("TOOL")]
    assert after[0]["rule"] == "TOOL-001"


@pytest.mark.parametrize("binaries", usual_binaries(), ids=str)
async def test_a_healthy_cluster_has_no_error(binaries: Binaries, tmp_path: Path) -> None:
    assert await healthy_findings("TLS", binaries, tmp_path / "cluster") == []


async def test_the_command_works_with_endpoints_alone(folder: Folder, tmp_path: Path) -> None:
    async with RawCluster(usual_binaries()[-1], tmp_path / "cluster", tls=False) as cluster:
        async with client_of(cluster) as client:
            await settled(client)
        cluster.members["c"].kill()
        report = folder.path / "report.html"
        asked = ("doctor", "--endpoints", cluster.endpoints[0], "--out", str(report))
        ended = folder.run(*asked, "-o", "json", code=1)
        first = json.loads(ended.out)["findings"][0]
        assert (first["rule"], first["severity"], first["where"]) == ("CLU-004", "critical", "c")
        assert first["what"] in report.read_text()


async def test_data_are_compared_and_dead_members_are_recognized_behind_tunnels(
    tmp_path: Path,
) -> None:
    async with RawCluster(usual_binaries()[-1], tmp_path / "cluster") as cluster:
        async with client_of(cluster) as client:
            await settled(client)
        assert cluster.pki is not None
        own = TlsCredentials(cluster.pki.authority, *cluster.pki.write("doctor"))
        members = cluster.members.values()
        # These addresses do not exist, so only the tunnels lead to the members.
        tunnels = {
            each.name: Endpoint(
                "127.0.0.1", each.client_port, True, "localhost", f"https://192.0.2.{number}:2379"
            )
            for number, each in enumerate(members, 1)
        }
        roster = Roster(
            "c1", tuple(RosterEntry(each.name, (each.peer_url,), ()) for each in members)
        )
        connection = ClusterConnection(tunnels, own)
        dead = cluster.members["c"]
        dead.kill()
        # The end of a tunnel accepts connections even if nothing listens at the other end.
        tunnel = await asyncio.start_server(
            lambda _, writer: writer.close(), "127.0.0.1", dead.client_port
        )
        async with tunnel:
            found = (await look_at_members(connection, roster)).members
        await connection.close()
    assert [isinstance(each.hash, Known) for each in found] == [True, True, False]
    assert (found[2].signs.client_port.accepts, found[2].handshake) == (False, None)


async def test_a_member_that_advertises_a_unix_socket_does_not_end_the_diagnosis(
    folder: Folder, tmp_path: Path
) -> None:
    cluster = RawCluster(usual_binaries()[-1], tmp_path / "cluster", tls=False)
    cluster.members["c"].extra = ("--advertise-client-urls", "unix://localhost:2379")
    async with cluster:
        async with client_of(cluster) as client:
            await settled(client)
        asked = ("doctor", "--endpoints", cluster.endpoints[0], "-o", "json")
        (found,) = json.loads(folder.run(*asked).out)["findings"]
    assert (found["rule"], found["where"]) == ("CLU-018", "c")
