"""The options of a stand-in: an etcd that runs for a moment in place of a member, with its data.

For its peers it is that member. For clients it trusts only a CA that was made for this one start.
etcd takes the CN of a client certificate as the user, so whoever has the member's host can act as
root, while no other client gets in.
"""

from collections.abc import Mapping

from etcdpilot.model.etcd.etcd_options import available, option
from etcdpilot.model.etcd.versions import Version

# In a private directory, which takes the place of PLACE.
PLACE = "@PLACE@"
CA, CERTIFICATE, KEY = "ca.crt", "server.crt", "server.key"
OF_CLIENTS = frozenset(
    {"cert-file", "key-file", "ca-file", "trusted-ca-file", "auto-tls", "listen-metrics-urls"}
    | {"listen-client-urls", "listen-client-http-urls", "enable-grpc-gateway"}
)
# Its log goes to the caller, and it must not change the member list.
NOT_REPEATED = ("client-", "log-out", "enable-log-rotation", "discovery", "force-new-cluster")


def stand_in_options(running: Mapping[str, str], release: Version | None) -> dict[str, str]:
    """`running`: those of the member. Its environment or its configuration file may have names that
    are no options of its release. etcd ignores them there, but would refuse them as flags."""
    kept = {
        name: value
        for name, value in running.items()
        if (available(name, release) if release else option(name))
        if value and name not in OF_CLIENTS and not name.startswith(NOT_REPEATED)
    }
    urls = running.get("listen-client-urls", "http://localhost:2379").split(",")
    addresses = (url.partition("://")[2] for url in urls if url.strip().startswith("http"))
    return kept | {
        "listen-client-urls": ",".join(f"https://{each}" for each in dict.fromkeys(addresses)),
        "advertise-client-urls": running.get("advertise-client-urls", "http://localhost:2379"),
        "cert-file": f"{PLACE}/{CERTIFICATE}",
        "key-file": f"{PLACE}/{KEY}",
        "trusted-ca-file": f"{PLACE}/{CA}",
        "client-cert-auth": "true",
    }
