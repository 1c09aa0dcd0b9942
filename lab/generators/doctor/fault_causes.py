"""Functions that break a real cluster. `real_faults.py` lists the faults, and what `doctor` must
find first."""

from __future__ import annotations

import asyncio
import ipaddress
import os
import resource
import shutil
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from etcdpilot.etcd.call_errors import NotYet, OutOfSpace
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.model.etcd.answers import Alarm, AlarmType
from lab.support.local.raw_etcd import Pki, RawCluster, RawMember, found_binaries

MIB = 2**20
PASSWORD = "secret"
Break = Callable[[RawCluster, CoreClient], Awaitable[None]]


# Processes


async def one_killed(cluster: RawCluster, client: CoreClient) -> None:
    cluster.members["b"].kill()


async def one_hangs(cluster: RawCluster, client: CoreClient) -> None:
    cluster.members["b"].pause()


async def two_killed(cluster: RawCluster, client: CoreClient) -> None:
    cluster.members["b"].kill()
    cluster.members["c"].kill()
    await asyncio.sleep(1)


async def all_killed(cluster: RawCluster, client: CoreClient) -> None:
    for member in cluster.members.values():
        member.kill()


async def nothing(cluster: RawCluster, client: CoreClient) -> None:
    """Change nothing: the fault is in how the cluster is started, or in how `doctor` connects."""


async def leader_hangs(cluster: RawCluster, client: CoreClient) -> None:
    (await leading(cluster, client)).pause()
    await asyncio.sleep(1)


async def leading(cluster: RawCluster, client: CoreClient) -> RawMember:
    for member in cluster.members.values():
        if (await client.at(member.client_url).maintenance.status()).is_leader:
            return member
    raise AssertionError("no member is the leader")


def killed(*names: str) -> Break:
    async def kill(cluster: RawCluster, client: CoreClient) -> None:
        for name in names:
            cluster.members[name].kill()
        await asyncio.sleep(1)

    return kill


async def damaged_log(cluster: RawCluster, client: CoreClient) -> None:
    """A member does not start, because its WAL is damaged, as after a disk failure."""
    member = cluster.members["b"]
    member.kill()
    log = next((cluster.folder / "b.etcd" / "member" / "wal").glob("*.wal"))
    # Inside a record. etcd may take a damaged length for a torn write, and then starts.
    log.write_bytes(log.read_bytes().replace(b"peerURLs", b"DAMAGED!", 1))
    member.start(cluster.initial_cluster, "existing")
    assert member.process is not None
    await asyncio.get_running_loop().run_in_executor(None, member.process.wait)


async def another_program(cluster: RawCluster, client: CoreClient) -> None:
    """A web server has taken the client port of a member that was down."""
    member = cluster.members["b"]
    member.kill()
    server = ("python3", "-m", "http.server", "--bind", "127.0.0.1", str(member.client_port))
    member.process = await asyncio.to_thread(begin_quietly, *server)
    await member.listening()


def begin_quietly(*command: str) -> subprocess.Popen[bytes]:
    return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


async def few_files(cluster: RawCluster, client: CoreClient) -> None:
    process = cluster.members["b"].process
    assert process is not None
    opened = len(os.listdir(f"/proc/{process.pid}/fd"))
    resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (opened + 4, opened + 4))


async def stalling_machine(cluster: RawCluster, client: CoreClient) -> None:
    """Pause a member for 30 ms again and again, so that its disk seems slow to sync."""
    member = cluster.members["b"]

    async def stall() -> None:
        while True:
            member.pause()
            await asyncio.sleep(0.03)
            member.go_on()
            await asyncio.sleep(0.001)  # few syncs, or less than a hundredth would be slow

    stalling = asyncio.create_task(stall())
    try:
        for number in range(250):
            await client.at(member.client_url).kv.put("written", str(number))
    finally:
        stalling.cancel()
        member.go_on()


async def many_elections(cluster: RawCluster, client: CoreClient) -> None:
    members = (await client.cluster.list()).members
    for each in (*members, *members):
        leader = await leading(cluster, client)
        if each.name != leader.name:
            await client.at(leader.client_url).maintenance.move_leader(each.id)


# Membership


async def added(client: CoreClient, url: str, *, learner: bool = False) -> None:
    await accepted(lambda: client.cluster.add([url], learner=learner))


async def accepted(change: Callable[[], Awaitable[object]]) -> None:
    """Repeat a membership change until etcd accepts it. etcd refuses one until all members have
    been connected for some seconds."""
    while True:
        try:
            await change()
        except NotYet:
            await asyncio.sleep(0.5)
        else:
            return


async def formed_alone(cluster: RawCluster, client: CoreClient) -> None:
    """A member lost its data, and was then started as the only member of a new cluster."""
    lost = cluster.members["c"]
    lost.kill()
    shutil.rmtree(cluster.folder / "c.etcd")
    lost.start(f"c={lost.peer_url}", "new", "--initial-cluster-token", "other")
    await lost.up()


