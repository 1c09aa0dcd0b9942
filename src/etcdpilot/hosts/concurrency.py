"""Waits until all of several operations have ended."""

import asyncio
from collections.abc import Awaitable
from typing import Any


async def gather_all[T](*doing: Awaitable[T]) -> list[T]:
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


async def cancel_all(*tasks: asyncio.Future[Any]) -> None:
    """Cancel them and wait for their end. Their errors are dropped."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
