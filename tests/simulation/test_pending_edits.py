"""The maintenance renews and repairs a cluster as its file was last applied."""

import pytest

from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.state.generations import KEPT_FILE
from lab.generators.simulate.actions import fault
from lab.generators.simulate.variants import HOSTS
from lab.support.extent import long_case
from tests.simulation.story_steps import must, wait

UPKEEP = "upkeep run --only certificates"


def leaves(user):
    return {
        (host, path): read_certificate(file.content)
        for host, machine in user.world.machines.items()
        for path, file in machine.files.items()
        if path.endswith(("/server.crt", "/peer.crt", "/patroni.crt"))
    }


def shape(facts):
    return (
        facts.subject,
        facts.issuer,
        facts.hosts,
        facts.key_algorithm,
        facts.key_size,
        (facts.not_after - facts.not_before).days,
    )


def edit_certificates(site, document):
    edits = {"key": "ecdsa-p384", "lifetime": {"leaf": "30d"}, "subject": {"O": "other"}}
    document.setdefault("tls", {}).update(edits)
    document["members"][0]["extra-names"] = ["new.example"]


def edit_places(site, document):
    edit_certificates(site, document)
    document["members"][1]["host"] = HOSTS[4]
    document["members"][2] = {"name": "etcd-9", "host": HOSTS[3]}
    document["consumers"][0]["hosts"] = [HOSTS[0]]


def edit_signer(site, document):
    document.setdefault("tls", {})["signer"] = site.new_signer("next")


def edit_mode(site, document):
    document["tls"] = {"mode": "off"}


@pytest.mark.parametrize(
    ("tls", "edit", "is_kept"),
    [
        ("own", edit_places, True),
        ("own", edit_certificates, False),
        ("signer", edit_signer, True),
        long_case("own", edit_signer, False),
        long_case("own", edit_mode, True),
    ],
)
def test_a_renewal_replaces_each_certificate_by_one_like_it(begin, tls, edit, is_kept):
    user = begin(tls=tls, consumers=True)
    before = leaves(user)
    with user.site.editing() as document:
        edit(user.site, document)
    if not is_kept:
        (user.site.state / KEPT_FILE).unlink()
    wait(user, 300)
    must(user, UPKEEP)
    after = leaves(user)
    assert after.keys() == before.keys() and user.site.read() == document
    for place, facts in before.items():
        assert after[place].not_after > facts.not_after and shape(after[place]) == shape(facts)


def test_a_key_type_that_a_person_has_rolled_out_stays(begin):
    user = begin()
    with user.site.editing() as document:
        document.setdefault("tls", {})["key"] = "ecdsa-p384"
    must(user, "pki renew")
    wait(user, 300)
    must(user, UPKEEP)
    assert {each.key_size for each in leaves(user).values()} == {384}


def test_a_replacement_leaves_the_edits_pending(begin):
    user = begin()
    with user.site.editing() as document:
        edit_certificates(user.site, document)
        document["etcd"].setdefault("options", {})["snapshot-count"] = 4321
        document["upkeep"] = {"automatic": ["replace"], "spare": [HOSTS[3]]}
    fault(user, "lose", 2)
    for _ in range(3):
        user.type("upkeep run --only repair")
        wait(user, 1)
    assert user.site.read()["members"][2]["host"] == HOSTS[3], user.transcript[-1]
    assert {each.key_size for each in leaves(user).values()} == {256}
    assert "snapshot-count" in user.type("plan").text
    must(user, "apply")


@pytest.mark.parametrize("command", [UPKEEP, "pki renew"])
def test_a_member_that_is_down_is_renewed(begin, command):
    user = begin()
    before = leaves(user)
    fault(user, "stop", 1)
    wait(user, 300)
    said = user.type(command).text
    assert all(x.not_after > before[place].not_after for place, x in leaves(user).items()), said
