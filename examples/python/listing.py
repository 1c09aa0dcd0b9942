import asyncio

import etcdpilot


async def main() -> None:
    async with etcdpilot.connect() as etcd:
        await etcd.put("jobs/1", "first")
        listed = await etcd.range("jobs/", prefix=True)
        for job in listed.kvs:
            print("listed", job.key.decode())

        async with etcd.leases.keep(10) as lease:  # its keys are deleted when the block ends
            await etcd.put("jobs/2", "second", lease=lease)

        after = listed.header.revision + 1
        async for event in etcd.watch("jobs/", prefix=True, start_revision=after):
            print(event.type.value, event.kv.key.decode())
            if event.type is etcdpilot.EventType.DELETE:
                break


asyncio.run(main())
