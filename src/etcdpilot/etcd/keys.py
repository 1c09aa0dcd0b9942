"""Which keys a call is about: one, those with a prefix, or `[key, range_end)`."""

from __future__ import annotations

from typing import Protocol

END_OF_KEYS = b"\0"


def prefix_end(prefix: bytes) -> bytes:
    """The first key after all that begin with `prefix`. If there is none, one zero byte, which
    means "to the end"."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else END_OF_KEYS


def key_range(key: str | bytes, prefix: bool, range_end: str | bytes) -> tuple[bytes, bytes]:
    """The start and the end for etcd. The empty prefix means all keys. For a range that begins with
    the first key, etcd expects a zero byte as its start."""
    start = as_bytes(key, "key")
    if prefix and range_end:
        raise ValueError("a range has a prefix or an end, not both")
    end = prefix_end(start) if prefix else as_bytes(range_end, "range_end")
    return (start or b"\0" if end else start), end


def as_bytes(text: str | bytes, name: str) -> bytes:
    """Encode text. Raises a TypeError that contains the argument's name; protobuf's own errors do
    not."""
    if isinstance(text, str):
        return text.encode()
    if isinstance(text, bytes):
        return text
    raise TypeError(f"{name} must be str or bytes, not {type(text).__name__}")


def queue_of(name: str) -> str:
    """The prefix of the keys of all who want a lock or a leadership."""
    if not isinstance(name, str):
        raise TypeError(f"name must be str, not {type(name).__name__}")
    if not name:
        raise ValueError("A lock needs a name.")
    return f"{name}/"


class HasLeaseId(Protocol):
    """A lease that was granted or is kept alive."""

    @property
    def id(self) -> int: ...


def lease_id(lease: int | HasLeaseId | None) -> int:
    """The ID of a lease. Also accepts the ID itself. None means no lease, which is 0 in etcd."""
    if lease is None:
        return 0
    if isinstance(lease, int):
        return lease
    found = getattr(lease, "id", None)
    if not isinstance(found, int):
        raise TypeError(f"lease must be a lease or its ID, not {type(lease).__name__}")
    if not found:
        raise ValueError("the lease is not granted yet: use it inside `async with`")
    return found
