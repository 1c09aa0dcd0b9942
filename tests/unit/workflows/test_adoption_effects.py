"""An adoption keeps certificate names and unit settings, and says what it changes."""

from datetime import timedelta

import pytest

from etcdpilot.clusterfile.adopted_cluster_file import adopted_file, sort_settings
from etcdpilot.clusterfile.edit import add_member
from etcdpilot.clusterfile.load import load
from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec, Purpose
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.adoptable import AdoptedCluster
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.observing.installed.dated_certificates import certificates_in
from etcdpilot.pki.authority import issue, make_authority
from etcdpilot.planning.commands.adoption_plan import AdoptionCandidate
from etcdpilot.rendering.certificate_files import peer_certificate, server_certificate
from etcdpilot.rendering.unit import unit
from etcdpilot.workflows.members.adoption_effects import certificate_notices, with_certificate_names
from tests.support.doubles.clock import EPOCH
from tests.unit.observing.fake_machine import adoptable

CA = make_authority(AuthoritySpec("ca", "installer"), EPOCH)
UNIT = """[Unit]
After=network.target wg-quick@wg0.service
RequiresMountsFor=/srv
[Service]
User=etcd
Group=ssl-cert
ExecStartPost=/usr/local/bin/register
Restart=always
OOMScoreAdjust=-999
Nice=-5
MemoryMax=2G
CPUAffinity=0
"""
DROP_IN = "[Service]\nNice=-10\nMemoryMax=\nCPUAffinity=1\nLimitNOFILE=infinity\n"


def reading(number: int, days: int = 3000, **more: str) -> AdoptionCandidate:
    name, address = f"db{number}", f"10.0.0.{number}"
    options = {"name": name, "trusted-ca-file": "/ca.crt", **more}
    for kind in ("listen-client", "advertise-client", "listen-peer", "initial-advertise-peer"):
        options[f"{kind}-urls"] = f"https://{address}:{2380 if 'peer' in kind else 2379}"
    names = (f"{name}.example.com", "*.lb.example.com")
    spec = CertificateSpec("ca", Purpose.PEER, "etcd", (), names, (address,), timedelta(days))
    content = certificates_in(issue(CA, spec, EPOCH).certificate_pem)
    member = adoptable(HostArgument("", "", address, 0), "etcd", "etcd", "/srv/etcd", options)
    return AdoptionCandidate(
        member, certificates=(UsedCertificate("/a", Purpose.PEER, name, content),)
    )


def cluster_of(readings: list[AdoptionCandidate], **more) -> AdoptedCluster:
    members = tuple(each.member for each in readings)
    cluster = AdoptedCluster("prod", "c1", "3.5.30", members, "/ca.key", **more)
    return with_certificate_names(cluster, readings)


def with_new_member(cluster: AdoptedCluster):
    return load(add_member(adopted_file(cluster), {"name": "new", "host": "10.0.0.9"})).spec


def test_members_keep_their_names_and_new_ones_get_those_that_all_have() -> None:
    spec = with_new_member(cluster_of([reading(1), reading(2)]))
    first, _, new = (server_certificate(spec, each) for each in spec.members)
    assert set(first.dns_names) == {"db1.example.com", "*.lb.example.com", "localhost"}
    assert set(new.dns_names) == {"*.lb.example.com", "localhost"}
    assert first.common_name == "etcd"


def test_a_common_name_that_peers_demand_is_kept_although_only_one_host_was_read() -> None:
    spec = with_new_member(cluster_of([reading(1, **{"peer-cert-allowed-cn": "etcd"})]))
    assert {peer_certificate(spec, each).common_name for each in spec.members} == {"etcd"}


@pytest.mark.parametrize("days", [365, 3000])
def test_the_ca_key_and_a_shorter_lifetime_are_announced(days: int) -> None:
    readings = [reading(1, days)]
    said = " ".join(certificate_notices(cluster_of(readings), readings))
    assert "/ca.key" in said and ("tls.lifetime.leaf" in said) == (days > 365)


def test_limits_and_priorities_reach_the_new_unit_and_the_rest_is_named() -> None:
    variables = {"GOMAXPROCS": "2", "GOGC": "50", "ETCD_NAME": "db1", "TOKEN": "secret"}
    settings = sort_settings([UNIT, DROP_IN], variables)
    assert settings.dropped == ("After", "ExecStartPost", "the variable TOKEN")
    spec = with_new_member(cluster_of([reading(1)], unit_settings={"db1": settings.kept}))
    old, new = (unit(spec, each, {}, {}) for each in spec.members)
    for line in ("OOMScoreAdjust=-999", "Nice=-10", "LimitNOFILE=infinity", "GOMAXPROCS=2 GOGC=50"):
        assert line in old and line in new
    for line in ("CPUAffinity=0 1", "SupplementaryGroups=ssl-cert", "RequiresMountsFor=/srv"):
        assert line in old and line not in new
    assert "MemoryMax" not in old
    again = sort_settings([old], {"GOMAXPROCS": "2", "GOGC": "50"})
    assert again.kept == settings.kept and not again.dropped
