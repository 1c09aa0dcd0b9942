"""Says all that a platform supplies to have the data of a member replaced."""

from abc import abstractmethod
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from etcdpilot.model.staged_data import NewMemberData, SwapState


class DataPlace(Protocol):
    """Holds the data of one member. Each method can be repeated, and raises HostFailed.

    None of them deletes data that a member has used.
    """

    @abstractmethod
    async def look(self) -> SwapState:
        """Tell what is staged, and how far it has replaced the old data."""

    @abstractmethod
    async def fetch(self, into: Path, *, only_last_wal: bool = False) -> None:
        """Copy its WAL and its database, or only its last WAL file, to a folder of this machine."""

    @abstractmethod
    async def stage(self, new: NewMemberData) -> None:
        """Write the new data beside the old, unless it is there already. The member may run."""

    @abstractmethod
    async def block(self) -> None:
        """Keep the stopped member from starting with its old data, until `swap` or `clear`."""

    @abstractmethod
    async def swap(self, mark: str) -> str:
        """Put the staged data with this mark in its place, and end the block.

        Return where the old data is now. That is empty if there was none, or if `set_aside` of a
        driver has taken it away: our own members refuse the swap until then.
        """

    @abstractmethod
    async def clear(self) -> None:
        """Remove what is staged, and end the block."""
