"""Kept copies outlast all automatic work, and go with `backup prune --kept-copies`."""

import pytest

from lab.generators.simulate.health import why_unhealthy


@pytest.mark.parametrize("in_pods", [False, True], ids=["hosts", "claims"])
def test_only_a_person_deletes_a_kept_copy(begin, in_pods):
    user = begin(in_pods=in_pods)

    def must(command):
        result = user.type(command)
        assert result.code == 0, user.transcript[-1]
        return result.text

    must("backup save")
    must("restore latest")
    for command in ("upkeep run", "apply", "repair", "backup prune --keep-last 1 --yes"):
        must(command)
    assert "Deleted 3 kept copies" in must("backup prune --kept-copies --yes")
    assert "No kept copies" in must("backup prune --kept-copies --yes")
    assert not why_unhealthy(user)