async def forced_twice(cluster: RawCluster, client: CoreClient) -> None:
    """After a loss of quorum, an operator starts each of two survivors with --force-new-cluster."""
    for member in cluster.members.values():
        member.kill()
    for name in ("a", "b"):
        member = cluster.members[name]
        member.start(cluster.initial_cluster, "existing", "--force-new-cluster")
        await member.up()
        await client.at(member.client_url).kv.put("alone", name, timeout=60)
        await asyncio.sleep(1)
        member.kill()  # otherwise the other survivor would connect to it
    for name in ("a", "b"):
        await started_again(cluster, cluster.members[name])


async def voter_with_wrong_url(cluster: RawCluster, client: CoreClient) -> None:
    await added(client, "http://127.0.0.1:9")


async def learner_never_started(cluster: RawCluster, client: CoreClient) -> None:
    await added(client, "http://127.0.0.1:9", learner=True)


async def learner_killed(cluster: RawCluster, client: CoreClient) -> None:
    new = cluster.new_member("d")
    await added(client, new.peer_url, learner=True)
    new.start(cluster.initial_cluster, "existing")
    await new.up()
    new.kill()


async def four_voters(cluster: RawCluster, client: CoreClient) -> None:
    new = cluster.new_member("d")
    await added(client, new.peer_url)
    new.start(cluster.initial_cluster, "existing")
    await new.up()


async def moved_without_update(cluster: RawCluster, client: CoreClient) -> None:
    """A member listens on a new peer port, but the member list still has the old one."""
    moved = cluster.members["b"]
    moved.kill()
    other = cluster.new_member("spare")
    del cluster.members["spare"]
    moved.start(cluster.initial_cluster, "existing", "--listen-peer-urls", other.peer_url)
    await moved.listening()
    await asyncio.sleep(2)


async def removed(cluster: RawCluster, client: CoreClient) -> None:
    """Remove a member whose endpoint clients still use."""
    ids = {each.name: each.id for each in (await client.cluster.list()).members}
    await accepted(lambda: client.cluster.remove(ids["b"]))
    cluster.members["b"].kill()


def elsewhere(port: int) -> str:
    """Still loopback, but in a spelling that `doctor` takes for the address of another machine."""
    return f"http://[::ffff:7f00:2]:{port}"


def at_other_address(*names: str) -> Break:
    """Give these members peer URLs with which they seem to be on another machine."""

    async def move(cluster: RawCluster, client: CoreClient) -> None:
        ids = {each.name: each.id for each in (await client.cluster.list()).members}
        for name in names:
            member = cluster.members[name]
            url = elsewhere(member.peer_port)
            await client.cluster.update(ids[name], [url])
            member.kill()
            await started_again(cluster, member, "--listen-peer-urls", url)

    return move


async def half_upgraded(cluster: RawCluster, client: CoreClient) -> None:
    newer = next(
        each for each in found_binaries() if each.line > cluster.members["b"].binaries.line
    )
    member = cluster.members["b"]
    member.kill()
    member.binaries = newer
    await started_again(cluster, member)


# Data


async def other_value(cluster: RawCluster, client: CoreClient) -> None:
    """Change one byte in the database of a member."""
    await client.kv.put("canary", "A" * 64)
    await client.kv.put("after", "it")
    member = cluster.members["b"]
    await asyncio.sleep(0.5)
    member.kill()
    database = cluster.folder / "b.etcd" / "member" / "snap" / "db"
    content = database.read_bytes()
    assert b"A" * 64 in content
    database.write_bytes(content.replace(b"A" * 64, b"A" * 63 + b"B"))
    await started_again(cluster, member)


async def put_on_disk(cluster: RawCluster, client: CoreClient, key: str, size: int) -> None:
    """etcd learns its size only at a commit, which a hash forces. Quick writes would overshoot."""
    await client.kv.put(key, b"x" * size)
    for member in cluster.members.values():
        await client.at(member.client_url).maintenance.hash()


async def full(cluster: RawCluster, client: CoreClient) -> None:
    try:
        for number in range(64):
            await put_on_disk(cluster, client, f"fill/{number}", MIB)
    except OutOfSpace:
        return
    raise AssertionError("the database was not full")


