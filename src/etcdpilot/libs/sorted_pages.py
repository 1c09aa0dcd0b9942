"""Compares two sets of keys that arrive in sorted pages. It holds one page of each in memory."""

from bisect import bisect_right
from collections.abc import AsyncIterator, Callable, Hashable, Iterator, Sequence

type Unequal[Item] = tuple[bytes, Item | None, Item | None]


async def unequal[Item: Hashable](
    ones: AsyncIterator[Sequence[Item]],
    others: AsyncIterator[Sequence[Item]],
    key_of: Callable[[Item], bytes],
) -> AsyncIterator[Unequal[Item]]:
    """Yield each key with what both sides have for it, unless that is equal, in the order of bytes.

    Equal items cost no work in Python, so the time depends mostly on the differences.
    """
    one, other = await _next_page(ones), await _next_page(others)
    while one or other:
        last = min(key_of(page[-1]) for page in (one, other) if page)
        in_one, in_other = (bisect_right(page, last, key=key_of) for page in (one, other))
        for each in _unequal_in(one[:in_one], other[:in_other], key_of):
            yield each
        one = one[in_one:] or await _next_page(ones)
        other = other[in_other:] or await _next_page(others)


async def _next_page[Item](pages: AsyncIterator[Sequence[Item]]) -> Sequence[Item]:
    """Return the next page that is not empty, or an empty one after the last."""
    async for page in pages:
        if page:
            return page
    return ()


def _unequal_in[Item: Hashable](
    ones: Sequence[Item], others: Sequence[Item], key_of: Callable[[Item], bytes]
) -> Iterator[Unequal[Item]]:
    if ones == others:
        return
    equal = set(ones).intersection(others)
    only_one = {key_of(item): item for item in ones if item not in equal}
    only_other = {key_of(item): item for item in others if item not in equal}
    for key in sorted(only_one | only_other):
        yield key, only_one.get(key), only_other.get(key)
