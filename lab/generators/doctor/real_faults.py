"""Faults of real clusters that were started without etcdpilot, and the finding that `doctor` must
report first.

`lab/bin/doctor` runs all of them. `test_doctor.py` runs a few, and all with ETCDPILOT_LONG=1.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from etcdpilot.etcd.cluster_connection import ClientConfig, TlsCredentials
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.doctor.diagnose import diagnose
from lab.generators.doctor import fault_causes as by
from lab.generators.doctor.fault_causes import MIB, PASSWORD, Break
from lab.support.local.raw_etcd import Binaries, Pki, RawCluster

KEPT = "written before the fault"


@dataclass(frozen=True)
class RealFault:
    """A fault, and `rule` and `where` of the finding that must come first. An empty `where` allows
    any."""

    title: str
    cause: Break
    rule: str
    where: str = "cluster"
    members: int = 3
    tls: bool = False
    flags: tuple[str, ...] = ()
    more: tuple[str, ...] = ()  # endpoints in addition to those of the members
    since: str = "3.4.0"  # the first release of etcd in which the fault is possible
    until: str = ""  # the first release in which it is not possible any more
    plain: bool = False  # `doctor` connects over http, without certificates
    stranger: bool = False  # `doctor` uses a client certificate of another authority

    def is_of(self, version: Version) -> bool:
        too_new = bool(self.until) and version >= Version.parse(self.until)
        return version >= Version.parse(self.since) and not too_new


async def diagnosed(
    cluster: RawCluster,
    endpoints: Sequence[str] = (),
    *,
    plain: bool = False,
    stranger: bool = False,
    user: str = "",
) -> Diagnosis:
    endpoints = endpoints or cluster.endpoints
    if plain:
        endpoints = [each.replace("https:", "http:") for each in endpoints]
    credentials = None
    if cluster.pki is not None and not plain:
        folder = cluster.pki.folder
        if stranger:
            folder /= "stranger"
            folder.mkdir()
            Pki(folder)
        certificate, key = (folder / name for name in ("client.pem", "client-key.pem"))
        credentials = TlsCredentials(
            cluster.pki.authority, certificate.read_bytes(), key.read_bytes()
        )
    config = ClientConfig(tuple(endpoints), credentials, user or None, PASSWORD if user else "")
    async with Cluster.at(config).open(needs_members=False) as context:
        return await diagnose(context, Depth.HOSTS)


@asynccontextmanager
async def broken(
    fault: RealFault, binaries: Binaries, folder: Path
) -> AsyncIterator[tuple[RawCluster, list[str]]]:
    """A cluster with this fault, and the endpoints that its user has."""
    async with RawCluster(
        binaries, folder, members=fault.members, tls=fault.tls, extra=fault.flags
    ) as cluster:
        endpoints = cluster.endpoints
        client = client_of(cluster)
        await settled(client)
        try:
            # Twice, because --force-new-cluster drops a write whose commit the WAL does not record.
            for _ in range(2):
                await client.kv.put("kept", KEPT)
            await fault.cause(cluster, client)
        finally:
            await client.close()
        yield cluster, [*endpoints, *fault.more]


async def first_finding(fault: RealFault, binaries: Binaries, folder: Path) -> Finding | None:
    """Start a cluster, break it, and ask `doctor`."""
    async with broken(fault, binaries, folder) as (cluster, endpoints):
        found = await diagnosed(cluster, endpoints, plain=fault.plain, stranger=fault.stranger)
        return next(iter(found.findings), None)


async def settled(client: CoreClient) -> None:
    """Wait until the member list has the client URLs of all members. They publish them shortly
    after their start."""
    while True:
        with suppress(ClusterFailed):  # on a busy machine, the cluster may not answer yet
            if all(each.client_urls for each in (await client.cluster.list()).members):
                return
        await asyncio.sleep(0.05)


def client_of(cluster: RawCluster) -> CoreClient:
    if cluster.pki is None:
        return CoreClient(cluster.endpoints)
    folder = cluster.pki.folder
    tls = Tls(
        ca=cluster.pki.authority,
        cert=(folder / "client.pem").read_bytes(),
        key=(folder / "client-key.pem").read_bytes(),
    )
    return CoreClient(cluster.endpoints, tls=tls)


NOTHING_THERE = "http://127.0.0.1:9"
SMALL = ("--quota-backend-bytes", str(32 * MIB))
FAULTS = (
    RealFault("no user was named", by.with_users, "AUTH-004", since="3.5.28"),
    RealFault("a member was killed", by.one_killed, "CLU-004", "b"),
    RealFault("a member hangs", by.one_hangs, "CLU-004", "b"),
    RealFault("two of three are gone", by.two_killed, "CLU-003"),
    RealFault("all members are gone", by.all_killed, "CLU-022"),
    RealFault("one of two is gone", by.one_killed, "CLU-003", members=2),
    RealFault("a member formed a cluster of its own", by.formed_alone, "CLU-001"),
    RealFault("--force-new-cluster on two survivors", by.forced_twice, "CLU-002"),
    RealFault("a voter with a wrong URL", by.voter_with_wrong_url, "CLU-006", ""),
    RealFault("a learner that never started", by.learner_never_started, "CLU-006", ""),
    RealFault("a learner was killed", by.learner_killed, "CLU-007", "d"),
    RealFault("four voters", by.four_voters, "CLU-005"),
    RealFault("a peer port moved", by.moved_without_update, "CLU-011", ""),
    RealFault("a value differs on one member", by.other_value, "DATA-002", "b"),
    RealFault("the database is full", by.full, "DATA-005", "", flags=SMALL),
    RealFault("the database is nearly full", by.nearly_full, "DATA-006", "", flags=SMALL),
    RealFault("most of the database is free", by.fragmented, "DATA-007", ""),
    RealFault("an alarm CORRUPT", by.corrupt_alarm, "DATA-004", ""),
    RealFault("an alarm of a former cluster", by.foreign_alarm, "DATA-005"),
    RealFault("--unsafe-no-fsync", by.restarted_with("--unsafe-no-fsync"), "DATA-009", "b"),
    RealFault(
        "--strict-reconfig-check=false",
        by.restarted_with("--strict-reconfig-check=false"),
        "HOST-006",
        "b",
    ),
    RealFault("--pre-vote=false", by.restarted_with("--pre-vote=false"), "CLU-015", "b"),
    RealFault("other timeouts", by.restarted_with("--election-timeout=5000"), "CLU-021"),
    RealFault(
        "a quota of 20 GiB", by.restarted_with("--quota-backend-bytes=21474836480"), "DATA-011", "b"
    ),
    RealFault("a server certificate has expired", by.shows(days=-1), "TLS-001", "b", tls=True),
    RealFault("a server certificate ends soon", by.shows(days=10), "TLS-001", "b", tls=True),
    RealFault("a name is missing", by.shows("10.1.2.3"), "TLS-003", "b", tls=True),
    RealFault("no client usage", by.shows(usages=("server",)), "TLS-004", "b", tls=True),
    RealFault("all certificates have expired", by.everything_expired, "TLS-001", "", tls=True),
    RealFault("a peer certificate has expired", by.peer_expired, "TLS-001", "b", tls=True),
    RealFault("http instead of https", by.nothing, "CLU-022", tls=True, plain=True),
    RealFault(
        "an endpoint where nothing listens",
        by.nothing,
        "CLU-023",
        NOTHING_THERE,
        more=(NOTHING_THERE,),
    ),
    RealFault("the leader hangs", by.leader_hangs, "CLU-004", ""),
    RealFault("one of five is gone", by.killed("b"), "CLU-004", "b", members=5),
    RealFault("two of five are gone", by.killed("b", "c"), "CLU-004", "", members=5),
    RealFault("three of five are gone", by.killed("b", "c", "d"), "CLU-003", members=5),
    RealFault("a member's log is damaged", by.damaged_log, "CLU-004", "b"),
    RealFault("another program answers", by.another_program, "CLU-004", "b"),
    RealFault("few files may be open", by.few_files, "HOST-002", "b"),
    RealFault("a machine stalls", by.stalling_machine, "DISK-002", "b"),
    RealFault("the leader changes often", by.many_elections, "CLU-012"),
    RealFault("clients use a removed member", by.removed, "CLU-023", ""),
    RealFault("a member advertises localhost", by.at_other_address("b"), "CLU-024", "b"),
    RealFault("members on one machine", by.at_other_address("b", "c"), "CLU-024", ""),
    RealFault("an upgrade was left unfinished", by.half_upgraded, "VER-002", until="3.7.0"),
    RealFault("one member has a small quota", by.small_quota, "DATA-005", "b"),
    RealFault(
        "the space is free, the alarm is left", by.freed_but_alarmed, "DATA-005", "", flags=SMALL
    ),
    RealFault(
        "--force-new-cluster was left in the service",
        by.restarted_with("--force-new-cluster", of="a"),
        "CLU-014",
        "a",
        members=1,
    ),
    RealFault(
        "a member would start a new cluster",
        by.restarted_with(
            "--initial-cluster", "b=http://127.0.0.1:9", "--initial-cluster-state=new"
        ),
        "CLU-016",
        "b",
    ),
    RealFault("the v2 API is on", by.restarted_with("--enable-v2"), "VER-004", "b", until="3.6.0"),
    RealFault(
        "clients need no certificate",
        by.restarted_with("--client-cert-auth=false", "--trusted-ca-file="),
        "AUTH-002",
        "b",
        tls=True,
    ),
    RealFault("two voters", by.nothing, "CLU-005", members=2),
    RealFault("a single voter", by.nothing, "CLU-005", members=1),
    RealFault("a server certificate is not valid yet", by.shows(since=2), "TLS-001", "b", tls=True),
    RealFault("no server usage", by.shows(usages=("client",)), "TLS-004", "b", tls=True),
    RealFault("another CA signed", by.shows(foreign=True), "TLS-010", "b", tls=True),
    RealFault("a client of another CA", by.nothing, "CLU-022", tls=True, stranger=True),
)


def is_as_expected(fault: RealFault, found: Finding | None) -> bool:
    return found is not None and found.rule == fault.rule and fault.where in ("", found.where)


# Healthy clusters


async def with_learner(cluster: RawCluster, client: CoreClient) -> None:
    new = cluster.new_member("d")
    await by.added(client, new.peer_url, learner=True)
    new.start(cluster.initial_cluster, "existing")
    await new.up()


LAYOUTS: dict[str, tuple[Break, dict[str, Any]]] = {
    "plain": (by.nothing, {"tls": False}),
    "TLS": (by.nothing, {}),
    "a single member": (by.nothing, {"members": 1}),
    "five members": (by.nothing, {"members": 5, "tls": False}),
    "a learner": (with_learner, {"tls": False}),
    "etcd's own users": (by.with_users, {"tls": False}),
}


async def healthy_findings(layout: str, binaries: Binaries, folder: Path) -> list[Finding]:
    """The findings of `doctor` in a healthy cluster that are errors or critical. There should be
    none."""
    change, options = LAYOUTS[layout]
    async with RawCluster(binaries, folder, **options) as cluster:
        client = client_of(cluster)
        try:
            await change(cluster, client)
        finally:
            await client.close()
        found = await diagnosed(cluster, user="root" if change is by.with_users else "")
        bad = (Severity.CRITICAL, Severity.ERROR)
        return [finding for finding in found.findings if finding.severity in bad]
