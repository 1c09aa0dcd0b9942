"""Objects as the API server of Kubernetes stores them."""

from __future__ import annotations

MAGIC = b"k8s\x00"


def length_delimited(number: int, raw: bytes) -> bytes:
    size, head = len(raw), bytes((number << 3 | 2,))
    while size >= 0x80:
        head, size = head + bytes((size & 0x7F | 0x80,)), size >> 7
    return head + bytes((size,)) + raw


def envelope(api_version: str, kind: str, raw: bytes) -> bytes:
    of_type = length_delimited(1, api_version.encode()) + length_delimited(2, kind.encode())
    return MAGIC + length_delimited(1, of_type) + length_delimited(2, raw)


def pod(spec: bytes = b"", kind: str = "Pod", api_version: str = "v1") -> bytes:
    metadata = length_delimited(1, length_delimited(1, b"web"))
    return envelope(api_version, kind, metadata + length_delimited(2, spec))
