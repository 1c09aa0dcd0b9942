"""Chooses the flags of a server of k3s or RKE2 that advice may print."""

from collections.abc import Mapping
from dataclasses import replace

from etcdpilot.model.spec.embedded_etcd import K3s

# Only these values are printed. Any other may be a secret, also that of a future flag.
PUBLIC = frozenset(
    {"config", "node-ip", "node-external-ip", "node-name", "with-node-id", "flannel-iface"}
    | {"advertise-address", "bind-address", "https-listen-port", "token-file", "cluster-domain"}
    | {"secrets-encryption", "secrets-encryption-provider", "cluster-cidr", "service-cidr"}
)
# A reset refuses `server`, and reads the token in the data directory.
LEFT_OUT = frozenset({"server", "token", "cluster-init", "data-dir", "etcd-s3"})
LONG_NAMES = {"c": "config", "d": "data-dir", "i": "node-ip", "s": "server", "t": "token"}


def with_flags(manager: K3s, flags: Mapping[str, str], host: str) -> K3s:
    """Add what the unit on this host says. A URL may have a password in it."""
    given = {LONG_NAMES.get(name, name): value for name, value in flags.items()}
    public = {name: value for name, value in given.items() if name in PUBLIC and "://" not in value}
    return replace(
        manager,
        config=public.get("config", ""),
        host=host,
        flags=tuple(f"--{name}={value}" for name, value in public.items()),
        other_flags=tuple(f"--{name}" for name in sorted(given.keys() - public.keys() - LEFT_OUT)),
        port=public.get("https-listen-port", ""),
    )
