"""Knows the certificates that a member with `auto-tls` signs for itself. They have no CA, so a
client trusts each of them. Their SANs are the hosts of `listen-client-urls`."""

import base64
import re
from collections.abc import Mapping

IN_DATA_DIRECTORY = "fixtures/client/cert.pem"
CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]*)")
# In DER: the whole name O=etcd, and the SANs 0.0.0.0 and ::.
NAME = bytes.fromhex("300f310d300b060355040a1304") + b"etcd"
EVERY_ADDRESS = (b"\x87\x04" + bytes(4), b"\x87\x10" + bytes(16))


def uses_auto_tls(options: Mapping[str, str]) -> bool:
    from etcdpilot.model.etcd.etcd_options import TRUE  # slow to import for a client

    return options.get("auto-tls", "").lower() in TRUE and not options.get("cert-file")


def is_for_every_address(trusted: bytes) -> bool:
    """Tell whether only such certificates are trusted, of members that listen on every address.
    There is no name to check then, and none is needed: only its member has the key of each."""
    count = 0
    for block in CERTIFICATE.finditer(trusted):
        der = base64.b64decode(block[1])
        if der.count(NAME) != 2 or not any(each in der for each in EVERY_ADDRESS):
            return False
        count += 1
    return count > 0
