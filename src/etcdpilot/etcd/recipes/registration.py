"""A key that exists while a service runs."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from etcdpilot.etcd.api.leases import KeptLease, now
from etcdpilot.etcd.api.txn import If, Put
from etcdpilot.etcd.call_errors import Denied, EtcdError, Unavailable, UnknownOutcome
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.recipes.claims import CancelWhen, until_deleted
from etcdpilot.etcd.transport.calls import cancel_and_wait

LOG = logging.getLogger("etcdpilot.client")
PAUSE = 0.2
REPORT_SECONDS = 60.0


class KeptKey:
    """Writes a key, and then again whenever it is missing.

    Only the first write replaces another value, so a successor with the same key keeps it.
    """

    def __init__(self, client: CoreClient, key: str | bytes, value: str | bytes, ttl: int) -> None:
        self._client, self._key, self._value, self._ttl = client, key, value, ttl
        self.written: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def run(self) -> None:
        next_report = 0.0
        while True:
            try:
                async with self._client.leases.keep(self._ttl) as lease:
                    await self._keep_with(lease)
            except EtcdError as error:
                if not self.written.done():
                    raise
                if now() >= next_report:
                    next_report = now() + REPORT_SECONDS
                    LOG.warning("Cannot keep %r registered, still trying: %s", self._key, error)
                await asyncio.sleep(PAUSE)

    async def _keep_with(self, lease: KeptLease) -> None:
        """Return when the lease is lost."""
        is_first = not self.written.done()
        if is_first:
            await self._client.kv.put(self._key, self._value, lease=lease, repeat=True)
            self.written.set_result(None)
        with suppress(TimeoutError):
            async with CancelWhen(lease.lost):
                with suppress(Denied):
                    await self._rewrite_when_missing(lease)
                # A user who may only write cannot see whether the key is missing.
                if not is_first:
                    await self._client.kv.put(self._key, self._value, lease=lease, repeat=True)
                while True:  # the permission may come back
                    await asyncio.sleep(lease.ttl)
                    with suppress(Denied):
                        await self._rewrite_when_missing(lease)

    async def _rewrite_when_missing(self, lease: KeptLease) -> None:
        kv, put = self._client.kv, Put(self._key, self._value, lease)
        while True:
            with suppress(Unavailable, UnknownOutcome):
                present = await kv.range(self._key)
                if present.kvs:
                    await until_deleted(self._client, present.kvs[0], present.header.revision)
                await kv.txn([If.missing(self._key)], [put], repeat=True)
            await asyncio.sleep(PAUSE)


@asynccontextmanager
async def registered(
    client: CoreClient, key: str | bytes, value: str | bytes, ttl: int
) -> AsyncIterator[None]:
    """Keep a key in etcd while the block runs. Raises the error of the first write."""
    kept = KeptKey(client, key, value, ttl)
    keeping = client._calls.spawn(kept.run())
    try:
        await asyncio.wait((kept.written, keeping), return_when=asyncio.FIRST_COMPLETED)
        if not kept.written.done():
            await keeping  # raises why it ended
        yield
    finally:
        await cancel_and_wait(keeping)
