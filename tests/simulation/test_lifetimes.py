"""Certificates of our own CA last as long as it does. Those of any other CA last a year."""

import json
from datetime import datetime

import pytest

from lab.generators.simulate.health import why_unhealthy
from tests.simulation.story_steps import wait

YEAR = 365


def days_left(user):
    """The days until each certificate of the members and of this machine expires, by its file."""
    rows = json.loads(user.site.run(("pki", "status", "-o", "json")).text)["certificates"]
    today = datetime.now().astimezone()
    return {
        (row["place"], row["path"]): round(
            (datetime.fromisoformat(row["not_after"]) - today).total_seconds() / 86400
        )
        for row in rows
        if "ca" not in row["purpose"].split("-")
    }


@pytest.mark.parametrize("in_pods", [False, True])
def test_a_cluster_needs_no_renewal_while_its_ca_lasts(begin, in_pods):
    user = begin(yearly_certificates=False, in_pods=in_pods)
    assert user.type("pki client billing").code == 0
    assert set(days_left(user).values()) == {10 * YEAR}
    wait(user, 8 * YEAR)
    assert why_unhealthy(user) == ""
    assert user.type("plan --exit-code").code == 0, user.transcript[-1]
    assert user.type("upkeep run --only certificates").code == 0, user.transcript[-1]
    assert set(days_left(user).values()) == {2 * YEAR}


@pytest.mark.parametrize("variant", [{"tls": "signer"}, {"origin": "adopted"}])
def test_another_ca_signs_for_a_year(begin, variant):
    user = begin(yearly_certificates=False, **variant)
    assert user.type("restart --yes").code == 0, user.transcript[-1]
    assert set(days_left(user).values()) == {YEAR}


def test_the_ca_that_replaces_an_adopted_one_signs_until_its_end(begin):
    user = begin(origin="adopted")
    assert user.type("restart --yes").code == 0, user.transcript[-1]
    assert user.type("pki rotate-ca --yes").code == 0, user.transcript[-1]
    assert set(days_left(user).values()) == {10 * YEAR}


def test_certificates_of_a_year_stay_until_they_are_due_and_are_then_replaced_for_good(begin):
    user = begin()
    with user.site.editing() as document:
        del document["tls"]["lifetime"]
    assert user.type("apply --yes").code == 0
    assert set(days_left(user).values()) == {YEAR}
    wait(user, 300)
    assert user.type("upkeep run --only certificates").code == 0, user.transcript[-1]
    assert set(days_left(user).values()) == {10 * YEAR - 300}
