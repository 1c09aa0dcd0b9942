"""Installs imitations of k3s, RKE2 and k0s in front of a real etcd. `k3s.sh` and `k0s.sh` take the
places of the programs."""

from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec, Purpose, split_hosts
from etcdpilot.pki.authority import Authority, issue, make_authority
from etcdpilot.pki.private_keys import key_pem
from lab.hosts.host import Host
from lab.hosts.installations.foreign_layouts import write
from lab.support.etcd_versions import Etcd
from lab.support.waits import until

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


def second_address(host: Host) -> str:
    network, _, number = host.address.rpartition(".")
    return f"{network}.{int(number) + 100}"


def install(host: Host, program: str, script: str, etcd: Etcd) -> None:
    for name in ("etcd", "etcdctl", "etcdutl"):
        host.put(etcd.directory / name, f"/opt/embedded/{name}", 0o755)
    host.put(Path(__file__).with_name(script), f"/usr/local/bin/{program}", 0o755)


def etcdctl(host: Host, program: str, words: str) -> str:
    """Return nothing if it fails. The real programs have no such command."""
    return host.run(f"{program} etcdctl {words}", check=False).stdout


def wait_for_voters(host: Host, program: str, count: int) -> None:
    def have_joined() -> bool:
        rows = etcdctl(host, program, "member list").splitlines()
        return sum(", started, " in x and x.endswith("false") for x in rows) == count == len(rows)

    until(have_joined, 120)


def build_rancher(hosts: Sequence[Host], program: str, etcd: Etcd, data: str = "") -> None:
    """`program`: k3s or rke2. They have one CA for clients, and one for peers."""
    server, peer = authority("etcd-server-ca@1700000000"), authority("etcd-peer-ca@1700000000")
    tls = f"{data or f'/var/lib/rancher/{program}'}/server/tls/etcd"
    unit = f"[Service]\nExecStart=/usr/local/bin/{program} \\\n    server\n\nRestart=always\nRestartSec=2\n"
    units = "/usr/local/lib/systemd/system" if program == "rke2" else "/etc/systemd/system"
    for number, host in enumerate(hosts, 1):
        addresses = (*LOOPBACK, host.address, second_address(host))
        put_authority(host, f"{tls}/server-ca", server)
        put_authority(host, f"{tls}/peer-ca", peer)
        put_pair(host, f"{tls}/client", server, "etcd-client", ())
        put_pair(host, f"{tls}/server-client", server, "etcd-server", addresses)
        put_pair(host, f"{tls}/peer-server-client", peer, "etcd-peer", addresses)
        install(host, program, "k3s.sh", etcd)
        config = f"node-ip: {host.address}\ntoken: secret\netcd-s3: true\n"
        config += f"server: https://{hosts[0].address}:6443\n" if number > 1 else ""
        config += f"data-dir: {data}\n" if data else ""
        write(host, f"/etc/rancher/{program}/config.yaml", config.encode(), 0o600)
        if program == "rke2":  # its etcd is a pod, which outlasts the unit
            kill = b"#!/bin/sh\nsystemctl stop rke2-server; systemctl stop etcd-pod; true\n"
            write(host, "/usr/local/bin/rke2-killall.sh", kill, 0o755)
            kubectl = b'#!/bin/sh\n[ "$1" = --kubeconfig ] && shift 2 && exec rke2 kubectl "$@"\n'
            write(host, f"{data or '/var/lib/rancher/rke2'}/bin/kubectl", kubectl, 0o755)
        write(host, f"{units}/{UNITS[program]}.service", unit.encode(), 0o644)
        host.run(f"systemctl daemon-reload; systemctl start {UNITS[program]}")
        wait_for_voters(host, program, number)


def build_k0s(hosts: Sequence[Host], etcd: Etcd) -> None:
    """The script copies the certificates that the real program would issue."""
    signer, pki = authority("etcd-ca"), "/opt/embedded/pki"
    for number, host in enumerate(hosts, 1):
        put_authority(host, f"{pki}/etcd/ca", signer)
        put_pair(host, f"{pki}/apiserver-etcd-client", signer, "apiserver-etcd-client", ())
        put_pair(host, f"{pki}/etcd/server", signer, "etcd-server", LOOPBACK)
        for address in (host.address, second_address(host)):
            put_pair(host, f"/opt/embedded/{address}", signer, address, (address,))
        install(host, "k0s", "k0s.sh", etcd)
        config = f"spec:\n  storage:\n    etcd:\n      peerAddress: {host.address}\n"
        write(host, "/etc/k0s/k0s.yaml", config.encode(), 0o600)
        token = "--token-file /root/token" if number > 1 else ""
        if token:
            host.run(f"echo {hosts[0].output_of('k0s token create')} >/root/token")
        host.run(f"k0s install controller {token} --config /etc/k0s/k0s.yaml && k0s start")
        wait_for_voters(host, "k0s", number)
