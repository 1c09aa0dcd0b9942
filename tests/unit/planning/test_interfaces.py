"""Members whose address is that of a network interface: which address is used, and when the choice
is left to the user."""

from __future__ import annotations

import pytest

from etcdpilot.model.errors import Refused
from etcdpilot.model.spec.interfaces import address_on, unread, with_addresses
from tests.unit.clusters import cluster, member


def on_interface(number: int):
    urls = {
        key: (f"https://etcd-{number}.interface.invalid:{port}",)
        for key, port in (
            ("listen_peer_urls", 2380),
            ("advertise_peer_urls", 2380),
            ("advertise_client_urls", 2379),
        )
    }
    clients = (f"https://etcd-{number}.interface.invalid:2379", "https://127.0.0.1:2379")
    return member(number, interface="eth0", listen_client_urls=clients, **urls)


WANTED = cluster(on_interface(0), on_interface(1), member(2))


def test_the_address_of_an_interface_is_used_in_urls() -> None:
    assert [each.name for each in unread(WANTED)] == ["etcd-0", "etcd-1"]
    found = with_addresses(WANTED, {"etcd-0": ("eth0", "10.1.0.1"), "etcd-1": ("eth0", "fd00::1")})
    assert unread(found) == ()
    assert found.member("etcd-0").listen_client_urls == (
        "https://10.1.0.1:2379",
        "https://127.0.0.1:2379",
    )
    assert found.member("etcd-1").advertise_peer_urls == ("https://[fd00::1]:2380",)
    assert found.member("etcd-2") == WANTED.member("etcd-2")


def test_the_address_of_another_interface_is_not_used() -> None:
    assert len(unread(with_addresses(WANTED, {"etcd-0": ("eth1", "10.1.0.1")}))) == 2


def test_two_hosts_with_the_same_address_are_refused() -> None:
    with pytest.raises(Refused, match="same address"):
        with_addresses(WANTED, {"etcd-0": ("eth0", "172.17.0.1"), "etcd-1": ("eth0", "172.17.0.1")})


def test_an_ipv4_address_is_preferred_to_an_ipv6_address() -> None:
    seen = (("eth0", "10.1.0.1"), ("eth0", "fd00::1"), ("eth1", "10.2.0.1"))
    assert address_on(on_interface(0), seen) == "10.1.0.1"
    assert address_on(on_interface(0), seen[1:]) == "fd00::1"


def test_an_interface_with_several_addresses_is_refused_with_the_list() -> None:
    with pytest.raises(Refused, match=r"several addresses: 10\.1\.0\.1, 10\.1\.0\.2"):
        address_on(on_interface(0), (("eth0", "10.1.0.1"), ("eth0", "10.1.0.2")))


def test_an_interface_without_an_address_is_refused_and_the_others_are_listed() -> None:
    with pytest.raises(Refused) as refused:
        address_on(on_interface(0), (("eth1", "10.2.0.1"),))
    assert "10.2.0.1 on eth1" in refused.value.why
