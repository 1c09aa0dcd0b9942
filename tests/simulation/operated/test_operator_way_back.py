"""The status of a resource has the request that undoes its restore."""

import re

from lab.generators.simulate.operated.installation import KEY
from lab.generators.simulate.operated.sequences import settle


def carry_out(owner, request):
    owner.annotate("request", request)
    owner.round()
    assert owner.conditions["ApprovalNeeded"] == "True", owner.status
    owner.approve()
    settle(owner)
    (way,) = owner.status["wayBack"]
    return way


def test_the_advised_request_returns_to_the_kept_claim(owner):
    assert owner.site.run(("kv", "put", "/late", "1", "-f", f"etcdcluster/{KEY}")).code == 0
    way = carry_out(owner, "restore latest")
    assert b"/late" not in owner.world.leader.store.keys

    again = carry_out(owner, re.search(r"request=(.*) #", way["advice"])[1])

    assert b"/late" in owner.world.leader.store.keys and again["copy"] != way["copy"]
