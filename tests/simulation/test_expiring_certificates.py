"""Certificates that etcdpilot has not issued expire. Every check says so, and its advice works."""

import json
from datetime import timedelta

import pytest

from lab.generators.simulate import company
from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import followable
from lab.generators.simulate.variants import HOSTS, PATRONI_HOST
from lab.generators.simulate.world.host import MemoryHost
from lab.generators.simulate.world.machine import File
from lab.generators.simulate.world.network import Network
from tests.simulation.story_steps import wait

UPKEEP = "upkeep run --only certificates"
VALID = "none is about to expire"
API_SERVER = """spec:
  containers:
  - command:
    - kube-apiserver
    - --etcd-servers=https://127.0.0.1:2379
    - --etcd-certfile=/etc/kubernetes/pki/apiserver-etcd-client.crt
"""


def first_finding(user):
    return json.loads(user.site.run(("doctor", "-o", "json")).text)["findings"][0]


def do(user, finding):
    """Its first command, which must succeed."""
    words = finding["commands"][0]["argv"][1:]
    assert user.type_literally(tuple(words)).code == 0, user.transcript[-1]
    return " ".join(words)


def expired_pair(user, name, *hosts):
    return company.issue(user.site.authority, name, *hosts, lifetime=-timedelta(minutes=30))


def is_content(user):
    """Also the checks are."""
    assert why_unhealthy(user) == ""
    assert VALID in user.type(UPKEEP).text, user.transcript[-1]
    assert user.type("pki status").code == 0, user.transcript[-1]


def test_upkeep_fails_before_the_certificates_of_adopted_members_expire(begin):
    user = begin(origin="adopted")
    is_content(user)
    wait(user, 363)
    upkeep = user.type(UPKEEP)
    assert upkeep.code == 1 and VALID not in upkeep.text
    assert f"{company.TLS}/etcd.pem: expires in" in user.type("pki status").text
    assert followable(user, upkeep)[0] == ("restart",)
    assert followable(user, user.type("status")) == [("restart",), ("repair", "--yes")]
    assert do(user, first_finding(user)) == "restart"
    is_content(user)


def test_the_certificates_of_a_stopped_adopted_member_are_found_in_its_unit(begin):
    user = begin(origin="adopted")
    fault(user, "stop", 1)
    rows = json.loads(user.site.run(("pki", "status", "-o", "json")).text)["certificates"]
    assert (f"{company.TLS}/etcd.pem", "peer") in [
        (each["path"], each["purpose"]) for each in rows if each["place"] == "etcd-1"
    ]


def test_if_the_files_of_a_member_cannot_be_read_its_ports_tell_the_dates(begin, monkeypatch):
    async def refuse(host, _):
        raise host.failed("Permission denied.")

    user = begin()
    wait(user, 350)
    monkeypatch.setattr(MemoryHost, "look", refuse)
    said = user.type("pki status").text
    assert f"etcd-1 https://{HOSTS[1]}:2380: expires in" in said
    assert "etcd-1 could not be checked" in said


def test_a_port_that_shows_a_damaged_certificate_confirms_no_file(begin, monkeypatch):
    async def damaged(*_):
        return (b"\x30\x00",)

    user = begin(members=1)
    monkeypatch.setattr(Network, "served_chain", damaged)
    rows = json.loads(user.site.run(("pki", "status", "-o", "json")).text)["certificates"]
    assert [row["shown"] for row in rows if row["purpose"] in ("server", "peer")] == [None, None]


def test_one_adopted_member_with_an_expired_certificate_is_rescued_while_the_others_run(begin):
    user = begin(origin="adopted")
    pair = expired_pair(user, "etcd-1", HOSTS[1])
    company.install(user.world.machines[HOSTS[1]], user.site.authority, pair)
    others = [user.world.machines[host].service("etcd") for host in (HOSTS[0], HOSTS[2])]
    before = [each.process.pid for each in others]
    assert do(user, first_finding(user)) == "pki rescue"
    assert [each.process.pid for each in others] == before
    is_content(user)


