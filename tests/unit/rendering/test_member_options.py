"""Every option of a member, each in exactly one place."""

from __future__ import annotations

import pytest

from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import (
    Discovery,
    Dns,
    HostKind,
    Profile,
    ServiceStyle,
    Subject,
    TlsMode,
)
from etcdpilot.model.state.observation import Process
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.options import flag, member_options, split, variable
from etcdpilot.rendering.process_options import options_that_differ, running_options
from tests.unit.clusters import cluster, initial, member


def test_a_member_gets_its_name_urls_peers_and_certificates_as_options():
    spec = cluster()
    options = member_options(spec, spec.members[0], initial(spec))
    assert options == {
        "name": "etcd-0",
        "data-dir": "/var/lib/etcd",
        "listen-peer-urls": "https://10.0.0.11:2380",
        "listen-client-urls": "https://10.0.0.11:2379,https://127.0.0.1:2379",
        "initial-advertise-peer-urls": "https://10.0.0.11:2380",
        "advertise-client-urls": "https://10.0.0.11:2379",
        "initial-cluster": "etcd-0=https://10.0.0.11:2380,etcd-1=https://10.0.0.12:2380,etcd-2=https://10.0.0.13:2380",
        "initial-cluster-token": "t0k3n",
        "initial-cluster-state": "new",
        "cert-file": "/etc/etcd/tls/server.crt",
        "key-file": "/etc/etcd/tls/server.key",
        "trusted-ca-file": "/etc/etcd/tls/client-ca.crt",
        "client-cert-auth": "true",
        "peer-cert-file": "/etc/etcd/tls/peer.crt",
        "peer-key-file": "/etc/etcd/tls/peer.key",
        "peer-trusted-ca-file": "/etc/etcd/tls/peer-ca.crt",
        "peer-client-cert-auth": "true",
    }


def test_without_tls_no_option_names_a_certificate():
    spec = cluster(tls={"mode": TlsMode.OFF})
    assert not [
        name
        for name in member_options(spec, spec.members[0], initial(spec))
        if "cert" in name or "key" in name
    ]


def test_options_of_a_member_override_the_defaults():
    spec = cluster(
        member(0, options=(("quota-backend-bytes", "8589934592"), ("pre-vote", "false")))
    )
    options = member_options(spec, spec.members[0], initial(spec))
    assert options["quota-backend-bytes"] == "8589934592"
    assert options["pre-vote"] == "false"


def test_etcd_3_4_uses_the_same_logger_as_later_releases():
    spec = cluster(version=Version(3, 4, 23))
    assert member_options(spec, spec.members[0], initial(spec))["logger"] == "zap"
    assert "logger" not in member_options(cluster(), spec.members[0], initial(spec))


def test_a_member_with_two_peer_urls_is_listed_twice_in_the_initial_cluster():
    spec = cluster(
        member(0, advertise_peer_urls=("https://10.0.0.11:2380", "https://10.1.0.11:2380"))
    )
    text = member_options(spec, spec.members[0], initial(spec))["initial-cluster"]
    assert text == "etcd-0=https://10.0.0.11:2380,etcd-0=https://10.1.0.11:2380"


@pytest.mark.parametrize(
    ("bootstrap", "expected"),
    [
        (
            Discovery("https://disc.example/v2/keys/abc", (), ""),
            {"discovery": "https://disc.example/v2/keys/abc", "discovery-fallback": "exit"},
        ),
        (
            Discovery("", ("h1:2379", "h2:2379"), "tok"),
            {"discovery-token": "tok", "discovery-endpoints": "h1:2379,h2:2379"},
        ),
        (Dns("example.com", ""), {"discovery-srv": "example.com"}),
        (
            Dns("example.com", "prod"),
            {"discovery-srv": "example.com", "discovery-srv-name": "prod"},
        ),
    ],
)
def test_discovery_or_dns_replaces_the_initial_cluster(bootstrap, expected):
    spec = cluster(bootstrap=bootstrap)
    options = member_options(spec, spec.members[0], initial(spec))
    assert {
        name: value for name, value in options.items() if name.startswith("discovery")
    } == expected
    assert "initial-cluster" not in options


def test_an_existing_cluster_lists_its_members_even_if_it_began_with_dns():
    spec = cluster(bootstrap=Dns("example.com", ""))
    options = member_options(spec, spec.members[0], initial(spec, "existing"))
    assert options["initial-cluster-state"] == "existing"
    assert options["initial-cluster"].count("=") == 3
    assert not [name for name in options if name.startswith("discovery")]


def test_etcd_3_4_without_tls_does_not_use_srv_records():
    spec = cluster(
        bootstrap=Dns("example.com", ""), version=Version(3, 4, 23), tls={"mode": TlsMode.OFF}
    )
    options = member_options(spec, spec.members[0], initial(spec))
    assert "discovery-srv" not in options and "initial-cluster" in options


@pytest.mark.parametrize("style", ServiceStyle)
def test_each_option_is_written_in_exactly_one_place(style):
    spec = cluster(member(0, options=(("snapshot-count", "10000"),)))
    options = member_options(spec, spec.members[0], initial(spec))
    environment, flags = split(options, style)
    assert environment | flags == options
    assert not environment.keys() & flags.keys()


