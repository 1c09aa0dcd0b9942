"""Says what a rejoin needs from a container or a chart's pod. Its manager stops and starts it."""

from typing import Protocol

from etcdpilot.hosts.data_directory.member_data import MemberData


class RejoinVolume(Protocol):
    """Is one member to the steps of `model/steps/member_steps.py`."""

    data: MemberData

    async def before_emptying(self) -> None:
        """Stop the member, or prepare for its data to be renamed while it runs."""

    async def after_emptying(self) -> None:
        """End what must not run when the member is added again."""

    async def start(self) -> None:
        """Let the member start, now that it has its new WAL."""

    async def obstacle(self) -> str:
        """Look at the member once. Say why waiting for its start is in vain, or return ""."""

    async def is_ready(self) -> bool:
        """Tell whether its manager counts the member as ready."""
