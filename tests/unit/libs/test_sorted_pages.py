"""The comparison of two sorted sides, against that of two dictionaries."""

import asyncio
from itertools import batched
from operator import itemgetter

from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.libs.sorted_pages import unequal

SIDES = st.dictionaries(st.text("ab/", max_size=3).map(str.encode), st.integers(0, 1))


async def pages_of(side, size):
    for page in batched(sorted(side.items()), size, strict=False):
        yield ()
        yield page


@given(SIDES, SIDES, st.integers(1, 9), st.integers(1, 9))
def test_each_difference_is_found_once_wherever_the_pages_end(one, other, size, other_size):
    async def found():
        sides = pages_of(one, size), pages_of(other, other_size)
        return [(key, x and x[1], y and y[1]) async for key, x, y in unequal(*sides, itemgetter(0))]

    everything = ((key, one.get(key), other.get(key)) for key in sorted(one | other))
    assert asyncio.run(found()) == [each for each in everything if each[1] != each[2]]
