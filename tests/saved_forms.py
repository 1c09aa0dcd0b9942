"""Forms in which people save files of certificates and keys."""

from __future__ import annotations

import base64
import re
import textwrap

BOM = b"\xef\xbb\xbf"


def blocks_of(pem):
    return re.findall(rb"-----BEGIN .*?-----END [A-Z ]+-----\n", pem, re.DOTALL)


def as_der(pem):
    return b"".join(base64.b64decode(b"".join(each.splitlines()[1:-1])) for each in blocks_of(pem))


# etcd reads these as they are.
WORKING = {
    "crlf": lambda pem: pem.replace(b"\n", b"\r\n"),
    "comments": lambda pem: b"".join("# Müller\n\n".encode() + each for each in blocks_of(pem)),
    "no last line end": lambda pem: pem.rstrip(),
    "spaces at line ends": lambda pem: pem.replace(b"\n", b" \n"),
}
# etcd reads nothing from these, or not everything.
BROKEN = {
    "byte-order mark": lambda pem: BOM + pem,
    "a mark before each block": lambda pem: b"".join(BOM + each for each in blocks_of(pem)),
    "utf-16": lambda pem: pem.decode().replace("\n", "\r\n").encode("utf-16"),
    "utf-16 without a mark": lambda pem: pem.decode().encode("utf-16-be"),
    "cr": lambda pem: pem.replace(b"\n", b"\r"),
    "indented": lambda pem: textwrap.indent(pem.decode(), "    ").encode(),
    "one line": lambda pem: pem.replace(b"\n", b" "),
    "joined": lambda pem: b"".join(each.rstrip() for each in blocks_of(pem)) + b"# end",
    "der": as_der,
}
