"""What keeps `apply` from installing a new member, and what is only a warning."""

import re
import subprocess
from copy import replace

import pytest

from etcdpilot.diagnosing.client_side.client_access import blocked_peer_ports
from etcdpilot.diagnosing.new_hosts.precondition_findings import findings
from etcdpilot.hosts.scripts.script_output import complete_answers
from etcdpilot.hosts.setup.measurements import CONDITIONS
from etcdpilot.model.advice import Remedy
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.reports.host_checks import HERE, Firewall, FirewallKind, HostConditions, Link
from etcdpilot.model.reports.reachability import PortAccess, PortReach
from etcdpilot.observing.probes.open_ports import probed
from tests.unit.clusters import cluster
from tests.unit.doctor_evidence import cluster_evidence

HOST = HostConditions("etcd-0", addresses=("10.0.0.1",), listeners=("10.0.0.1", "0.0.0.0", "::1"))
PEER_PORTS = {f"etcd-{number}": 2380 for number in range(3)}
CLOSED = Link("etcd-0", "etcd-1", "10.0.0.2", blocked=((2380, "No route to host"),))
BOUND = (("drop", "02:00:00:00:00:01"), ("home", "fd00::/64"), ("work", "10.0.0.0/24"))
RICH = "'rule family=ipv4 source address=10.0.0.1 port port=2380 protocol=tcp accept'"


def rules(host=HOST, *links):
    found = findings([host], links, {}, PEER_PORTS)
    return [f"{each.rule} {each.severity.value} {each.where}" for each in found]


@pytest.mark.parametrize(
    ("flaw", "rule"),
    [
        ({"unresolved": ("etcd-1.example.com",)}, "HOST-012"),
        ({"listeners": ("203.0.113.1",)}, "HOST-014"),
        ({"closed": ("/data",)}, "HOST-016"),
        ({"read_only": ("/etc",)}, "HOST-016"),
        ({"noexec": "/usr/local"}, "HOST-016"),
        ({"room_for_binaries": 0}, "HOST-016"),
    ],
)
def test_each_flaw_of_a_host_is_one_error(flaw, rule):
    assert rules() == [] and rules(replace(HOST, **flaw)) == [f"{rule} error etcd-0"]


@pytest.mark.parametrize(
    ("link", "finding"),
    [
        (CLOSED, "error etcd-0"),
        (replace(CLOSED, blocked=((2379, "No route to host"),)), "warning etcd-0"),
        (replace(CLOSED, source=HERE), "warning etcd-1"),
        (replace(CLOSED, blocked=(), ports_checked=False), "warning etcd-0"),
    ],
)
def test_only_a_peer_port_that_is_closed_to_a_member_is_an_error(link, finding):
    assert rules(HOST, link) == [f"CLU-011 {finding}"]


def test_a_name_without_an_address_is_not_blamed_on_a_firewall():
    host, link = replace(HOST, unresolved=("db",)), replace(CLOSED, address="db")
    assert rules(host, link) == ["HOST-012 error etcd-0"]


@pytest.mark.parametrize(
    ("firewall", "commands"),
    [
        (None, []),
        (Firewall(FirewallKind.UFW), ["ufw allow 2380/tcp"]),
        (Firewall(FirewallKind.IP6TABLES), ["ip6tables -I INPUT -p tcp --dport 2380 -j ACCEPT"]),
        (
            Firewall(FirewallKind.NFTABLES, chains=("inet filter input",)),
            ["nft insert rule inet filter input tcp dport 2380 accept"],
        ),
        (
            Firewall(FirewallKind.FIREWALLD, "internal"),
            [f"firewall-cmd --zone internal --add-port=2380/tcp{x}" for x in ("", " --permanent")],
        ),
        (
            Firewall(FirewallKind.UFW, members=("10.0.0.1",), caller="10.9.0.1"),
            [f"ufw allow proto tcp from {x} to any port 2380" for x in ("10.0.0.1", "10.9.0.1")],
        ),
        (
            Firewall(FirewallKind.IPTABLES, members=("fd00::1",)),
            ["ip6tables -I INPUT -s fd00::1 -p tcp --dport 2380 -j ACCEPT"],
        ),
        (
            Firewall(FirewallKind.NFTABLES, chains=("ip a b", "ip6 a b"), members=("10.0.0.1",)),
            ["nft insert rule ip a b ip saddr 10.0.0.1 tcp dport 2380 accept"],
        ),
        (
            Firewall(FirewallKind.FIREWALLD, "public", (), BOUND, ("10.0.0.1",)),
            [f"firewall-cmd --zone work --add-rich-rule {RICH}{x}" for x in ("", " --permanent")],
        ),
    ],
)
def test_hosts_with_the_same_firewall_share_its_commands(firewall, commands):
    links = (CLOSED, replace(CLOSED, source="etcd-2"), replace(CLOSED, target="etcd-2"))
    firewalls = {"etcd-1": firewall, "etcd-2": firewall} if firewall else {}
    one, other = findings([], links, firewalls, PEER_PORTS)
    assert one.remedy == other.remedy and "the hosts of etcd-1 and etcd-2" in str(one.remedy)
    assert [each.line() for each in Remedy(one.remedy).commands] == commands


@pytest.mark.parametrize(
    ("answers", "listens", "is_blocked"),
    [
        (["no answer", "no answer"], False, True),
        (["no answer", ""], True, False),
        (["no answer", None], True, False),
        (["Connection refused", "Connection refused"], True, True),
        (["Connection refused", "Connection refused"], False, False),
    ],
)
async def test_a_port_is_blocked_only_if_a_failure_repeats_and_something_listens(
    answers, listens, is_blocked
):
    member, places = cluster().members[0], []

    async def probe(host, port, seconds):
        places.append((host, port))
        return answers[places.count((host, port)) - 1]

    accepting = frozenset((member.host, port) for port in (2379, 2380) if listens)
    assert bool((await probed(probe, member, accepting)).blocked) is is_blocked


def test_the_script_finds_the_directories_that_a_new_user_cannot_enter(tmp_path):
    closed, inner = tmp_path / "etcd", tmp_path / "etcd" / "open"
    inner.mkdir(parents=True)
    closed.chmod(0o750)
    inner.chmod(0o755)
    words = ["etcd", "new-user", "localhost", "/usr", "/bin/sh", "enter", f"{inner}/missing"]
    done = subprocess.run(["sh", "-c", CONDITIONS, "sh", *words], capture_output=True, check=True)
    said = complete_answers(done.stdout)
    assert str(closed) in said["closed"] and str(inner) not in said["closed"]
    assert not said["user"] and not said["unresolved"] and not said["room"]


def test_a_blocked_peer_port_of_a_running_member_is_opened_for_the_member_list():
    (url,) = urls_in("https://10.0.0.1:2380")
    port = PortAccess("m1", url, PortReach.BLOCKED, ("m2",), firewall=Firewall(FirewallKind.UFW))
    (finding,) = blocked_peer_ports([port], cluster_evidence())
    admitted = re.findall(r"from (\S+) to any port 2380", str(finding.remedy))
    assert admitted == ["10.0.0.11", "10.0.0.12", "10.0.0.13"]