def test_the_mixed_style_keeps_certificates_and_cluster_in_flags():
    spec = cluster(member(0, options=(("snapshot-count", "10000"),)))
    environment, flags = split(
        member_options(spec, spec.members[0], initial(spec)), ServiceStyle.MIXED
    )
    assert {"name", "data-dir", "listen-client-urls", "snapshot-count"} <= environment.keys()
    assert {
        "cert-file",
        "peer-client-cert-auth",
        "initial-cluster",
        "initial-cluster-state",
    } <= flags.keys()


def test_the_mixed_style_keeps_discovery_tokens_out_of_flags():
    for token in ("discovery", "discovery-token"):
        assert split({token: "t0k3n"}, ServiceStyle.MIXED) == ({token: "t0k3n"}, {})


def test_all_options_of_local_members_are_flags():
    spec = cluster(kind=HostKind.LOCAL)
    options = member_options(spec, spec.members[0], initial(spec))
    (script,) = platform_of(spec).service_files(spec.members[0], options)
    assert all(f"--{name}=" in script.content.text for name in options)


def test_with_two_cas_common_names_are_not_checked():
    spec = cluster()
    assert "peer-cert-allowed-cn" not in member_options(spec, spec.members[0], initial(spec))


def test_with_a_single_ca_a_common_name_that_all_peers_share_is_checked():
    for changes in ({"subject": Subject("kubernetes", ())}, {"profile": Profile.SHARED}):
        spec = cluster(tls={"single_authority": True, **changes})
        options = member_options(spec, spec.members[0], initial(spec))
        assert options["peer-cert-allowed-cn"] in ("kubernetes", "prod")


def test_with_a_single_ca_and_different_common_names_none_is_checked():
    spec = cluster(tls={"single_authority": True})
    assert "peer-cert-allowed-cn" not in member_options(spec, spec.members[0], initial(spec))


def test_options_are_written_as_flags_and_variables_of_etcd():
    assert variable("initial-cluster-token") == "ETCD_INITIAL_CLUSTER_TOKEN"
    assert flag("client-cert-auth", "true") == "--client-cert-auth=true"


def test_the_options_of_a_running_member_are_read_from_flags_and_environment():
    arguments = (
        "--name",
        "a",
        "-data-dir=/d",
        "--client-cert-auth",
        "--initial-cluster=a=http://x:1",
        "--snapshot-count",
        "5",
    )
    environment = (
        ("ETCD_LOGGER", "zap"),
        ("ETCD_UNSUPPORTED_ARCH", "arm"),
        ("ETCD_MAX_TXN_OPS", "128"),
    )
    assert running_options(Process(1, "/e", arguments, environment)) == {
        "name": "a",
        "data-dir": "/d",
        "client-cert-auth": "true",
        "initial-cluster": "a=http://x:1",
        "snapshot-count": "5",
        "logger": "zap",
        "max-txn-ops": "128",
    }


@pytest.mark.parametrize("style", ServiceStyle)
def test_written_options_are_read_back_unchanged(style):
    spec = cluster()
    options = member_options(spec, spec.members[0], initial(spec))
    environment, flags = split(options, style)
    process = Process(
        1,
        "/usr/local/bin/etcd",
        tuple(flag(name, value) for name, value in flags.items()),
        tuple((variable(name), value) for name, value in environment.items()),
    )
    assert running_options(process) == options
    assert options_that_differ(options, running_options(process)) == ()


def test_only_options_that_a_restart_would_change_are_reported_as_different():
    wanted = {
        "name": "a",
        "initial-cluster-state": "existing",
        "snapshot-count": "9",
        "listen-peer-urls": "http://a:1,http://b:2",
    }
    running = {
        "name": "a",
        "initial-cluster-state": "new",
        "discovery": "u",
        "quota-backend-bytes": "1",
    }
    running |= {"listen-peer-urls": "http://b:2,http://a:1"}
    assert options_that_differ(wanted, running) == ("quota-backend-bytes", "snapshot-count")


@pytest.mark.parametrize(
    ("wanted", "running", "differing"),
    [
        ({"client-cert-auth": "true"}, {"client-cert-auth": "1"}, ()),
        ({"quota-backend-bytes": "8589934592"}, {"quota-backend-bytes": "8589934592"}, ()),
        ({}, {"strict-reconfig-check": "true"}, ()),  # the default of etcd
        ({}, {"strict-reconfig-check": "false"}, ("strict-reconfig-check",)),
        (
            {"listen-client-urls": "http://a:1"},
            {"listen-client-urls": "http://b:1"},
            ("listen-client-urls",),
        ),
        ({"no-such": "1"}, {"no-such": "2"}, ("no-such",)),
    ],
)
def test_two_spellings_of_the_same_value_are_equal(wanted, running, differing):
    assert options_that_differ(wanted, running, Version(3, 5, 30)) == differing


def test_the_old_and_the_new_name_of_an_option_are_equal():
    old, new = {"experimental-corrupt-check-time": "1h"}, {"corrupt-check-time": "1h"}
    assert options_that_differ(new, old, Version(3, 6, 14)) == ()
