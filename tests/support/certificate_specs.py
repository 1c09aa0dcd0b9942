"""Describes certificates of members for tests that have no cluster file."""

from collections.abc import Iterable
from datetime import timedelta

from etcdpilot.model.spec.certificates import (
    CLIENT_AUTHORITY,
    DEFAULT_LEAF_LIFETIME,
    PEER_AUTHORITY,
    CertificateSpec,
    KeyKind,
    Purpose,
    split_hosts,
)


def server_spec(
    common_name: str,
    hosts: Iterable[str],
    *,
    authority: str = CLIENT_AUTHORITY,
    lifetime: timedelta = DEFAULT_LEAF_LIFETIME,
    key: KeyKind = KeyKind.ECDSA_P256,
) -> CertificateSpec:
    """Describe a server certificate, which also covers the loopback names."""
    names, addresses = split_hosts((*hosts, "localhost", "127.0.0.1", "::1"))
    return CertificateSpec(
        authority, Purpose.SERVER, common_name, (), names, addresses, lifetime, key
    )


def peer_spec(
    common_name: str,
    hosts: Iterable[str],
    *,
    authority: str = PEER_AUTHORITY,
    lifetime: timedelta = DEFAULT_LEAF_LIFETIME,
    key: KeyKind = KeyKind.ECDSA_P256,
) -> CertificateSpec:
    """Describe a peer certificate."""
    names, addresses = split_hosts(hosts)
    return CertificateSpec(
        authority, Purpose.PEER, common_name, (), names, addresses, lifetime, key
    )
