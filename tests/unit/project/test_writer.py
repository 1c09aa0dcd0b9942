"""The writer of the tests catches up after an outage, and does not flood the cluster during it."""

import asyncio
from unittest.mock import Mock

from etcdpilot.model.errors import EtcdpilotError
from lab.support.load import MOST_REPEATING, Load


def test_only_the_oldest_writes_are_repeated_during_an_outage_and_all_arrive_after_it():
    keys = [str(number) for number in range(10 * MOST_REPEATING)]

    async def put(key, value, timeout):
        if load.record.repeats.get(keys[0], 0) < 4:
            raise EtcdpilotError("No leader.")
        return Mock(header=Mock(revision=2))

    async def write_all():
        await asyncio.gather(*map(load.write, keys))

    client = Mock(endpoints=["a"])
    client.at.return_value.kv.put = put
    load = Load(client, rate=100, attempt=1)
    asyncio.run(write_all())
    assert load.record.acknowledged.keys() == set(keys)
    assert [key for key in keys if load.record.repeats[key] > 1] == keys[:MOST_REPEATING]
