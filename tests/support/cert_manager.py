"""Imitates cert-manager's CA issuer: each Secret has only the CA that signed it."""

from __future__ import annotations

import base64
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

from cryptography import x509

from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec, Purpose
from etcdpilot.model.spec.pod_spec import PodsSpec
from etcdpilot.pki.authority import Authority, issue, make_authority
from etcdpilot.pki.private_keys import signing_hash

SECRETS = {"server": "{name}-server", "peer": "{name}-peer", "operator": "root"}
ALL = ("root", *(f"etcd-{number}-{role}" for number in range(3) for role in ("server", "peer")))
LIFETIME = timedelta(days=90)


class CertManager:
    def __init__(self, namespace: str, cluster: str, write: Callable[[Any], object]) -> None:
        self.pods, self.cluster, self.write = PodsSpec(namespace), cluster, write
        self.renew_cas()

    def renew_cas(self, name: str = "etcd") -> None:
        """They get new keys. No certificate is issued again."""
        self.servers, self.peers = new_ca(f"{name}-servers"), new_ca(f"{name}-peers")

    def issue(self, *secrets: str) -> None:
        for secret in secrets:
            member, _, role = secret.rpartition("-")
            ca = self.peers if role == "peer" else self.servers
            host = self.pods.member_host(self.cluster, member)
            names = (host, *self.pods.client_names(self.cluster)) if member else ()
            purpose = Purpose.SERVER if member else Purpose.CLIENT
            spec = CertificateSpec("ca", purpose, member or secret, (), names, ())
            leaf = issue(ca, spec, datetime.now(UTC))
            files = {"tls.crt": leaf.certificate_pem, "tls.key": leaf.key_pem}
            files["ca.crt"] = ca.certificate_pem
            data = {key: base64.b64encode(text).decode() for key, text in files.items()}
            about = {"name": secret, "namespace": self.pods.namespace}
            self.write({"apiVersion": "v1", "kind": "Secret", "metadata": about, "data": data})


def new_ca(name: str) -> Authority:
    """Unlike with our own CAs, the subject stays the same for each key."""
    own = make_authority(AuthoritySpec(name, name, lifetime=LIFETIME), datetime.now(UTC))
    usual, subject = own.certificate, x509.Name.from_rfc4514_string(f"CN={name}")
    period = (usual.not_valid_before_utc, usual.not_valid_after_utc)
    builder = x509.CertificateBuilder(
        subject, subject, usual.public_key(), usual.serial_number, *period, list(usual.extensions)
    )
    return Authority(builder.sign(own.key, signing_hash(own.key)), own.key, ())


def trusted_cas(secret: dict[str, Any]) -> set[bytes]:
    """Return all CAs in the Secret of a member."""
    end = b"-----END CERTIFICATE-----\n"
    files = (base64.b64decode(x) for key, x in secret["data"].items() if key.endswith("ca.crt"))
    return {block + end for text in files for block in text.split(end) if block}