async def nearly_full(cluster: RawCluster, client: CoreClient) -> None:
    number = 0
    while (await client.maintenance.status()).db_size < 25 * MIB:
        number += 1
        await put_on_disk(cluster, client, f"fill/{number}", MIB // 2)


async def small_quota(cluster: RawCluster, client: CoreClient) -> None:
    """Fill the database of one member that has a smaller quota. Then the whole cluster accepts no
    more writes."""
    await restarted_with("--quota-backend-bytes", str(32 * MIB))(cluster, client)
    await full(cluster, client)


async def freed_but_alarmed(cluster: RawCluster, client: CoreClient) -> None:
    """Fill the database, then delete the keys and defragment all members. Only the alarm is
    left."""
    await full(cluster, client)
    await client.kv.delete("fill/", prefix=True)
    revision = (await client.maintenance.status()).revision
    await client.kv.compact(revision, physical=True)
    for member in cluster.members.values():
        await client.at(member.client_url).maintenance.defragment()


async def fragmented(cluster: RawCluster, client: CoreClient) -> None:
    for number in range(130):
        await client.kv.put("same", bytes([number]) * MIB)
    revision = (await client.maintenance.status()).revision
    await client.kv.compact(revision, physical=True)
    while (status := await client.maintenance.status()).db_size_in_use > status.db_size // 2:
        await client.kv.put("other", "")  # the next commit frees the pages
        await asyncio.sleep(0.5)


async def corrupt_alarm(cluster: RawCluster, client: CoreClient) -> None:
    member = (await client.cluster.list()).members[0]
    await client.maintenance.activate_alarm(Alarm(member.id, AlarmType.CORRUPT))


async def foreign_alarm(cluster: RawCluster, client: CoreClient) -> None:
    """Raise an alarm for a member that does not exist. A restored backup brings such an alarm if
    its cluster was full."""
    await client.maintenance.activate_alarm(Alarm(0xABCDEF, AlarmType.NOSPACE))


# Options


def restarted_with(*flags: str, of: str = "b") -> Break:
    async def restart(cluster: RawCluster, client: CoreClient) -> None:
        cluster.members[of].kill()
        await started_again(cluster, cluster.members[of], *flags)

    return restart


async def started_again(cluster: RawCluster, member: RawMember, *flags: str) -> None:
    member.start(cluster.initial_cluster, "existing", *flags)
    await member.listening()
    await asyncio.sleep(0.5)


# Users


async def with_users(cluster: RawCluster, client: CoreClient) -> None:
    await client.auth.add_user("root", PASSWORD)
    await client.auth.add_role("root")
    await client.auth.grant_role("root", "root")
    await client.auth.enable()


# Certificates


def shows(
    *hosts: str,
    days: int = 90,
    since: int = -30,
    usages: Sequence[str] = ("server", "client"),
    foreign: bool = False,
) -> Break:
    """Give one member another certificate for its client port, but not for its peer port. With
    `foreign`, another authority signs it."""

    async def change(cluster: RawCluster, client: CoreClient) -> None:
        assert cluster.pki is not None
        pki = cluster.pki
        if foreign:
            (cluster.folder / "foreign").mkdir()
            pki = Pki(cluster.folder / "foreign")
        files = issue_certificate(pki, "wrong", hosts or ("127.0.0.1",), days, usages, since)
        cluster.members["b"].kill()
        await started_again(
            cluster, cluster.members["b"], "--cert-file", files[0], "--key-file", files[1]
        )

    return change


async def everything_expired(cluster: RawCluster, client: CoreClient) -> None:
    """etcd reads its certificates for each connection, so new files take effect at once."""
    assert cluster.pki is not None
    issue_certificate(cluster.pki, "server", ("127.0.0.1",), -2, ("server", "client"))


async def peer_expired(cluster: RawCluster, client: CoreClient) -> None:
    """The cluster goes on working until a member restarts."""
    assert cluster.pki is not None
    member = cluster.members["b"]
    files = issue_certificate(cluster.pki, "peer", ("127.0.0.1",), 90, ("server", "client"))
    member.kill()
    await started_again(cluster, member, "--peer-cert-file", files[0], "--peer-key-file", files[1])
    issue_certificate(cluster.pki, "peer", ("127.0.0.1",), -2, ("server", "client"))


USAGES = {
    "server": x509.oid.ExtendedKeyUsageOID.SERVER_AUTH,
    "client": x509.oid.ExtendedKeyUsageOID.CLIENT_AUTH,
}


def issue_certificate(
    pki: Pki,
    name: str,
    hosts: Sequence[str],
    days: int,
    usages: Sequence[str],
    since: int = -30,
) -> tuple[str, str]:
    """Issue a certificate of this authority, and write it and its key to the authority's folder.
    Returns both paths."""
    authority = x509.load_pem_x509_certificate(pki.authority)
    signer = serialization.load_pem_private_key(pki.ca.private_key_pem.bytes(), None)
    assert isinstance(signer, ec.EllipticCurvePrivateKey)
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)]))
        .issuer_name(authority.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now + timedelta(days=since))
        .not_valid_after(now + timedelta(days=days))
        .add_extension(
            x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(x)) for x in hosts]),
            critical=False,
        )
        .add_extension(x509.ExtendedKeyUsage([USAGES[each] for each in usages]), critical=False)
        .sign(signer, hashes.SHA256())
    )
    paths = pki.folder / f"{name}.pem", pki.folder / f"{name}-key.pem"
    paths[1].write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
    )
    paths[0].write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    return str(paths[0]), str(paths[1])
