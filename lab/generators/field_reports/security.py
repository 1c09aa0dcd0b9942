"""Mistakes with TLS and with etcd's users."""

from __future__ import annotations

from lab.generators.doctor.fault_causes import issue_certificate
from lab.generators.field_reports.cluster import Cluster, run
from lab.generators.field_reports.situation import Asking, Cause, reported
from lab.support.local.raw_etcd import Pki


@reported("https://github.com/etcd-io/etcd/issues/15917", Cause(("TLS-003", "TLS-006")))
async def peer_certificates_lack_the_address(cluster: Cluster) -> Asking:
    """The new peer certificates have only DNS names, but the member list has IP addresses."""
    members = await cluster.running(tls=True)
    assert cluster.pki is not None
    cluster.pki.write("renewed", "localhost")
    for member in members:
        member.kill()
    for member in members:
        member.show(cluster.folder / "renewed", "peer-")
        member.start()
    await members[0].logs("doesn't contain any IP SANs")
    return cluster.access()


@reported("https://github.com/etcd-io/etcd/issues/9785", Cause(("TLS-004",)))
async def server_certificates_lack_client_auth(cluster: Cluster) -> Asking:
    """etcd's HTTP gateway shows the server certificate to its own member, which rejects it."""
    members = cluster.configure(tls=True)
    assert cluster.pki is not None
    issue_certificate(cluster.pki, "server", [each.address for each in members], 365, ["server"])
    for member in members:
        member.show(cluster.folder / "server")
    await cluster.start()
    await members[0].logs("incompatible key usage")
    return cluster.access()


@reported(
    "https://github.com/etcd-io/etcd/issues/5393",
    Cause(words=r"(member list|peer URLs?).{0,80}\bhttp\b.{0,160}(https|TLS)"),
)
async def https_without_member_update(cluster: Cluster) -> Asking:
    """All members were restarted with TLS, but the member list still has peer URLs with http."""
    members = await cluster.running()
    for member in members:
        member.kill()
    cluster.use_tls()
    for member in members:
        member.start()
    await members[0].logs("first record does not look like a TLS handshake")
    return cluster.access()


@reported(
    "https://github.com/opsnull/follow-me-install-kubernetes-cluster/issues/166",
    Cause(("TLS-010", "TLS-020"), r"(another|unknown|different) (CA|authority)", member="node3"),
)
async def member_has_another_ca(cluster: Cluster) -> Asking:
    """The certificates of one member were made with a CA that the others do not know."""
    first, _, last = await cluster.running(tls=True)
    await last.stop()
    (cluster.folder / "second").mkdir()
    last.use_tls(Pki(cluster.folder / "second"))
    last.start()
    await first.logs("certificate signed by unknown authority")
    return cluster.access()


@reported(
    "https://github.com/etcd-io/etcd/issues/12234",
    Cause(words=r"(expects|needs|requires|speaks|uses?) (TLS|https)|client certificate"),
)
async def client_without_certificates(cluster: Cluster) -> Asking:
    """The cluster is healthy and requires TLS. The user gives only an address and a port."""
    first, *_ = await cluster.running(tls=True)
    access = ("--endpoints", first.client_url.removeprefix("https://"))
    ended = await run([str(cluster.binaries.etcdctl), *access, "member", "list"], cluster.folder)
    assert "deadline exceeded" in ended.err
    return access


@reported(
    "https://github.com/apache/apisix/issues/4143",
    Cause(words=r"permission ?denied|(role|user).{0,60}(lacks|has no) permission"),
)
async def role_lacks_a_prefix(cluster: Cluster) -> Asking:
    """A client keeps reading a key that its role does not cover. The user logs in as root."""
    await cluster.running()
    for user in ("root", "apisix"):
        await cluster.insist("user", "add", f"{user}:secret")
        await cluster.insist("role", "add", user)
        await cluster.insist("user", "grant-role", user, user)
    await cluster.insist("role", "grant-permission", "apisix", "--prefix", "readwrite", "/apisix/")
    await cluster.insist("auth", "enable")
    cluster.login = ("--user", "apisix:secret")
    for _ in range(20):
        await cluster.is_refused("permission denied", "get", "/apisix")
    cluster.login = ("--user", "root:secret")
    return cluster.access()
