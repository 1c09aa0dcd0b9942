"""Measures how long a coroutine waits, without waiting and whatever the load of the machine."""

import asyncio

from lab.generators.simulate.world.time import VirtualLoop


class VirtualTime:
    def __init__(self):
        self.seconds = 0.0

    def pass_time(self, seconds):
        self.seconds += seconds

    def monotonic(self):
        return self.seconds

    async def sleep(self, seconds):
        await asyncio.sleep(seconds)

    def run(self, coroutine):
        with asyncio.Runner(loop_factory=lambda: VirtualLoop(self)) as runner:
            return runner.run(coroutine)
