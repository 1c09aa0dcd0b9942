"""etcd's HTTP gateway, which translates JSON into gRPC. Patroni and APISIX use only this.

The facts were measured with etcd 3.1 to 3.7; tests/local/doctor/test_client_paths.py repeats that.
"""

from collections.abc import Mapping

from etcdpilot.model.etcd.versions import Version

ENABLE_GATEWAY = "enable-grpc-gateway"
HTTP_URLS = "listen-client-http-urls"
PREFIX = "/v3"  # the only one that APISIX knows
# Before, the gateway ignores the client's certificate, and acts with that of the server.
REFUSES_COMMON_NAMES = (3, 4)


def gateway_prefix(release: Version) -> str:
    if release.line < (3, 3):
        return "/v3alpha"
    return "/v3beta" if release.line < (3, 4) else PREFIX


def is_off_by_default(options: Mapping[str, str], release: Version) -> bool:
    """In 3.4, it is on by default only if the member has no configuration file."""
    return release.line == (3, 4) and "config-file" in options
