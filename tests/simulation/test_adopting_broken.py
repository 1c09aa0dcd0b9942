"""`adopt` reads a cluster that broke before etcdpilot knew it, and its advice repairs it."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.adopting import adopt_broken
from lab.generators.simulate.drawing import DAYS
from lab.generators.simulate.sequence import followable, settle
from lab.support.extent import long_case

EXPIRY = ("wait", DAYS.index(400))
STATES = {
    "stopped": ([("stop", 0), ("stop", 1), ("stop", 2)], "apply"),
    "one without data": ([("wipe", 1)], "member replace etcd-1"),
    "one host lost": ([("lose", 2)], "member replace etcd-2"),
    "two hosts lost": ([("lose", 1), ("lose", 2)], "recover quorum"),
    "no data": ([("wipe", 0), ("wipe", 1), ("wipe", 2)], "restore"),
    "expired": ([EXPIRY, ("reboot", 0), ("reboot", 1)], "pki rescue"),
    "expired, and two hosts lost": ([("lose", 1), ("lose", 2), EXPIRY], "recover quorum"),
    "expired, and the CA key lost": ([("lose", 0), EXPIRY, ("reboot", 1)], "pki rescue --new-ca"),
    "expired, the CA key and the quorum lost": (
        [("lose", 0), ("lose", 1), EXPIRY],
        "recover quorum",
    ),
    "the CA key and the quorum lost": ([("lose", 0), ("lose", 1)], "recover quorum"),
}


@pytest.mark.parametrize("hosts_return", [long_case(False), True])
@pytest.mark.parametrize("state", STATES)
def test_the_next_step_after_an_adoption_brings_the_quorum_back(begin, state, hosts_return):
    faults, command = STATES[state]
    user = begin(origin="adopted")
    for name, pick in faults:
        fault(user, name, pick)
    assert followable(user, adopt_broken(user, hosts_return))[0] == ("repair", "--yes")
    words = followable(user, user.type("doctor"))[0]
    assert " ".join(words).startswith(command)
    assert user.type_literally(words).code in (0, 1), user.transcript[-1]
    assert user.world.leader
    if hosts_return or state != "the CA key and the quorum lost":
        settle(user, hosts_return=hosts_return)
        return
    # The CA is valid, and only a person can have it sign the certificates for a new host.
    result = user.type(f"repair --yes --new-host {user.spare_hosts()[0]}")
    assert (result.code, result.error["code"]) == (1, "REF-025"), result.text


def test_members_with_certificates_get_no_new_ca_if_its_key_is_not_named(begin):
    user = begin(origin="adopted")
    adopt_broken(user, 1)
    document = user.site.read()
    del document["adopted"]["ca-key"]
    user.site.write(document)
    assert user.type_literally(("plan",)).code == 2
    assert "adopted.ca-key is missing" in str(user.transcript)
