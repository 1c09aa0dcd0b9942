"""A key that exists while a service runs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from etcdpilot.etcd.calls import cancel_and_wait
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import EtcdError

PAUSE = 0.2


@asynccontextmanager
async def registered(
    client: CoreClient, key: str | bytes, value: str | bytes, ttl: int
) -> AsyncIterator[None]:
    """Keep a key in etcd while the block runs. If its lease expires during an outage, the key is
    written again afterwards. Raises the error of the first write."""

    async def keep_key() -> None:
        while True:
            try:
                async with client.leases.keep(ttl) as lease:
                    await client.kv.put(key, value, lease=lease, repeat=True)
                    if not written.done():
                        written.set_result(None)
                    await lease.lost.wait()
            except EtcdError:
                if not written.done():
                    raise
                await asyncio.sleep(PAUSE)

    written: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    keeping = client._calls.spawn(keep_key())
    try:
        await asyncio.wait((written, keeping), return_when=asyncio.FIRST_COMPLETED)
        if not written.done():
            await keeping  # raises why it ended
        yield
    finally:
        await cancel_and_wait(keeping)
