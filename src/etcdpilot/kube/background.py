"""The event loop that has all connections to Kubernetes. Commands start several loops in a row, and
some callers have none, so connections and forwarded ports cannot live in theirs."""

import asyncio
import threading
from collections.abc import AsyncGenerator, Coroutine
from concurrent.futures import Future
from typing import Any

LOOPS: list[asyncio.AbstractEventLoop] = []
STARTING = threading.Lock()


def background_loop() -> asyncio.AbstractEventLoop:
    with STARTING:
        if not LOOPS:
            LOOPS.append(asyncio.new_event_loop())
            threading.Thread(target=LOOPS[0].run_forever, name="kubernetes", daemon=True).start()
        return LOOPS[0]


def begin[T](work: Coroutine[Any, Any, T]) -> Future[T]:
    return asyncio.run_coroutine_threadsafe(work, background_loop())


async def there[T](work: Coroutine[Any, Any, T]) -> T:
    """Cancelling the caller cancels the work."""
    if asyncio.get_running_loop() is background_loop():
        return await work
    return await asyncio.wrap_future(begin(work))


async def each_from_there[T](source: AsyncGenerator[T]) -> AsyncGenerator[T]:
    """One task runs the whole of `source`, at most one item ahead of the caller."""
    items: asyncio.Queue[tuple[T] | Exception | None] = asyncio.Queue(1)

    async def produce() -> None:
        try:
            async for item in source:
                await items.put((item,))
            await items.put(None)
        except Exception as error:
            await items.put(error)
        finally:
            await source.aclose()

    producing = begin(produce())
    try:
        while (item := await there(items.get())) is not None:
            if isinstance(item, Exception):
                raise item
            yield item[0]
    finally:
        producing.cancel()
