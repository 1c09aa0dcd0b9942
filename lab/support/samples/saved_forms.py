"""Forms in which people save texts, and files of certificates and keys."""

from __future__ import annotations

import base64
import re
import textwrap

import trustme

BOM = b"\xef\xbb\xbf"


def write_client_files(ca, certificate, key):
    """A new CA, and a certificate with its key. Returns the certificate."""
    authority = trustme.CA()
    leaf = authority.issue_cert("localhost")
    authority.cert_pem.write_to_path(ca)
    leaf.cert_chain_pems[0].write_to_path(certificate)
    leaf.private_key_pem.write_to_path(key)
    return leaf.cert_chain_pems[0].bytes()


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

# Any text file, from a text with \n as its line ends.
TEXTS = {
    "clean": lambda text: text.encode(),
    "byte-order mark": lambda text: text.encode("utf-8-sig"),
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "cr": lambda text: text.replace("\n", "\r").encode(),
    "notepad": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "powershell": lambda text: ("\ufeff" + text.replace("\n", "\r\n")).encode("utf-16-le"),
    "utf-16, big-endian": lambda text: ("\ufeff" + text).encode("utf-16-be"),
    "utf-16 without a mark": lambda text: text.encode("utf-16-le"),
    "utf-32": lambda text: ("\ufeff" + text).encode("utf-32-le"),
}
