"""What differs between two sets of keys, each in the order of bytes."""

from collections.abc import AsyncIterator, Callable
from enum import Enum
from operator import itemgetter

from msgspec import Struct

Named = tuple[bytes, bytes]  # a key without its side's prefix, and its value


class DifferenceKind(Enum):
    ADDED = "added"
    REMOVED = "removed"
    CHANGED = "changed"


class KeyDifference(Struct, frozen=True):
    """`before` and `after` are values; None where the key is not there."""

    key: bytes
    before: bytes | None
    after: bytes | None

    @property
    def change(self) -> DifferenceKind:
        if self.before is None:
            return DifferenceKind.ADDED
        return DifferenceKind.REMOVED if self.after is None else DifferenceKind.CHANGED


async def side_by_side[Item](
    ones: AsyncIterator[Item], others: AsyncIterator[Item], key_of: Callable[[Item], bytes]
) -> AsyncIterator[tuple[bytes, Item | None, Item | None]]:
    """Yield each key with what both sides have for it, unless that is equal.

    Both are read once, so memory does not grow with them.
    """
    one, other = await anext(ones, None), await anext(others, None)
    while one is not None or other is not None:
        if one is not None and (other is None or key_of(one) < key_of(other)):
            yield key_of(one), one, None
            one = await anext(ones, None)
        elif other is not None and (one is None or key_of(other) < key_of(one)):
            yield key_of(other), None, other
            other = await anext(others, None)
        else:
            if one is not None and one != other:
                yield key_of(one), one, other
            one, other = await anext(ones, None), await anext(others, None)


async def differences(
    before: AsyncIterator[Named], after: AsyncIterator[Named]
) -> AsyncIterator[KeyDifference]:
    async for key, old, new in side_by_side(before, after, itemgetter(0)):
        yield KeyDifference(key, old[1] if old else None, new[1] if new else None)
