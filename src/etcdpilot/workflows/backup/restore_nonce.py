"""Draws the random part of the token from which a restored cluster gets its IDs."""

import secrets
from contextvars import ContextVar

RESERVED: ContextVar[list[str]] = ContextVar("reserved_restore_nonce")


def new_nonce() -> str:
    """Return 16 random bytes in hex."""
    return secrets.token_hex(16)


def reserve_nonce(nonce: str) -> None:
    """Give this nonce to the next restore of this task, so that its plan equals a preview."""
    RESERVED.set([nonce])


def next_nonce() -> str:
    """Return the reserved nonce and use it up, or a random one if none is reserved.

    Two restores must never share their IDs.
    """
    reserved = RESERVED.get([])
    return reserved.pop() if reserved else new_nonce()
