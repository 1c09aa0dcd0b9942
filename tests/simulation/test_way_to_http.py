"""Sequences in which certificates expire while the change to `tls: {mode: off}` is unfinished."""

import pytest

from lab.generators.simulate.actions import DAY, edit, fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import settle
from tests.simulation.story_steps import begin_change


def wait(user, days):
    user.world.pass_time(days * DAY)
    user.world.settle()


@pytest.mark.parametrize(("restarts", "is_stopped"), [(0, False), (1, True), (2, True), (4, False)])
def test_apply_renews_expired_certificates_and_finishes_the_change(begin, restarts, is_stopped):
    user = begin(consumers=True, auth=is_stopped)
    begin_change(user, restarts)
    wait(user, 400)
    if is_stopped:
        fault(user, "stop", 0)
    result = user.type("apply")
    assert result.code == 0, result.text
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize(
    ("command", "days", "restarts"),
    [
        ("upkeep run --only certificates", 300, 0),
        ("upkeep run --only certificates", 400, 0),
        ("pki renew", 300, 0),
        ("pki renew", 400, 1),
        ("pki rescue", 300, 1),
        ("pki rescue", 400, 0),
    ],
)
def test_certificates_are_renewed_while_the_change_waits(begin, command, days, restarts):
    user = begin(consumers=True)
    begin_change(user, restarts)
    wait(user, days)
    result = user.type(command)
    assert result.code == 0, result.text
    wait(user, 100)
    assert not user.is_expired()
    settle(user)


@pytest.mark.parametrize("restarts", [1, 3])
def test_an_unfinished_change_can_be_taken_back(begin, restarts):
    user = begin(auth=True)
    begin_change(user, restarts)
    edit(user, "tls", 0)
    result = user.type("apply")
    assert result.code == 0, result.text
    assert why_unhealthy(user) == ""


def test_with_an_expired_ca_the_advice_leads_back_to_tls_first(begin):
    user = begin()
    begin_change(user, 1)
    wait(user, 40 * 365)
    assert "as it was before `mode: off`" in user.type("apply").text
    edit(user, "tls", 0)
    settle(user)
    edit(user, "tls", 0)
    assert user.type("apply").code == 0
    assert why_unhealthy(user) == ""