def test_no_member_restarts_alone_while_the_peer_certificates_of_the_others_have_expired(begin):
    user = begin(origin="adopted")
    for host in HOSTS[:3]:
        machine = user.world.machines[host]
        unit = machine.files["/etc/systemd/system/etcd.service"].content.decode()
        for option in ("--peer-cert-file", "--peer-key-file"):
            unit = unit.replace(f"{option}={company.TLS}/etcd", f"{option}={company.TLS}/peer")
        machine.files["/etc/systemd/system/etcd.service"] = File(unit.encode())
        pair = company.issue(user.site.authority, "peer", host, lifetime=timedelta(days=10))
        machine.files[f"{company.TLS}/peer.pem"] = File(pair[0])
        machine.files[f"{company.TLS}/peer-key.pem"] = File(pair[1], 0o600)
        fault(user, "reboot", HOSTS.index(host))
    wait(user, 11)
    refused = user.type("restart")
    assert refused.code == 3 and followable(user, refused)[0] == ("pki", "rescue")
    user.is_expired = lambda: True
    assert do(user, first_finding(user)) == "pki rescue"
    is_content(user)


@pytest.mark.parametrize("origin", ["built", "adopted"])
@pytest.mark.parametrize("rebooted", [False, True])
def test_after_all_certificates_have_expired_the_first_remedy_is_a_rescue(begin, origin, rebooted):
    user = begin(origin=origin, consumers=True)
    wait(user, 400)
    for number in range(3) if rebooted else ():
        fault(user, "reboot", number)
    finding = first_finding(user)
    assert "expired on" in finding["what"]
    assert followable(user, user.type("status")) == [("pki", "rescue"), ("repair", "--yes")], (
        user.transcript[-1]
    )
    assert do(user, finding) == "pki rescue"
    is_content(user)


def test_the_expired_certificate_of_a_listed_consumer_is_critical_and_is_renewed(begin):
    user = begin(origin="adopted", consumers=True)
    patroni = user.world.machines[PATRONI_HOST]
    patroni.files["/etc/patroni/etcd/patroni.crt"] = File(expired_pair(user, "patroni")[0])
    finding = first_finding(user)
    assert (finding["severity"], finding["where"]) == ("critical", f"patroni on {PATRONI_HOST}")
    assert "patroni.crt: expired on" in user.type("pki status").text
    do(user, finding)
    is_content(user)


def test_upkeep_names_the_hosts_whose_certificates_it_has_not_seen(begin):
    user = begin(consumers=True)
    fault(user, "lose", 2)
    upkeep = user.type(UPKEEP)
    assert upkeep.code == 0 and VALID not in upkeep.text and "not checked: etcd-2" in upkeep.text
    user.world.power_off(user.world.machines[PATRONI_HOST])
    upkeep = user.type(UPKEEP)
    assert upkeep.code == 1 and f"not checked: patroni on {PATRONI_HOST}" in upkeep.text
    assert f"certificates of patroni on {PATRONI_HOST}" in user.type("doctor --details").text


@pytest.mark.parametrize("is_ours", [True, False])
def test_an_api_server_beside_a_member_counts_if_it_uses_this_cluster(begin, is_ours):
    user = begin(origin="adopted")
    authority = user.site.authority if is_ours else company.new_authority()
    certificate, _ = company.issue(authority, "api", lifetime=-timedelta(minutes=30))
    manifest = API_SERVER if is_ours else API_SERVER.replace("127.0.0.1", "etcd.elsewhere.test")
    files = user.world.machines[HOSTS[0]].files
    files["/etc/kubernetes/manifests/kube-apiserver.yaml"] = File(manifest.encode())
    files["/etc/kubernetes/pki/apiserver-etcd-client.crt"] = File(certificate)
    assert ("apiserver-etcd-client.crt expired on" in user.type("doctor").text) is is_ours
    assert user.type(UPKEEP).code == int(is_ours)


@pytest.mark.parametrize("origin", ["built", "external"])
def test_upkeep_fails_for_certificates_that_only_the_user_can_renew(begin, origin):
    user = begin(origin=origin, tls="given")
    assert VALID in user.type(UPKEEP).text
    wait(user, 350)
    upkeep = user.type(UPKEEP)
    assert upkeep.code == 1 and "expires in 14 days" in upkeep.text


def test_in_a_healthy_cluster_doctor_looks_at_each_host_once_and_status_at_none(begin, monkeypatch):
    user, looks, look = begin(), [], MemoryHost.look
    monkeypatch.setattr(MemoryHost, "look", lambda *given: looks.append(1) or look(*given))
    user.type("status")
    assert not looks
    user.type("doctor")
    assert len(looks) == 3
