"""A look at the cluster can be cancelled at any moment, such as when a quicker one has answered."""

import asyncio
import gc
from unittest.mock import Mock

from etcdpilot.observing.members.member_status import member_list


async def test_a_request_that_is_cancelled_before_it_begins_prints_no_warning(recwarn):
    listing = asyncio.create_task(member_list(Mock(), 1, asyncio.Future()))
    await asyncio.sleep(0)
    listing.cancel()
    await asyncio.wait([listing])
    del listing
    gc.collect()
    assert [str(each.message) for each in recwarn if "'listed'" in str(each.message)] == []
