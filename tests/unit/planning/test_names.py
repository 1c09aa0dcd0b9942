"""The DNS records that a bootstrap through DNS needs, and messages about wrong ones."""

from __future__ import annotations

import ipaddress
from copy import replace
from typing import cast

import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.model.errors import Refused
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.dns_answers import NamesObservation, Otherwise, SrvTarget
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Dns
from etcdpilot.model.spec.discovered_members import with_settled
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import EtcdObservation, HostObservation, Observation
from etcdpilot.planning.checks.dns_checks import (
    certificate_findings,
    name_findings,
    settled_names,
    warnings_of_names,
)
from etcdpilot.rendering import dns_records
from etcdpilot.rendering.certificate_files import peer_certificate, server_certificate

FILE = """\
name: prod
etcd: {version: 3.5.30, source: {directory: /opt/etcd}}
bootstrap: {dns: {domain: example.com}}
members:
  - {name: infra0, host: 10.0.1.10}
  - {name: infra1, host: 10.0.1.11}
  - {name: infra2, host: 10.0.1.12}
"""
RIGHT = tuple(
    SrvTarget("https", f"infra{n}.example.com", 2380, (f"10.0.1.1{n}",)) for n in range(3)
)


def cluster(*changes: tuple[str, str]) -> ClusterSpec:
    text = FILE
    for old, new in changes:
        text = text.replace(old, new)
    return load(text).spec


Addresses = dict[str, tuple[str, ...]]


def observation(*targets: SrvTarget, **more) -> NamesObservation:
    own: Addresses = {f"infra{n}": (f"10.0.1.1{n}",) for n in range(3)}
    return NamesObservation("example.com", ("10.0.0.53",), targets, own, **more)


def test_the_dns_records_are_those_that_etcd_and_etcdctl_look_up():
    zone = dns_records.bind_zone(dns_records.records(cluster(), "example.com"), "example.com")
    assert "_etcd-server-ssl._tcp.example.com. 300 IN SRV 0 0 2380 infra0.example.com.\n" in zone
    assert "_etcd-client-ssl._tcp.example.com. 300 IN SRV 0 0 2379 infra2.example.com.\n" in zone
    assert "infra1.example.com. 300 IN A 10.0.1.11\n" in zone
    assert zone.count(" SRV ") == 6 and zone.count(" IN A ") == 3


def test_the_suffix_of_srv_records_is_written_as_etcd_expects():
    found = dns_records.records(cluster(), "example.com", "blue")
    assert found[0].name == "_etcd-server-ssl-blue._tcp.example.com"
    plain = cluster(("members:", "tls: {mode: off}\nmembers:"))
    assert dns_records.records(plain, "example.com")[0].name == "_etcd-server._tcp.example.com"


def test_ipv6_addresses_get_aaaa_records_and_host_names_get_none():
    spec = cluster(
        ("host: 10.0.1.10", "host: '2001:db8::10'"), ("host: 10.0.1.11", "host: etcd.example.net")
    )
    found = dns_records.records(spec, "example.com")
    addresses = [each for each in found if isinstance(each, dns_records.HostRecord)]
    assert ("infra0.example.com", "AAAA") in [(each.name, each.kind) for each in addresses]
    assert any(
        isinstance(each, dns_records.Srv) and each.target == "etcd.example.net" for each in found
    )
    assert all(ipaddress.ip_address(each.address) for each in addresses)


def test_the_same_records_can_be_written_for_dnsmasq():
    lines = dns_records.dnsmasq_lines(
        dns_records.records(cluster(), "example.com"), "example.com"
    ).splitlines()
    assert "srv-host=_etcd-server-ssl._tcp.example.com,infra0.example.com,2380,0,0" in lines
    assert "host-record=infra0.example.com,10.0.1.10" in lines


def test_members_get_the_names_that_correct_records_point_to():
    spec = cluster()
    settled = with_settled(spec, settled_names(spec, observation(*RIGHT)))
    assert [each.advertise_peer_urls for each in settled.members] == [
        (f"https://infra{n}.example.com:2380",) for n in range(3)
    ]
    assert settled.members[0].listen_peer_urls == spec.members[0].listen_peer_urls
    assert with_settled(settled, settled_names(spec, observation(*RIGHT))) == settled
    names = server_certificate(settled, settled.members[0])
    assert (
        "example.com" in names.dns_names
        and "infra0.example.com" in peer_certificate(settled, settled.members[0]).dns_names
    )
    assert "10.0.1.10" in peer_certificate(settled, settled.members[0]).ip_addresses


