"""Running clusters change to an outside signer, and from one to another."""

import shutil

from etcdpilot.state.generation_records import KEPT_FILE
from lab.generators.simulate import sharing
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.variants import HOSTS
from lab.support.extent import only_long
from tests.simulation.story_steps import must


def set_signer(user, signer):
    with user.site.editing() as document:
        document["tls"]["signer"] = signer


def ca_keys(user):
    files = (user.site.state / "authorities").glob("*.key")
    return [each.name for each in files if b"PRIVATE KEY" in each.read_bytes()]


def test_a_cluster_with_two_cas_rotates_to_a_signer_and_then_to_another_one(begin):
    user = begin()
    site = user.site
    set_signer(user, site.new_signer("clients"))
    assert "tls.signer.peers" in must(user, "apply", 3)
    for turn in ("first", "second"):
        set_signer(user, site.new_signer(turn) | {"peers": site.new_signer(f"{turn}-peers")})
        must(user, "pki rotate-ca --again")
        assert ca_keys(user) == []
    must(user, f"member replace etcd-1 {HOSTS[5]}")
    must(user, "plan --exit-code")
    assert why_unhealthy(user) == ""


def test_the_ca_keys_leave_the_state_only_for_a_signer_that_has_them(begin):
    user = begin()
    site, processes = user.site, user.world.processes
    clients, peers = (
        [(site.state / f"authorities/{name}.{each}").read_bytes() for each in ("crt", "key")]
        for name in ("client-ca", "peer-ca")
    )
    wrong = site.new_signer("peers", (peers[0], clients[1]))
    set_signer(user, site.new_signer("clients", clients) | {"peers": wrong})
    assert "was not signed by" in must(user, "apply", 2)
    assert len(ca_keys(user)) == 2
    site.new_signer("peers", peers)
    said = must(user, "apply")
    assert "delete them from the state" in said and "keep the CA keys" in said
    assert ca_keys(user) == [] and user.world.processes == processes
    must(user, "pki renew")
    must(user, "plan --exit-code")


@only_long
def test_the_advice_purges_the_ca_keys_from_a_shared_state(begin):
    user = begin()
    site = user.site
    clients, peers = (
        site.new_signer(
            name, [(site.state / f"authorities/{name}.{x}").read_bytes() for x in ("crt", "key")]
        )
        for name in ("client-ca", "peer-ca")
    )
    sharing.edit_keys(user, 0)
    must(user, "state share")
    set_signer(user, clients | {"peers": peers})
    assert "`versions/`" in must(user, "apply")
    (present,) = sharing.store_of(site).rglob("state.age")
    shutil.rmtree(present.with_name("versions"))
    assert "no intact version" in must(user, "state revert 1", 2)
    must(user, "pki renew")


def test_no_member_leaves_while_nothing_can_sign_for_its_successor(begin):
    user = begin(tls="signer")
    set_signer(user, user.site.new_signer("other"))
    (user.site.state / KEPT_FILE).unlink()  # which has the command of the applied signer
    said = must(user, f"member replace etcd-1 {HOSTS[5]}", 2)
    assert "No signing key or command" in said and "✓ [" not in said
