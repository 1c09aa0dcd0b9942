"""What the user does without etcdpilot: issue certificates, and run etcd by hand."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from lab.generators.simulate.world import raft
from lab.generators.simulate.world.machine import UNITS, File
from lab.generators.simulate.world.store import User

DATA = "/var/lib/etcd"
TLS = "/etc/etcd/ssl"
PATRONI_TLS = f"  cacert: {TLS}/ca.pem\n  cert: {TLS}/etcd.pem\n  key: {TLS}/etcd-key.pem\n"
YEAR = timedelta(days=365)
READ_WRITE = 2  # the type of a permission


def new_authority():
    """Its certificate and its key."""
    authority = trustme.CA()
    return authority.cert_pem.bytes(), authority.private_key_pem.bytes()


def issue(authority, name, *hosts, lifetime=YEAR):
    """A certificate for servers and clients, and its key."""
    now = datetime.now(UTC)
    leaf = trustme.CA.from_pem(*authority).issue_cert(
        *hosts or (name,),
        common_name=name,
        not_before=now - timedelta(hours=1),
        not_after=now + lifetime,
    )
    return leaf.cert_chain_pems[0].bytes(), leaf.private_key_pem.bytes()


def sign(authority, request):
    """A certificate for servers and clients, with the subject and the SANs of the request."""
    asked, now = x509.load_pem_x509_csr(request), datetime.now(UTC)
    builder = x509.CertificateBuilder(
        x509.load_pem_x509_certificate(authority[0]).subject,
        asked.subject,
        asked.public_key(),
        x509.random_serial_number(),
        now - timedelta(hours=1),
        now + YEAR,
        [each for each in asked.extensions if each.oid == x509.OID_SUBJECT_ALTERNATIVE_NAME],
    ).add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH, x509.OID_CLIENT_AUTH]), False)
    key = serialization.load_pem_private_key(authority[1], None)
    signer = x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())
    signed = builder.add_extension(signer, False).sign(key, hashes.SHA256())
    return signed.public_bytes(serialization.Encoding.PEM)


def run_signer(command, words, request):
    """The outside signer `[sign, NAME]` has its CA in NAME.crt and NAME.key."""
    files = (Path(command.folder, f"{words[1]}.{each}") for each in ("crt", "key"))
    return sign([each.read_bytes() for each in files], request)


def install(machine, authority, pair):
    machine.files[f"{TLS}/ca.pem"] = File(authority[0])
    machine.files[f"{TLS}/etcd.pem"] = File(pair[0])
    machine.files[f"{TLS}/etcd-key.pem"] = File(pair[1], 0o600)


def enable_auth(leader):
    """As with etcdctl. Root logs in with its certificate."""
    users = {"root": User(None, frozenset({"root"})), "web": User("example", frozenset({"orders"}))}
    roles = {"root": frozenset(), "orders": frozenset({(READ_WRITE, b"/orders/", b"/orders0")})}
    raft.replicate(leader, leader.store.next(has_auth=True, users=users, roles=roles))


def run_by_hand(world, address, release, options):
    """Install and start a member as tutorials do, with an empty data directory. `options` contain
    its name and the initial cluster. It uses https if the host has certificates."""
    machine = world.machines[address]
    scheme = "https" if f"{TLS}/ca.pem" in machine.files else "http"
    flags = {
        "data-dir": DATA,
        "listen-client-urls": f"{scheme}://{address}:2379",
        "advertise-client-urls": f"{scheme}://{address}:2379",
        "listen-peer-urls": f"{scheme}://{address}:2380",
        "initial-advertise-peer-urls": f"{scheme}://{address}:2380",
        **options,
    }
    if scheme == "https":
        for prefix in ("", "peer-"):
            flags[f"{prefix}cert-file"] = f"{TLS}/etcd.pem"
            flags[f"{prefix}key-file"] = f"{TLS}/etcd-key.pem"
            flags[f"{prefix}trusted-ca-file"] = f"{TLS}/ca.pem"
            flags[f"{prefix}client-cert-auth"] = "true"
    words = " ".join(f"--{name}={value}" for name, value in flags.items())
    unit = f"[Service]\nExecStart=/usr/local/bin/etcd {words}\n"
    if machine.is_foreign:
        unit += "Restart=on-failure\nRestartSec=5\n\n[Install]\nWantedBy=multi-user.target\n"
    machine.files[f"{UNITS}/etcd.service"] = File(unit.encode())
    machine.releases["/usr/local/bin"] = release
    service = machine.service("etcd")
    world.stop(service)
    machine.data.pop(DATA, None)
    service.is_enabled = True
    world.start(service)