@pytest.mark.parametrize(
    ("targets", "words"),
    [
        (RIGHT[:2], "no SRV record below example.com points to https://10.0.1.12:2380"),
        ((), "no SRV record"),
        (
            (*RIGHT, SrvTarget("https", "infra9.example.com", 2380, ("10.0.1.19",))),
            "does not belong to a member",
        ),
        (
            (*RIGHT[:2], SrvTarget("https", "infra2.example.com", 2381, ("10.0.1.12",))),
            "its port differs",
        ),
        (
            (*RIGHT[:2], SrvTarget("http", "infra2.example.com", 2380, ("10.0.1.12",))),
            "its scheme differs",
        ),
        ((*RIGHT[:2], SrvTarget("https", "infra2.example.com", 2380, ())), "has no address"),
    ],
)
def test_each_wrong_record_is_refused_by_name(targets: tuple[SrvTarget, ...], words: str):
    with pytest.raises(Refused) as refused:
        settled_names(cluster(), observation(*targets))
    assert words in (refused.value.why or "")


def test_a_hosts_file_that_points_to_loopback_is_an_error():
    pinned = {"infra0": ("127.0.1.1 infra0.example.com",), "infra1": ("10.0.1.12 somebody",)}
    severities = {
        each.where: each.severity.value
        for each in name_findings(cluster(), observation(*RIGHT, pinned=pinned))
    }
    assert severities == {"infra0": "error", "infra1": "warning"}


def test_a_peer_url_whose_name_does_not_resolve_is_reported_for_its_member():
    own: Addresses = {f"infra{n}": (f"10.0.1.1{n}",) for n in range(2)}
    found = name_findings(
        cluster(("host: 10.0.1.12", "host: infra2.example.com")),
        NamesObservation(
            "example.com", ("10.0.0.53",), (*RIGHT[:2], replace(RIGHT[2], addresses=())), own
        ),
    )
    assert [f"{each.severity.value} {each.where} {each.what}" for each in found] == [
        "error infra2 infra2.example.com does not resolve",
        "error infra2.example.com it is the target of an SRV record, but has no address",
    ]


BY_NAME = tuple((f"host: 10.0.1.1{n}", f"host: infra{n}.example.com") for n in range(3))


def test_a_reverse_dns_name_that_a_certificate_lacks_gets_a_warning():
    reverse = {
        "10.0.1.10": ("infra0.example.com",),
        "10.0.1.11": ("rack7.example.net",),
        "10.0.1.12": (),
    }
    [found] = name_findings(cluster(*BY_NAME), observation(*RIGHT, reverse=reverse))
    assert (found.severity.value, found.where) == ("warning", "infra1")
    assert (
        found.what
        == "the reverse DNS name of 10.0.1.11 is rack7.example.net, which its certificate does not cover"
    )
    # No warning if the certificate contains the address itself, or if there is no TLS.
    assert name_findings(cluster(), observation(*RIGHT, reverse=reverse)) == ()
    plain = tuple(replace(each, scheme="http") for each in RIGHT)
    assert (
        name_findings(
            cluster(*BY_NAME, ("members:", "tls: {mode: off}\nmembers:")),
            observation(*plain, reverse=reverse),
        )
        == ()
    )


def test_certificates_without_the_domain_or_the_srv_target_are_reported():
    spec = with_settled(cluster(), settled_names(cluster(), observation(*RIGHT)))
    enough, old = (
        ("example.com", "infra0.example.com", "infra1.example.com", "localhost"),
        ("localhost",),
    )
    hosts = {
        name: Known(cast(HostObservation, Installed(names)))
        for name, names in (("infra0", enough), ("infra1", old))
    }
    there = Observation(
        (*hosts.items(), ("infra2", Unknown("away"))),
        EtcdObservation(Unknown("nobody"), ()),
        Membership(()),
    )
    said = [f"{each.where} {each.what}" for each in certificate_findings(spec, there)]
    assert said == [
        f"infra1 /etc/etcd/tls/{role}.crt does not cover infra1.example.com, example.com"
        for role in ("server", "peer")
    ]


