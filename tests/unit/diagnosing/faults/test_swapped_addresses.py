"""A member whose WAL belongs to another address: the evidence does not tell why."""

import pytest

from etcdpilot.diagnosing.rules import diagnose
from tests.unit.doctor_evidence import entry
from tests.unit.start_evidence import all_down, one_down, seen

MEMBERS = tuple((str(n), f"m{n}", entry(n).peer_urls) for n in (1, 2, 3))
COPIED = one_down(seen(2, data={"member_id": "3"}))
SWAPPED = all_down(
    *(seen(n, data={"member_id": str(n % 3 + 1), "members": MEMBERS}) for n in (1, 2, 3))
)


@pytest.mark.parametrize("evidence", [COPIED, SWAPPED], ids=["copied", "swapped"])
def test_data_of_another_address_is_shown_with_both_of_its_causes(evidence):
    (found,) = (x for x in diagnose(evidence) if (x.rule, x.where) == ("DATA-018", "m2"))
    assert f"has the data of the member at {entry(3).peer_urls[0]} (ID 3)" in found.what
    assert "it comes from another member, or the address has changed" in found.what
