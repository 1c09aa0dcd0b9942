"""Draws the random part of the token from which a restored cluster gets its IDs."""

import secrets
from contextvars import ContextVar

RESERVED: ContextVar[list[str]] = ContextVar("reserved_restore_nonce")


def new_nonce() -> str:
    return secrets.token_hex(16)


def reserve_nonce(nonce: str) -> None:
    """Give this nonce to the next restore of this task, so that its plan equals a preview."""
    RESERVED.set([nonce])


def next_nonce() -> str:
    """Use up the reserved nonce, or draw one. Two restores must never share their IDs."""
    reserved = RESERVED.get([])
    return reserved.pop() if reserved else new_nonce()
