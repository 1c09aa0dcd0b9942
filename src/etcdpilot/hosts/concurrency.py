"""Runs several operations at once, and waits for all of them."""

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

T = TypeVar("T")


async def gather_all(*doing: Awaitable[T]) -> list[T]:
    """All results, or the first failure after all have ended.

    With asyncio.gather alone, the others would continue after an error, and change hosts when the
    lock is already released.
    """
    results = await asyncio.gather(*doing, return_exceptions=True)
    found: list[T] = []
    for each in results:
        if isinstance(each, BaseException):
            raise each
        found.append(each)
    return found
