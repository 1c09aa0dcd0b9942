"""cert-manager renews its CAs with new keys, and each Secret follows at its own time."""

import pytest

from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.world.kubernetes.objects import NAMESPACE
from lab.support.extent import long_case, only_long
from tests.support.cert_manager import ALL, SECRETS, CertManager, trusted_cas


def with_secrets(begin, **secrets):
    user = begin(in_pods=True)
    assert user.type("destroy").code == 0, user.transcript[-1]
    manager = CertManager(NAMESPACE, "prod", user.world.kubernetes.objects.apply)
    manager.issue(*ALL, "billing")
    user.site.write(user.site.read() | {"tls": {"secrets": SECRETS | secrets}})
    settle(user)
    return user, manager


def settle(user):
    assert user.type("apply").code == 0, "\n".join(user.transcript[-2:])
    assert "Nothing to do" in user.type("plan").text, "\n".join(user.transcript[-2:])
    assert why_unhealthy(user) == ""
    assert "TLS-002" not in user.type("doctor").text, user.transcript[-1]


def trusted(user):
    objects = user.world.kubernetes.objects
    return [trusted_cas(objects.get("Secret", f"prod-etcd-{number}-tls")) for number in range(3)]


def cas_of(manager):
    return {manager.servers.certificate_pem, manager.peers.certificate_pem}


@pytest.mark.parametrize("name", ["etcd", long_case("another issuer")])
def test_one_apply_leads_to_the_new_cas(begin, name):
    user, manager = with_secrets(begin)
    manager.renew_cas(name)
    manager.issue(*ALL)
    settle(user)
    assert trusted(user) == [cas_of(manager)] * 3


@only_long
@pytest.mark.parametrize("order", [ALL, ALL[::-1]])
def test_secrets_may_follow_in_any_order_and_a_client_keeps_its_ca(begin, order):
    user, manager = with_secrets(begin, clients=["billing"])
    old = manager.servers.certificate_pem
    manager.renew_cas()
    for secret in order:
        manager.issue(secret)
        settle(user)
    assert trusted(user) == [cas_of(manager) | {old}] * 3
    manager.issue("billing")
    settle(user)
    assert trusted(user) == [cas_of(manager)] * 3


@only_long
def test_one_secret_of_another_issuer_is_refused(begin):
    user, manager = with_secrets(begin)
    before = trusted(user)
    manager.renew_cas("another issuer")
    manager.issue("etcd-1-server")
    assert "cmctl renew" in user.type("apply").text
    assert trusted(user) == before


@only_long
def test_one_certificate_may_serve_clients_and_peers(begin):
    user, manager = with_secrets(begin, peer=None)
    manager.renew_cas()
    manager.issue(*ALL)
    settle(user)
    assert trusted(user) == [{manager.servers.certificate_pem}] * 3


@only_long
def test_after_the_old_cas_have_expired_the_members_start_with_the_new_ones(begin):
    user, manager = with_secrets(begin)
    user.world.pass_time(91 * 86400)
    assert user.type("status").code != 0
    manager.renew_cas()
    manager.issue(*ALL)
    assert "etcdpilot down" in user.type("apply").text
    assert user.type("down").code == 0
    settle(user)


@only_long
def test_the_same_command_finishes_after_a_kill(begin):
    for moment in range(1, 3000, 37):
        user, manager = with_secrets(begin)
        manager.renew_cas()
        manager.issue(*ALL)
        if user.type("apply", killed_at=moment).code != KILLED:
            break
        settle(user)
        assert trusted(user) == [cas_of(manager)] * 3
    assert moment > 1
