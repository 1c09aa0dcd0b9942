"""The files, units and flags of k3s, RKE2 and k0s, in front of a real etcd. A script takes the
place of each program, and starts etcd as that would."""

from collections.abc import Sequence
from datetime import UTC, datetime

from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec, Purpose, split_hosts
from etcdpilot.pki.authority import Authority, issue, make_authority
from etcdpilot.pki.keys import key_pem
from lab.host import Host
from tests.etcd_versions import Etcd
from tests.hosts.foreign_layouts import write

RANCHER_CONFIG = """\
advertise-client-urls: https://{address}:2379
client-transport-security:
  cert-file: {tls}/server-client.crt
  client-cert-auth: true
  key-file: {tls}/server-client.key
  trusted-ca-file: {tls}/server-ca.crt
data-dir: {data}/server/db/etcd
election-timeout: 5000
experimental-initial-corrupt-check: true
heartbeat-interval: 500
initial-advertise-peer-urls: https://{address}:2380
initial-cluster: {cluster}
initial-cluster-state: new
listen-client-http-urls: https://127.0.0.1:2382
listen-client-urls: https://127.0.0.1:2379,https://{address}:2379
listen-metrics-urls: http://127.0.0.1:2381
listen-peer-urls: https://127.0.0.1:2380,https://{address}:2380
log-outputs:
- stderr
logger: zap
name: {name}
peer-transport-security:
  cert-file: {tls}/peer-server-client.crt
  client-cert-auth: true
  key-file: {tls}/peer-server-client.key
  trusted-ca-file: {tls}/peer-ca.crt
snapshot-count: 10000
"""
UNITS = {"k3s": "k3s", "rke2": "rke2-server", "k0s": "k0scontroller"}
LOOPBACK = ("127.0.0.1", "localhost")


def authority(name: str) -> Authority:
    return make_authority(AuthoritySpec("ca", name), datetime.now(UTC))


def put_authority(host: Host, path: str, signer: Authority) -> None:
    write(host, f"{path}.crt", signer.certificate_pem, 0o644)
    write(host, f"{path}.key", key_pem(signer.key), 0o600)


def put_pair(host: Host, path: str, signer: Authority, name: str, hosts: Sequence[str]) -> None:
    """A client certificate if there are no `hosts`."""
    spec = CertificateSpec.of_client(name)
    if hosts:
        spec = CertificateSpec("ca", Purpose.PEER, name, (), *split_hosts(tuple(hosts)))
    leaf = issue(signer, spec, datetime.now(UTC))
    write(host, f"{path}.crt", leaf.certificate_pem, 0o644)
    write(host, f"{path}.key", leaf.key_pem, 0o600)


def start(host: Host, program: str, words: str, flags: str, etcd: Etcd) -> None:
    host.put(etcd.directory / "etcd", "/opt/embedded/etcd", 0o755)
    script = f"#!/bin/sh\nexec /opt/embedded/etcd {flags}\n"
    write(host, f"/usr/local/bin/{program}", script.encode(), 0o755)
    unit = f"[Service]\nExecStart=/usr/local/bin/{program} \\\n    {words}\n\nRestart=always\n"
    folder = "/usr/local/lib/systemd/system" if program == "rke2" else "/etc/systemd/system"
    write(host, f"{folder}/{UNITS[program]}.service", unit.encode(), 0o644)
    host.run(f"systemctl daemon-reload; systemctl start --no-block {UNITS[program]}")


def build_rancher(hosts: Sequence[Host], program: str, etcd: Etcd, data: str = "") -> None:
    """`program`: k3s or rke2. They have one CA for clients, and one for peers."""
    server, peer = authority("etcd-server-ca@1700000000"), authority("etcd-peer-ca@1700000000")
    names = {host: f"{host.name}-0a1b2c3d" for host in hosts}
    cluster = ",".join(f"{name}=https://{host.address}:2380" for host, name in names.items())
    folder = data or f"/var/lib/rancher/{program}"
    tls, file = f"{folder}/server/tls/etcd", f"{folder}/server/db/etcd/config"
    for host, name in names.items():
        put_authority(host, f"{tls}/server-ca", server)
        put_authority(host, f"{tls}/peer-ca", peer)
        put_pair(host, f"{tls}/client", server, "etcd-client", ())
        put_pair(host, f"{tls}/server-client", server, "etcd-server", (*LOOPBACK, host.address))
        put_pair(host, f"{tls}/peer-server-client", peer, "etcd-peer", (*LOOPBACK, host.address))
        values = {"address": host.address, "tls": tls, "data": folder, "cluster": cluster}
        write(host, file, RANCHER_CONFIG.format(name=name, **values).encode(), 0o600)
        if data:
            write(
                host, f"/etc/rancher/{program}/config.yaml", f"data-dir: {data}\n".encode(), 0o600
            )
        start(host, program, "server", f"--config-file={file}", etcd)


def build_k0s(hosts: Sequence[Host], etcd: Etcd) -> None:
    """Its members serve clients only on the loopback address."""
    signer, pki = authority("etcd-ca"), "/var/lib/k0s/pki"
    cluster = ",".join(f"{host.name}=https://{host.address}:2380" for host in hosts)
    for host in hosts:
        put_authority(host, f"{pki}/etcd/ca", signer)
        put_pair(host, f"{pki}/apiserver-etcd-client", signer, "apiserver-etcd-client", ())
        put_pair(host, f"{pki}/etcd/server", signer, "etcd-server", LOOPBACK)
        put_pair(host, f"{pki}/etcd/peer", signer, host.address, (host.address,))
        peer, client = f"https://{host.address}:2380", "https://127.0.0.1:2379"
        flags = (
            f"--name={host.name} --data-dir=/var/lib/k0s/etcd --initial-cluster={cluster} "
            f"--listen-client-urls={client} --advertise-client-urls={client} --client-cert-auth=true "
            f"--listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --peer-client-cert-auth=true "
            f"--trusted-ca-file={pki}/etcd/ca.crt --peer-trusted-ca-file={pki}/etcd/ca.crt "
            f"--cert-file={pki}/etcd/server.crt --key-file={pki}/etcd/server.key "
            f"--peer-cert-file={pki}/etcd/peer.crt --peer-key-file={pki}/etcd/peer.key"
        )
        start(host, "k0s", "controller --config=/etc/k0s/k0s.yaml", flags, etcd)