class Installed:
    """A host on which every certificate has these DNS names."""

    def __init__(self, names: tuple[str, ...]) -> None:
        self.names = names

    def certificate(self, path: str) -> Installed:
        return self

    @property
    def dns_names(self) -> tuple[str, ...]:
        return self.names


def test_a_dns_server_with_different_answers_is_reported_with_the_hosts_that_use_it():
    stale = Otherwise(
        "10.0.0.54", ("infra1", "infra2"), lacks=("https://infra2.example.com:2380 at 10.0.1.12",)
    )
    silent = Otherwise("10.0.0.55", ("infra0",))
    only = replace(silent, alone=("infra0",))
    [alone] = name_findings(cluster(), observation(*RIGHT, otherwise=(only,)))
    assert alone.severity.value == "error" and "the hosts of infra0 have no other" in alone.what
    found = name_findings(
        cluster(), observation(*RIGHT, otherwise=(silent, stale), unasked=("infra2",))
    )
    assert [(each.severity.value, each.where) for each in found] == [
        ("error", "10.0.0.54"),
        ("warning", "10.0.0.55"),
        ("warning", "infra2"),
    ]
    assert (
        "the hosts of infra1 and infra2 use it" in found[0].what
        and "does not answer" in found[1].what
    )
    with pytest.raises(Refused, match="cannot find each other"):
        settled_names(cluster(), observation(*RIGHT, otherwise=(stale,)))
    assert settled_names(cluster(), observation(*RIGHT, otherwise=(silent,)))


def test_an_unavailable_dns_server_is_not_reported_as_a_missing_record():
    found = name_findings(cluster(), observation(trouble="no DNS server answered"))
    assert [each.what for each in found] == ["no DNS server answered"]


def test_etcd_3_4_without_tls_gets_a_warning_about_srv_records():
    from etcdpilot.planning.checks.dns_checks import warnings_of_names

    old = cluster(("3.5.30", "3.4.23"), ("members:", "tls: {mode: off}\nmembers:"))
    assert isinstance(old.bootstrap, Dns)
    assert any("cannot read SRV" in each for each in warnings_of_names(old, observation()))


@pytest.mark.parametrize(
    ("change", "hint"),
    [
        ({"port": 2379}, "its port differs"),
        ({"port": 2381}, "its port differs"),
        ({"scheme": "http"}, "its scheme differs"),
    ],
)
def test_a_record_that_nearly_fits_is_reported_once(change, hint):
    (finding,) = name_findings(cluster(), observation(replace(RIGHT[0], **change), *RIGHT[1:]))
    assert finding.where == "infra0" and finding.what.endswith(hint)


@pytest.mark.parametrize(
    ("more", "warned"),
    [
        ({}, []),
        ({"unasked": ("infra1",)}, ["infra1"]),
        ({"pinned": {"infra1": ("10.0.1.11 infra1",)}}, ["infra1"]),
        ({"pinned": {"infra1": ("127.0.1.1 infra1",)}}, []),
        ({"reverse": {"10.0.1.11": ("other",)}}, ["infra1"]),
        ({"reverse": {"10.0.1.11": ("other", "infra1.example.com")}}, []),
        ({"reverse": {"10.0.1.10": ("other",)}}, []),
    ],
)
def test_what_may_disturb_a_start_is_a_warning(more, warned):
    wanted = cluster(("host: 10.0.1.11", "host: infra1.example.com"))
    warnings = warnings_of_names(wanted, observation(*RIGHT, **more))
    assert [each.partition(":")[0] for each in warnings] == warned


def test_the_first_peer_url_decides_which_record_belongs_to_a_member():
    urls = ("https://infra0.example.com:2380", "https://other.example.com:9")
    wanted = replace(cluster(), members=(replace(cluster().members[0], advertise_peer_urls=urls),))
    observed = observation(replace(RIGHT[0], addresses=("10.9.9.9",)))
    assert settled_names(wanted, observed).peers == (("infra0", urls[0], urls[0]),)
    plain = replace(wanted.members[0], advertise_peer_urls=("http://infra0:2380", urls[1]))
    (finding,) = name_findings(replace(wanted, members=(plain,)), observation(RIGHT[0]))
    assert "http://infra0:2380" in finding.what and finding.what.endswith("its scheme differs")
